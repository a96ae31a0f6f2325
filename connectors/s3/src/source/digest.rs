//! Identifies the bytes of a blob on Azure, whose ETag also changes when it grows or gets other metadata.

use levada_store::{Download, Listed, Result};
use ring::digest::{Context, SHA256};
use std::sync::{Arc, Mutex, PoisonError};

/// The length and the hash of a content. Stored offsets depend on it, so no release may change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digest {
    pub size: u64,
    /// It has 48 bits, so that every JSON parser keeps it exact.
    pub hash: u64,
}

impl Digest {
    /// Reads at most `max_bytes` of a download.
    pub(super) fn of(download: &mut dyn Download, max_bytes: u64) -> Result<Self> {
        let mut hasher = Hasher::new();
        let mut buffer = vec![0; 256 * 1024];
        while hasher.size < max_bytes {
            let wanted = (max_bytes - hasher.size).min(buffer.len() as u64) as usize;
            match download.read(&mut buffer[..wanted])? {
                0 => break,
                read => hasher.add(&buffer[..read]),
            }
        }
        Ok(hasher.digest())
    }
}

struct Hasher {
    context: Context,
    size: u64,
}

impl Hasher {
    fn new() -> Self {
        Self { context: Context::new(&SHA256), size: 0 }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.context.update(bytes);
        self.size += bytes.len() as u64;
    }

    fn digest(&self) -> Digest {
        let hash =
            self.context.clone().finish().as_ref().iter().take(6).fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        Digest { size: self.size, hash }
    }
}

/// The digest of the last complete download, which usually saves a second one.
#[derive(Clone, Default)]
pub(super) struct LastDigest(Arc<Mutex<Option<(Listed, Digest)>>>);

impl LastDigest {
    /// Hashes a download that begins at the start of `object`.
    pub(super) fn watch(&self, object: &Listed, download: Box<dyn Download>) -> Box<dyn Download> {
        Box::new(Watched { download, object: object.clone(), hasher: Hasher::new(), last: self.clone() })
    }

    pub(super) fn of(&self, object: &Listed) -> Option<Digest> {
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.as_ref().filter(|(downloaded, _)| downloaded == object).map(|(_, digest)| *digest)
    }
}

struct Watched {
    download: Box<dyn Download>,
    object: Listed,
    hasher: Hasher,
    last: LastDigest,
}

impl Download for Watched {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        let read = self.download.read(out)?;
        self.hasher.add(&out[..read]);

        if Some(self.hasher.size) == self.object.size {
            let mut last = self.last.0.lock().unwrap_or_else(PoisonError::into_inner);
            *last = Some((self.object.clone(), self.hasher.digest()));
        }
        Ok(read)
    }

    fn is_decompressed(&self) -> bool {
        self.download.is_decompressed()
    }
}

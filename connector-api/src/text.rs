//! Shared UTF-8 text.

use bytes::Bytes;
use std::{borrow::Borrow, fmt, hash, ops::Deref};

/// UTF-8 text that is a slice of a shared buffer: cloning and slicing never copy.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Str(Bytes);

impl Str {
    /// Text from a literal.
    pub const fn from_static(text: &'static str) -> Self {
        Self(Bytes::from_static(text.as_bytes()))
    }

    /// Wraps `bytes` if they are valid UTF-8, and otherwise returns them.
    #[inline]
    pub fn from_utf8(bytes: Bytes) -> Result<Self, Bytes> {
        if is_utf8(&bytes) { Ok(Self(bytes)) } else { Err(bytes) }
    }

    /// The slice `start..end` of this text. `None` unless both lie on character boundaries.
    #[inline]
    pub fn slice(&self, start: usize, end: usize) -> Option<Self> {
        self.get(start..end)?;
        Some(Self(self.0.slice(start..end)))
    }

    /// The text.
    #[inline]
    pub fn as_str(&self) -> &str {
        // SAFETY: every constructor checks that the bytes are UTF-8, and `Bytes` is immutable.
        unsafe { std::str::from_utf8_unchecked(&self.0) }
    }

    /// The underlying shared bytes.
    #[inline]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Converts into the underlying bytes.
    #[inline]
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

#[inline]
pub(crate) fn is_utf8(bytes: &[u8]) -> bool {
    // Below 64 bytes, `simdutf8` calls the standard library's slower check.
    (bytes.len() < 64 && bytes.is_ascii()) || simdutf8::basic::from_utf8(bytes).is_ok()
}

/// Like [`str::from_utf8`], and faster.
#[inline]
pub(crate) fn as_utf8(bytes: &[u8]) -> Option<&str> {
    // SAFETY: the bytes were just checked.
    is_utf8(bytes).then(|| unsafe { str::from_utf8_unchecked(bytes) })
}

impl Deref for Str {
    type Target = str;
    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Str {
    #[inline]
    fn borrow(&self) -> &str {
        self
    }
}

impl hash::Hash for Str {
    fn hash<H: hash::Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Debug for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl From<String> for Str {
    #[inline]
    fn from(text: String) -> Self {
        Self(Bytes::from(text.into_bytes()))
    }
}

impl From<&str> for Str {
    #[inline]
    fn from(text: &str) -> Self {
        Self(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl PartialEq<str> for Str {
    #[inline]
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Str {
    #[inline]
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

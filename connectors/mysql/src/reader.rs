//! Bounds-checked reading of the protocol's integers and strings.

/// The input ended too early, or has a length or a tag that is impossible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is truncated or malformed")]
pub(crate) struct Malformed;

/// The unread part of a packet, an event or a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(&'a [u8]);

/// The unsigned little-endian number in at most eight bytes.
#[inline]
pub(crate) fn little_endian(bytes: &[u8]) -> u64 {
    match *bytes {
        [a] => a.into(),
        [a, b] => u16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => u32::from_le_bytes([a, b, c, d]).into(),
        [b0, b1, b2, b3, b4, b5, b6, b7] => u64::from_le_bytes([b0, b1, b2, b3, b4, b5, b6, b7]),
        _ => bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)),
    }
}

/// The unsigned big-endian number in at most eight bytes.
#[inline]
pub(crate) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The two's complement little-endian number in one to eight bytes.
#[inline]
pub(crate) fn signed(bytes: &[u8]) -> i64 {
    let unused = (64 - 8 * bytes.len().clamp(1, 8)) as u32;
    ((little_endian(bytes) << unused) as i64) >> unused
}

/// Whether a bit is set, counting from the lowest bit of the first byte.
#[inline]
pub(crate) fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// What has not been read yet.
    #[inline]
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*taken)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Result<u8, Malformed> {
        self.array().map(u8::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    /// A little-endian number of `width` bytes.
    #[inline]
    pub(crate) fn uint(&mut self, width: usize) -> Result<u64, Malformed> {
        self.take(width).map(little_endian)
    }

    /// A length-encoded integer.
    #[inline]
    pub(crate) fn packed(&mut self) -> Result<u64, Malformed> {
        match self.u8()? {
            small @ ..=250 => Ok(small.into()),
            252 => self.uint(2),
            253 => self.uint(3),
            254 => self.u64(),
            251 | 255 => Err(Malformed),
        }
    }

    /// A length-encoded integer that is a count or an index.
    #[inline]
    pub(crate) fn count(&mut self) -> Result<usize, Malformed> {
        self.packed()?.try_into().map_err(|_| Malformed)
    }

    /// A length-encoded string.
    #[inline]
    pub(crate) fn string(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.count()?;
        self.take(length)
    }

    /// A value of a text row: a length-encoded string, or NULL.
    #[inline]
    pub(crate) fn field(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        if let [251, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(None);
        }
        self.string().map(Some)
    }

    /// A string after its length, which has `width` bytes.
    #[inline]
    pub(crate) fn prefixed(&mut self, width: usize) -> Result<&'a [u8], Malformed> {
        let length = self.uint(width)?;
        self.take(length.try_into().map_err(|_| Malformed)?)
    }

    /// A string up to a zero byte, or else up to the end.
    pub(crate) fn terminated(&mut self) -> &'a [u8] {
        let (text, rest) = self.0.split_at(self.0.iter().position(|byte| *byte == 0).unwrap_or(self.0.len()));
        self.0 = rest.get(1..).unwrap_or_default();
        text
    }
}

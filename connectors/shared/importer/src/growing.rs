//! Recognizes a file that may still be growing. Pure.

/// A text file that ends within a line waits this many times `file.minimum.age.ms`.
pub const UNTERMINATED_WAITS: u32 = 3;
/// The number of last bytes that [`ends_within_line`] needs.
pub const END_BYTES: u64 = 64;

/// Whether the last bytes of a file are text that ends neither a line nor a JSON document.
pub fn ends_within_line(end: &[u8]) -> bool {
    let is_text = end.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace());
    is_text && !matches!(end.last(), Some(b'\n' | b'\r' | b'}' | b']'))
}

//! Splits a stream into JSON documents and parses them, within [`ReadLimits`].

use crate::{FormatError, ReadLimits, Result};
use std::io::{self, BufRead};

/// Consumes the document that starts at the next byte; `None` if it is longer than `max_bytes`. It is not validated.
/// `in_array` says that a comma or a closing bracket may follow it.
pub fn next_document(input: &mut impl BufRead, in_array: bool, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let (mut document, mut depth, mut in_string, mut escaped) = (Vec::new(), 0_usize, false, false);
    loop {
        let buffer = input.fill_buf()?;
        let mut end = buffer.is_empty().then_some(0);
        for (index, byte) in buffer.iter().enumerate() {
            let mut closes = false;
            match byte {
                _ if escaped => escaped = false,
                b'\\' if in_string => escaped = true,
                b'"' => {
                    in_string = !in_string;
                    closes = !in_string;
                }
                _ if in_string => {}
                b'{' | b'[' => depth += 1,
                b'}' | b']' if depth > 0 => {
                    depth -= 1;
                    closes = true;
                }
                _ if depth == 0 && (byte.is_ascii_whitespace() || (in_array && matches!(byte, b',' | b']'))) => {
                    end = Some(index);
                    break;
                }
                _ => {}
            }
            if closes && depth == 0 {
                end = Some(index + 1);
                break;
            }
        }
        let used = end.unwrap_or(buffer.len());
        if document.len() + used > max_bytes {
            return Ok(None);
        }
        document.extend_from_slice(buffer.get(..used).unwrap_or_default());
        input.consume(used);
        if end.is_some() {
            return Ok(Some(document));
        }
    }
}

/// Parses a document, unless it has too many values. `what` describes it in errors.
pub fn parse(document: &[u8], limits: ReadLimits, what: impl std::fmt::Display) -> Result<serde_json::Value> {
    if has_too_many_values(document, limits) {
        return Err(limits.too_many_values(what));
    }
    serde_json::from_slice(document).map_err(|cause| FormatError::file(format!("{what} is not valid JSON: {cause}")))
}

/// Whether parsing a document would take too much memory.
pub fn has_too_many_values(document: &[u8], limits: ReadLimits) -> bool {
    document.len() > limits.values() && count_values(document) > limits.values()
}

/// An upper bound of the values and keys inside a document.
fn count_values(document: &[u8]) -> usize {
    let (mut count, mut in_string, mut escaped) = (0, false, false);
    for byte in document {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b',' | b':' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_document_is_not_buffered() {
        let mut endless = io::BufReader::new(io::repeat(b'['));
        assert_eq!(next_document(&mut endless, false, 100_000).unwrap(), None);
    }

    #[test]
    fn values_are_counted_before_parsing_and_not_inside_strings() {
        let limits = ReadLimits::default();
        let zeros = "0,".repeat(limits.values());
        let error = parse(format!("[{zeros}0]").as_bytes(), limits, "it").unwrap_err().to_string();
        assert!(error.contains("more than 1048576 values") && error.contains("`max.record.bytes`"), "{error}");
        assert!(parse(format!("[\"\\\"{zeros}\"]").as_bytes(), limits, "it").unwrap().is_array());
    }
}

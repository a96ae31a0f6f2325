//! Parses the location of a file. Pure.

use super::error::StorageError;
use std::path::Path;

/// Where a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location<'a> {
    Local(&'a Path),
    S3 { bucket: &'a str, key: &'a str },
}

impl<'a> Location<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, StorageError> {
        let invalid = |reason: &str| StorageError::Config(format!("the location {text:?} can't be used: {reason}"));
        if text.starts_with('/') {
            return Ok(Self::Local(Path::new(text)));
        }
        let (scheme, rest) = text.split_once(':').ok_or_else(|| invalid("it is not an absolute path"))?;
        match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = rest.strip_prefix("//").map_or(rest, |rest| rest.strip_prefix("localhost").unwrap_or(rest));
                let path = path.starts_with('/').then(|| Self::Local(Path::new(path)));
                path.ok_or_else(|| invalid("write file:///PATH, with three slashes"))
            }
            "s3" | "s3a" | "s3n" => {
                let rest = rest.strip_prefix("//").unwrap_or_default();
                let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
                let is_name = bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
                    && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
                is_name.then_some(Self::S3 { bucket, key }).ok_or_else(|| invalid("write s3://BUCKET/PATH"))
            }
            _ => Err(invalid("only S3 (s3://) and local directories (file://) are supported")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_literal() {
        for text in ["/a/b%20c?d#e", "file:/a/b%20c?d#e", "file:///a/b%20c?d#e", "FILE://localhost/a/b%20c?d#e"] {
            assert_eq!(Location::parse(text), Ok(Location::Local(Path::new("/a/b%20c?d#e"))), "{text}");
        }
        for text in ["s3://b/k=%2F/x?y", "s3a://b/k=%2F/x?y"] {
            assert_eq!(Location::parse(text), Ok(Location::S3 { bucket: "b", key: "k=%2F/x?y" }));
        }
    }

    #[test]
    fn other_locations_are_rejected() {
        for text in ["", "a/b", "file://host/a", "file:a", "s3:/b/k", "s3:///k", "s3://../k", "s3://u@h/k", "gs://b/k"]
        {
            assert!(matches!(Location::parse(text), Err(StorageError::Config(_))), "{text}");
        }
    }
}

//! Parses the location of a file. Pure.

use super::error::StorageError;
use levada_clouds::Cloud;
use std::path::Path;

/// Where a file is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location<'a> {
    Local(&'a Path),
    Object(levada_clouds::Location),
}

impl<'a> Location<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, StorageError> {
        let invalid = |reason: &str| StorageError::Config(format!("the location {text:?} can't be used: {reason}"));
        if text.starts_with('/') {
            return Ok(Self::Local(Path::new(text)));
        }
        if Cloud::of_location(text).is_some() {
            let object = levada_clouds::Location::parse(text).map_err(|error| invalid(&error.to_string()))?;
            let is_name = object.bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
                && object.bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
            if !is_name {
                return Err(invalid(&format!("write {}://BUCKET/PATH", object.cloud.scheme())));
            }
            return Ok(Self::Object(object));
        }

        let (scheme, rest) = text.split_once(':').ok_or_else(|| invalid("it is not an absolute path"))?;
        if !scheme.eq_ignore_ascii_case("file") {
            return Err(invalid("only s3://, gs://, abfss:// and local directories (file://) are supported"));
        }
        let path = rest.strip_prefix("//").map_or(rest, |rest| rest.strip_prefix("localhost").unwrap_or(rest));
        let path = path.starts_with('/').then(|| Self::Local(Path::new(path)));
        path.ok_or_else(|| invalid("write file:///PATH, with three slashes"))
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
        for text in
            ["s3://b", "s3a://b", "gs://b", "abfss://b@a.dfs.core.windows.net"].map(|it| format!("{it}/k=%2F/x?y"))
        {
            let Ok(Location::Object(object)) = Location::parse(&text) else { panic!("{text}") };
            assert_eq!((object.bucket.as_str(), object.path.as_str()), ("b", "k=%2F/x?y"));
        }
    }

    #[test]
    fn other_locations_are_rejected() {
        for text in
            ["", "a/b", "file://host/a", "file:a", "s3:/b/k", "s3:///k", "s3://../k", "s3://u@h/k", "abfss://c/k"]
        {
            assert!(matches!(Location::parse(text), Err(StorageError::Config(_))), "{text}");
        }
    }
}

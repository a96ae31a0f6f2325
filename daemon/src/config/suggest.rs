//! Suggests the known name that is closest to an unknown one.

pub(crate) use levada_connector_api::config::nearest_within;

/// The name in `known` that is closest to `name`, if it is close enough to be a likely typo.
pub(crate) fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest_within(name, known, (name.chars().count() / 3).clamp(1, 6))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_finds_its_key_and_nonsense_finds_none() {
        let known = ["log.segment.bytes", "log.retention.bytes", "offset.flush.interval.ms"];
        assert_eq!(nearest("log.segmnet.bytes", known), Some("log.segment.bytes"));
        assert_eq!(nearest("offset.flush.intervall.ms", known), Some("offset.flush.interval.ms"));
        assert_eq!(nearest("LOG.RETENTION.BYTE", known), Some("log.retention.bytes"));
        assert_eq!(nearest("colour", known), None);
        assert_eq!(nearest("", known), None);
    }
}

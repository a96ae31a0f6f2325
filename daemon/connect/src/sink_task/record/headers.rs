//! Converts the headers of fetched records. Most equal those of the previous record, whose values are reused.

use levada_connector_api::{Header, Headers, RawHeader};
use levada_converters::{ConvertError, HeaderConverter, SchemaAndValue};
use std::sync::Arc;

/// Caches the headers of the previous record that had any. The cache retains that record's buffer, so use one reader
/// for each fetch of a partition.
#[derive(Default)]
pub(super) struct HeaderReader {
    raw: Arc<[RawHeader]>,
    headers: Headers,
}

impl HeaderReader {
    pub(super) fn read(
        &mut self,
        converter: &dyn HeaderConverter,
        topic: &str,
        raw: &Arc<[RawHeader]>,
    ) -> Result<Headers, ConvertError> {
        if raw.is_empty() {
            return Ok(Headers::new());
        }
        // Compare from the last header backwards, because sources put the header that varies last.
        if Arc::ptr_eq(raw, &self.raw) || (raw.len() == self.raw.len() && raw.iter().rev().eq(self.raw.iter().rev())) {
            return Ok(self.headers.clone());
        }
        let mut headers = Vec::with_capacity(raw.len());
        for (index, header) in raw.iter().enumerate() {
            headers.push(match self.headers.get(index).filter(|_| self.raw.get(index) == Some(header)) {
                Some(known) => known.clone(),
                None => {
                    let SchemaAndValue { schema, value } =
                        converter.to_connect_header(topic, &header.key, header.value.clone())?;
                    Header { key: header.key.clone(), schema, value }
                }
            });
        }
        (self.raw, self.headers) = (Arc::clone(raw), headers.into());
        Ok(self.headers.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, Value};

    #[test]
    fn shares_equal_headers_and_converts_changed_ones() {
        let converter = levada_converters::create_header("SimpleHeaderConverter", &Config::new()).unwrap();
        let mut reader = HeaderReader::default();
        let mut read = |pairs: &[(&'static str, &'static str)]| {
            let raw = pairs.iter().map(|&(key, value)| RawHeader { key: key.into(), value: Some(value.into()) });
            reader.read(&*converter, "t", &raw.collect()).unwrap()
        };
        let first = read(&[("a", "x"), ("b", "1")]);
        assert!(read(&[]).is_empty());
        assert!(read(&[("a", "x"), ("b", "1")]).is_shared_with(&first));
        let changed = read(&[("a", "x"), ("b", "2")]);
        assert_eq!((&changed[0], &changed[1].value, &first[1].value), (&first[0], &Value::Int8(2), &Value::Int8(1)));
        assert_eq!(read(&[("c", "x")]).iter().map(|header| header.key.as_str()).collect::<Vec<_>>(), ["c"]);
    }
}

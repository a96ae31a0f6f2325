//! The headers of a file's records, which differ only in `file.offset`.

use super::directory::InputFile;
use levada_connector_api::{Header, Headers, Schema, SchemaType, Str, Value, logical};
use std::{collections::VecDeque, sync::Arc};

/// Header lists that are kept for reuse: more than the records that a task has in memory at a time.
const MAX_KEPT: usize = 32 * 1024;

/// Supplies the headers of each record. Cloning and dropping eight headers costs more than parsing a row, so the lists
/// of records that the worker has dropped are reused.
pub(super) struct FileHeaders {
    /// The last one is `file.offset`.
    template: Vec<Header>,
    /// Lists that were given to records, oldest first.
    issued: VecDeque<Headers>,
}

impl FileHeaders {
    pub(super) fn new(file: &InputFile) -> Self {
        Self { template: template(file), issued: VecDeque::new() }
    }

    /// The headers of the record at `offset`.
    pub(super) fn at(&mut self, offset: u64) -> Headers {
        let is_full = self.issued.len() >= MAX_KEPT;
        let oldest = self.issued.pop_front_if(|oldest| is_full || !oldest.is_shared());
        let mut headers = oldest.unwrap_or_else(|| self.template.clone().into());
        // `to_mut` clones the list if a record still references it.
        if let Some(last) = headers.to_mut().last_mut() {
            last.value = Value::Int64(offset as i64);
        }
        self.issued.push_back(headers.clone());
        headers
    }
}

fn header(name: &'static str, kind: SchemaType, value: Value) -> Header {
    Header { key: Str::from_static(name), schema: Some(Arc::new(Schema::new(kind))), value }
}

fn template(file: &InputFile) -> Vec<Header> {
    let text = |name, text: String| header(name, SchemaType::String, Value::string(text));
    let absolute = std::path::absolute(&file.path).unwrap_or_else(|_| file.path.clone());
    let stem = file.path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let parent = absolute.parent().and_then(|parent| parent.file_name());
    let mut modified = Schema::new(SchemaType::Int64).named(logical::TIMESTAMP);
    modified.version = Some(1);
    vec![
        text("file.name", file.name.clone()),
        text("file.name.without.extension", stem),
        text("file.path", absolute.to_string_lossy().into_owned()),
        text("file.parent.dir.name", parent.map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()),
        text("file.relative.path", file.relative.to_string_lossy().into_owned()),
        header("file.length", SchemaType::Int64, Value::Int64(file.length as i64)),
        Header {
            key: Str::from_static("file.last.modified"),
            schema: Some(Arc::new(modified)),
            value: Value::Int64(file.modified),
        },
        header("file.offset", SchemaType::Int64, Value::Null),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuses_only_the_lists_of_dropped_records() {
        let template = vec![header("file.offset", SchemaType::Int64, Value::Null)];
        let mut headers = FileHeaders { template, issued: VecDeque::new() };
        let dropped = headers.at(0).as_ptr();
        let kept: Vec<_> = (1..=MAX_KEPT as u64 + 5).map(|offset| headers.at(offset)).collect();
        assert_eq!(kept[0].as_ptr(), dropped);
        assert!(kept.iter().zip(1..).all(|(list, offset)| list[0].value == Value::Int64(offset)));
        assert_eq!(headers.issued.len(), MAX_KEPT);
    }
}

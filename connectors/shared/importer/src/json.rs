//! Splits a file into JSON documents without changing them. They may follow each other, span several lines, or be the
//! items of one array, which objects may wrap.

use levada_connector_support::wrapped_list::{List, MAX_DEPTH};
use levada_formats::{ReadLimits, json_read};
use std::io::{self, BufRead};

/// The most names and lists in an [`Outline`], and the longest name. An object with more is a record (invariant 9).
const MAX_OUTLINE_ITEMS: usize = 10_000;
const MAX_NAME_BYTES: usize = 1024;

/// What a file with a single object contains.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    /// The names of its members.
    pub names: Vec<String>,
    /// The lists that may hold records.
    pub lists: Vec<List>,
    /// The paths of the first members of the inner objects that contain such lists.
    pub inner: Vec<Vec<String>>,
}

/// The position within the objects around a list.
#[derive(Default)]
struct Wrapper {
    /// The names of the members that lead to the list.
    path: Vec<String>,
    /// The objects that have begun and not ended.
    depth: usize,
    is_in_list: bool,
    /// Whether the outermost object has had the list.
    has_list: bool,
}

/// The documents of one file.
pub(crate) struct Documents<R> {
    input: R,
    /// Whether the file is one array; `None` before its first byte.
    array: Option<bool>,
    wrapper: Wrapper,
    line: u64,
    limits: ReadLimits,
}

impl<R: BufRead> Documents<R> {
    /// `input` must be UTF-8.
    pub(crate) fn new(input: R, limits: ReadLimits) -> Self {
        Self { input, array: None, wrapper: Wrapper::default(), line: 1, limits }
    }

    /// Returns the items of the list at `path` in each object instead, unless `path` is empty or the file is an array.
    pub(crate) fn within(self, path: &[String]) -> Self {
        Self { wrapper: Wrapper { path: path.to_vec(), ..Wrapper::default() }, ..self }
    }

    /// The line that is being read.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// The next document with the line that it begins in.
    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        if self.array.is_none() {
            let array = self.peek(false)? == Some(b'[');
            self.array = Some(array);
            if array {
                self.input.consume(1);
            }
        }
        let array = self.array == Some(true);
        if !array && !self.wrapper.path.is_empty() {
            return self.next_wrapped();
        }

        match self.peek(array)? {
            None if array => Err(io::Error::other("the file ends inside the list that holds its documents")),
            None => Ok(None),
            Some(b']') if array => self.end_list().map(|()| None),
            Some(_) => {
                let line = self.line;
                self.document(array).map(|document| Some((line, document)))
            }
        }
    }

    fn next_wrapped(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        loop {
            if self.wrapper.is_in_list {
                if let Some(item) = self.next_item()? {
                    return Ok(Some(item));
                }
                self.wrapper.is_in_list = false;
            } else if self.wrapper.depth > 0 {
                self.pass_member()?;
            } else if self.peek(false)?.is_none() {
                return Ok(None);
            } else {
                self.expect(b'{')?;
                self.wrapper.depth = 1;
                self.wrapper.has_list = false;
            }
        }
    }

    /// Enters the next member if it leads to the list, skips any other, or leaves an object at its end.
    fn pass_member(&mut self) -> io::Result<()> {
        let Some(name) = self.next_name()? else {
            self.wrapper.depth -= 1;
            if self.wrapper.depth == 0 && !self.wrapper.has_list {
                let pointer = List { path: self.wrapper.path.clone(), is_empty: true }.pointer();
                return Err(io::Error::other(format!("it has no list at {pointer}: correct `json.list.pointer`")));
            }
            return Ok(());
        };

        let is_on_path = name == self.wrapper.path[self.wrapper.depth - 1];
        let is_last = self.wrapper.depth == self.wrapper.path.len();
        match self.peek(false)? {
            Some(b'[') if is_on_path && is_last => {
                self.wrapper.is_in_list = true;
                self.wrapper.has_list = true;
            }
            Some(b'{') if is_on_path && !is_last => self.wrapper.depth += 1,
            _ => return self.skip_value().map(drop),
        }
        self.input.consume(1);
        Ok(())
    }

    /// Reads a whole file without keeping its records. `None` unless it is a single object.
    pub(crate) fn outline(mut self) -> io::Result<Option<Outline>> {
        if self.peek(false)? != Some(b'{') {
            return Ok(None);
        }

        let mut outline = Outline::default();
        self.outline_object(&mut Vec::new(), &mut outline)?;
        Ok(self.peek(false)?.is_none().then_some(outline))
    }

    fn outline_object(&mut self, path: &mut Vec<String>, outline: &mut Outline) -> io::Result<()> {
        self.expect(b'{')?;
        let lists_before = outline.lists.len();
        let inner_before = outline.inner.len();

        while let Some(name) = self.next_name()? {
            if name.len() > MAX_NAME_BYTES || outline.names.len() + outline.lists.len() > MAX_OUTLINE_ITEMS {
                return Err(io::Error::other("the object has too many members, or too long a name"));
            }
            if path.is_empty() {
                outline.names.push(name.clone());
            }

            path.push(name);
            if path.len() > 1 && outline.inner.len() < MAX_OUTLINE_ITEMS {
                outline.inner.push(path.clone());
            }

            match self.peek(false)? {
                Some(b'{') if path.len() < MAX_DEPTH => self.outline_object(path, outline)?,
                Some(b'[') => {
                    if let first @ (None | Some(b'{')) = self.skip_value()? {
                        outline.lists.push(List { path: path.clone(), is_empty: first.is_none() });
                    }
                }
                _ => _ = self.skip_value()?,
            }
            path.pop();
        }

        if outline.lists.len() == lists_before {
            outline.inner.truncate(inner_before);
        }
        Ok(())
    }

    /// The name of an object's next member, whose value follows. `None` at the object's end.
    fn next_name(&mut self) -> io::Result<Option<String>> {
        if self.peek(true)? == Some(b'}') {
            self.input.consume(1);
            return Ok(None);
        }
        if self.peek(false)? != Some(b'"') {
            return Err(self.unexpected("a name in quotes"));
        }

        let name = serde_json::from_slice(&self.document(true)?)?;
        self.expect(b':')?;
        Ok(Some(name))
    }

    /// The next item of a list that has begun, with its line. `None` at the list's end.
    fn next_item(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        match self.peek(true)? {
            None => Err(io::Error::other("the file ends inside a list")),
            Some(b']') => {
                self.input.consume(1);
                Ok(None)
            }
            Some(_) => Ok(Some((self.line, self.document(true)?))),
        }
    }

    /// Skips a member's value. For a list, returns the first byte of its first item.
    fn skip_value(&mut self) -> io::Result<Option<u8>> {
        match self.peek(false)? {
            // A list can be larger than any record.
            Some(b'[') => {
                self.input.consume(1);
                let first = self.next_item()?.and_then(|(_, item)| item.first().copied());
                while first.is_some() && self.next_item()?.is_some() {}
                return Ok(first);
            }
            Some(b'{' | b'"') => _ = self.document(true)?,
            _ => {
                let is_literal = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
                if !self.input.fill_buf()?.first().is_some_and(is_literal) {
                    return Err(self.unexpected("a value"));
                }
                while self.input.fill_buf()?.first().is_some_and(is_literal) {
                    self.input.consume(1);
                }
            }
        }
        Ok(None)
    }

    fn expect(&mut self, byte: u8) -> io::Result<()> {
        if self.peek(false)? != Some(byte) {
            return Err(self.unexpected(&format!("{:?}", char::from(byte))));
        }
        self.input.consume(1);
        Ok(())
    }

    fn unexpected(&self, wanted: &str) -> io::Error {
        io::Error::other(format!("line {} is not valid JSON, because it lacks {wanted}", self.line))
    }

    /// Fails on data after the array, which would otherwise be skipped silently.
    fn end_list(&mut self) -> io::Result<()> {
        self.input.consume(1);
        self.array = Some(false);
        match self.peek(false)? {
            None => Ok(()),
            Some(_) => Err(io::Error::other(format!(
                "line {} comes after the list that holds the file's documents; put all documents into one list",
                self.line
            ))),
        }
    }

    /// The next byte, skipping whitespace and, with `commas`, the commas between items.
    fn peek(&mut self, commas: bool) -> io::Result<Option<u8>> {
        loop {
            let Some(next) = self.input.fill_buf()?.first().copied() else { return Ok(None) };
            if !(next.is_ascii_whitespace() || commas && next == b',') {
                return Ok(Some(next));
            }
            self.line += u64::from(next == b'\n');
            self.input.consume(1);
        }
    }

    fn document(&mut self, array: bool) -> io::Result<Vec<u8>> {
        let document = json_read::next_document(&mut self.input, array, self.limits.record_bytes())?;
        let document = document.ok_or_else(|| io::Error::other(self.limits.too_large("the document")))?;
        self.line += memchr::memchr_iter(b'\n', &document).count() as u64;
        Ok(document)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_documents_verbatim() {
        for text in ["{\"a\":\"}\\\"\"}\n[1,{}]\n2 \"x y\"", "[{\"a\":\"}\\\"\"}, [1,{}],\n2,\"x y\"]\n"] {
            // With a buffer of 3 bytes, documents span several reads.
            let mut documents = Documents::new(io::BufReader::with_capacity(3, text.as_bytes()), ReadLimits::default());
            let mut found = Vec::new();
            while let Some((_, document)) = documents.next().unwrap() {
                found.push(String::from_utf8(document).unwrap());
            }
            assert_eq!(found, ["{\"a\":\"}\\\"\"}", "[1,{}]", "2", "\"x y\""], "{text}");
        }
    }

    #[test]
    fn finds_and_returns_a_wrapped_list() {
        let text =
            r#"{"n": 2, "tags": ["]"], "data": {"ok": true, "rows": [{"a": 1}, {"a": "}"}], "x": null}, "e": []}"#;
        let documents =
            |text| Documents::new(io::BufReader::with_capacity(3, str::as_bytes(text)), ReadLimits::default());

        let outline = documents(text).outline().unwrap().unwrap();
        assert_eq!(outline.names, ["n", "tags", "data", "e"]);
        assert_eq!(outline.lists.iter().map(List::pointer).collect::<Vec<_>>(), ["/data/rows", "/e"]);
        assert!(documents("{}\n{}").outline().unwrap().is_none());

        let items = |text| {
            let mut documents = documents(text).within(&outline.lists[0].path);
            std::iter::from_fn(|| documents.next().transpose()).map(|item| Ok(item?.1)).collect::<io::Result<Vec<_>>>()
        };
        assert_eq!(items(text).unwrap(), [&br#"{"a": 1}"#[..], br#"{"a": "}"}"#]);
        assert!(items(r#"{"data": {}}"#).unwrap_err().to_string().contains("no list at /data/rows"));
        assert!((1..text.len()).all(|end| items(&text[..end]).is_err()), "a file that is cut is rejected");
    }

    #[test]
    fn rejects_data_after_an_array_and_an_unterminated_array() {
        for (text, reason) in [("[1,\n2]\n[3]\n", "line 3 comes after"), ("[1,2,", "ends inside")] {
            let mut documents = Documents::new(text.as_bytes(), ReadLimits::default());
            assert!(documents.next().unwrap().is_some() && documents.next().unwrap().is_some());
            let error = documents.next().unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}

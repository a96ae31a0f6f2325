//! Lists a page of a container.

use super::container::{API_VERSION, Container};
use crate::backend::{Call, Position, query};
use http::Request;
use levada_store::{Error, Listed, Listing, Observer, Permission, Result};
use opendal_core::{Buffer, raw::Timestamp};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

const PAGE_KEYS: &str = "1000";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    blobs: Entries,
    #[serde(default)]
    next_marker: String,
}

#[derive(Deserialize)]
struct Entries {
    #[serde(rename = "$value", default)]
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
enum Entry {
    Blob { name: Name, properties: Properties },
    BlobPrefix { name: Name },
}

#[derive(Deserialize)]
struct Name {
    /// Whether the name has characters that XML can't hold, and is therefore percent-encoded.
    #[serde(rename = "@Encoded", default)]
    is_encoded: bool,
    #[serde(rename = "$text", default)]
    text: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Properties {
    #[serde(rename = "Content-Length")]
    size: Option<u64>,
    #[serde(rename = "Last-Modified")]
    modified: String,
    etag: String,
    /// `directory` or `file` on an account with a hierarchical namespace.
    resource_type: String,
}

impl Container {
    pub(super) fn list(
        &self,
        observer: &dyn Observer,
        prefix: &str,
        delimiter: &str,
        position: Position<'_>,
    ) -> Result<Listing> {
        let is_first_of_all = delimiter.is_empty() && position.marker.is_empty();
        let query = query(&[
            ("restype", "container"),
            ("comp", "list"),
            ("prefix", prefix),
            ("delimiter", delimiter),
            ("startFrom", if is_first_of_all { start_from(prefix, position.after) } else { "" }),
            ("marker", position.marker),
            ("maxresults", PAGE_KEYS),
        ]);
        let url = format!("{}/{}?{query}", self.endpoint, self.name);

        let channel = self.client.channel();
        let call = Call::new(format!("listing {}/{prefix}", self.name), Permission::List);
        let get =
            async || channel.send(Request::get(&url).header("x-ms-version", API_VERSION).body(Buffer::new())).await;
        let response = self.client.run(observer, &channel, &call, get)?;

        let invalid = |_| Error::invalid_response(&call.operation, "the response is not a listing");
        let (listing, marker) = parse(&response.body().to_bytes()).map_err(invalid)?;
        position.finish(&call.operation, listing, marker.trim())
    }
}

/// A name that no key after `after` is listed before; empty if the listing may as well begin at `prefix`.
///
/// A hierarchical account sorts `/` first, and so lists `a/b` before `a-b`, although it is the greater key. The name
/// therefore ends before the first character that is less than a slash.
fn start_from<'a>(prefix: &str, after: &'a str) -> &'a str {
    let Some(rest) = after.strip_prefix(prefix) else { return "" };
    let safe = rest.split(|character| character < '/').next().unwrap_or_default().trim_end_matches('/');
    if safe.is_empty() { "" } else { &after[..prefix.len() + safe.len()] }
}

/// A page, and the marker of the next one.
fn parse(document: &[u8]) -> Result<(Listing, String), quick_xml::DeError> {
    let page: Page = quick_xml::de::from_reader(document)?;

    let mut listing = Listing::default();
    for entry in page.blobs.entries {
        match entry {
            Entry::BlobPrefix { name } => listing.directories.push(name.decoded()),
            Entry::Blob { properties, .. } if properties.resource_type == "directory" => {}
            Entry::Blob { name, properties } => listing.objects.push(listed(name.decoded(), &properties)),
        }
    }
    Ok((listing, page.next_marker))
}

impl Name {
    fn decoded(self) -> String {
        if self.is_encoded { percent_decode_str(&self.text).decode_utf8_lossy().into_owned() } else { self.text }
    }
}

fn listed(key: String, properties: &Properties) -> Listed {
    // A listing omits the quotes that a condition needs.
    let etag = properties.etag.trim_matches('"');
    let version = if etag.is_empty() { String::new() } else { format!("\"{etag}\"") };

    let modified = Timestamp::parse_rfc2822(&properties.modified).map_or(0, |time| time.into_inner().as_millisecond());
    Listed { key, size: properties.size, version, modified }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hierarchical_account_lists_directories_between_its_files() {
        let document = "\u{feff}<?xml version=\"1.0\" encoding=\"utf-8\"?><EnumerationResults ContainerName=\"c\"><Blobs>\
            <Blob><Name>a</Name><Properties><ResourceType>directory</ResourceType></Properties></Blob>\
            <BlobPrefix><Name>b/</Name><Properties><ResourceType>directory</ResourceType></Properties></BlobPrefix>\
            <Blob><Name Encoded=\"true\">c%EF%BF%BE</Name><Properties><Last-Modified>Thu, 01 Jan 1970 00:00:01 GMT\
            </Last-Modified><Etag>0x8D</Etag><ResourceType>file</ResourceType><Content-Length>3</Content-Length>\
            <Content-Encoding /></Properties><OrMetadata /></Blob>\
            </Blobs><NextMarker>2!m</NextMarker></EnumerationResults>";
        let (listing, marker) = parse(document.as_bytes()).unwrap();

        let file =
            Listed { key: "c\u{fffe}".to_owned(), size: Some(3), version: "\"0x8D\"".to_owned(), modified: 1000 };
        assert_eq!(listing.objects, [file]);
        assert_eq!(listing.directories, ["b/"]);
        assert_eq!(marker, "2!m");
        assert!(parse(b"<html><body>Welcome</body></html>").is_err());
    }

    #[test]
    fn no_later_key_precedes_the_start_in_either_order() {
        let names =
            ["a", "a b", "a-b", "a.b/c", "a/b", "a/b-c", "a/b/c", "a0", "ab", "b"].map(|name| format!("p-/{name}"));
        let hierarchical = |key: &str| key.replace('/', "\0");

        for after in &names {
            let start = start_from("p-/", after);
            for later in names.iter().filter(|name| *name > after) {
                assert!(start <= later.as_str(), "{later} after {after}");
                assert!(hierarchical(start) <= hierarchical(later), "{later} after {after}");
            }
        }
        assert_eq!(start_from("p-/", "p-/2027/01/a.csv"), "p-/2027/01/a");
    }
}

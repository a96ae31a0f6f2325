//! Lists a page of a bucket.

use super::bucket::Bucket;
use crate::backend::{Call, Position, query};
use http::Request;
use levada_store::{Error, Listed, Listing, Observer, Permission, Result};
use opendal_core::{Buffer, raw::Timestamp};
use serde::Deserialize;

const FIELDS: &str = "kind,nextPageToken,prefixes,items(name,size,generation,updated,timeCreated)";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    /// All other fields are optional, so this one shows that the response is a listing.
    #[serde(rename = "kind")]
    _kind: Kind,
    items: Option<Vec<Item>>,
    prefixes: Option<Vec<String>>,
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
enum Kind {
    #[serde(rename = "storage#objects")]
    Objects,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Item {
    name: String,
    size: Option<String>,
    generation: Option<String>,
    /// When this generation was written. `updated` also changes with the metadata.
    time_created: Option<String>,
    updated: Option<String>,
}

impl Bucket {
    pub(super) fn list(
        &self,
        observer: &dyn Observer,
        prefix: &str,
        delimiter: &str,
        position: Position<'_>,
        limit: u32,
    ) -> Result<Listing> {
        let query = query(&[
            ("prefix", prefix),
            ("delimiter", delimiter),
            ("startOffset", position.after),
            ("pageToken", position.marker),
            ("maxResults", &limit.to_string()),
            ("fields", FIELDS),
        ]);
        let url = format!("{}/storage/v1/b/{}/o?{query}", self.endpoint, self.name);

        let channel = self.client.channel();
        let call = Call::new(format!("listing gs://{}/{prefix}", self.name), Permission::List);
        let get = async || channel.send(Request::get(&url).body(Buffer::new())).await;
        let response = self.client.run(observer, &channel, &call, get)?;

        let page: Page = serde_json::from_slice(&response.body().to_bytes())
            .map_err(|_| Error::invalid_response(&call.operation, "the response is not a listing"))?;
        let objects = page.items.into_iter().flatten().map(listed).collect();
        let listing = Listing { objects, directories: page.prefixes.unwrap_or_default(), next: None };
        position.finish(&call.operation, listing, &page.next_page_token.unwrap_or_default())
    }
}

fn listed(item: Item) -> Listed {
    let written = item.time_created.or(item.updated).and_then(|time| time.parse::<Timestamp>().ok());
    Listed {
        key: item.name,
        size: item.size.and_then(|size| size.parse().ok()),
        version: item.generation.unwrap_or_default(),
        modified: written.map_or(0, |time| time.into_inner().as_millisecond()),
    }
}

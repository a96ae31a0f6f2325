//! Lists objects, a page at a time.

use crate::{
    client::{Client, Request},
    endpoint::check_general_purpose,
    exchange::Expect,
};
use aws_sdk_s3::{operation::list_objects_v2::ListObjectsV2Output, primitives::DateTime};
use levada_store::{Error, Listed, Listing, NextPage, Observer, Permission, Result};

/// The most keys that S3 returns in a page.
const PAGE_KEYS: i32 = 1000;

/// Which keys below a prefix are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Recursive,
    /// Deeper keys are summarized as their directories.
    Directory,
}

impl Client {
    /// A page of the objects whose keys begin with `prefix`.
    pub(crate) fn list(&self, observer: &dyn Observer, prefix: &str, scope: Scope, page: &NextPage) -> Result<Listing> {
        // A directory bucket would reject such a listing without saying what it is. Every check of a bucket begins with one.
        let is_whole_directory = prefix.is_empty() || prefix.ends_with('/');
        if !is_whole_directory || matches!(page, NextPage::After(key) if !key.is_empty()) {
            check_general_purpose(&self.bucket)?;
        }

        let operation = if prefix.is_empty() { "listing the bucket".to_owned() } else { format!("listing {prefix}") };
        let sent_prefix = without_dot_segment(prefix);
        let request = Request::new(&operation, None, Permission::List, Expect::Document("ListBucketResult"));
        let response = self.send(observer, &request, |sdk, attach| {
            let list = sdk.list_objects_v2().bucket(&self.bucket).max_keys(PAGE_KEYS);
            let list = list.set_prefix((!sent_prefix.is_empty()).then(|| sent_prefix.to_owned()));
            let list = list.set_delimiter((scope == Scope::Directory).then(|| "/".to_owned()));
            let list = match page {
                NextPage::After(key) if key.is_empty() => list,
                NextPage::After(key) => list.start_after(key),
                NextPage::Token(token) => list.continuation_token(token),
            };
            list.customize().interceptor(attach).send()
        })?;

        let mut listing = listing(&operation, page, response.output)?;
        if sent_prefix != prefix {
            listing.objects.retain(|object| object.key.starts_with(prefix));
            listing.directories.retain(|directory| directory.starts_with(prefix));
        }
        Ok(listing)
    }
}

/// The prefix to send in place of one that ends within a name such as `.a`. MinIO takes a last `.` or `..` for a dot
/// segment and rejects it, so the caller lists the whole directory and filters the result.
pub(crate) fn without_dot_segment(prefix: &str) -> &str {
    match prefix.rsplit('/').next() {
        Some("." | "..") => prefix.trim_end_matches('.'),
        _ => prefix,
    }
}

fn listing(operation: &str, page: &NextPage, output: ListObjectsV2Output) -> Result<Listing> {
    let invalid = |reason: &str| Error::invalid_response(operation, reason);
    let mut objects = Vec::new();
    for object in output.contents.into_iter().flatten() {
        objects.push(Listed {
            key: object.key.filter(|key| !key.is_empty()).ok_or_else(|| invalid("an object has no key"))?,
            size: object.size.and_then(|size| u64::try_from(size).ok()),
            version: object.e_tag.unwrap_or_default().trim().to_owned(),
            modified: epoch_millis(object.last_modified).unwrap_or(0),
        });
    }
    let token = output.next_continuation_token.as_deref().map(str::trim).filter(|token| !token.is_empty());
    let next = match (token, output.is_truncated, objects.last()) {
        (Some(token), ..) => Some(NextPage::Token(token.to_owned())),
        (None, Some(true), Some(last)) => Some(NextPage::After(last.key.clone())),
        (None, Some(true), None) => return Err(invalid("the listing is truncated, and has no continuation token")),
        (None, ..) => None,
    };
    if next.as_ref() == Some(page) {
        return Err(invalid("the store returns the same page again; it must support ListObjectsV2"));
    }
    let directories = output.common_prefixes.into_iter().flatten().filter_map(|common| common.prefix).collect();
    Ok(Listing { objects, directories, next })
}

pub(crate) fn epoch_millis(time: Option<DateTime>) -> Option<i64> {
    time?.to_millis().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_sdk_s3::types::Object;

    #[test]
    fn a_prefix_never_ends_with_a_dot_segment() {
        assert_eq!([".", "..", "a/.", "a./.."].map(without_dot_segment), ["", "", "a/", "a./"]);

        let unchanged = ["", "a/", "a.", "a/.b", "a/..."];
        assert_eq!(unchanged.map(without_dot_segment), unchanged);
    }

    #[test]
    fn a_truncated_page_without_a_token_is_not_the_end() {
        let next = |after: &str, keys: &[&str]| {
            let objects = keys.iter().map(|key| Object::builder().key(*key).build()).collect();
            let output = ListObjectsV2Output::builder().is_truncated(true).set_contents(Some(objects)).build();
            listing("listing", &NextPage::After(after.to_owned()), output).map(|listing| listing.next)
        };
        assert_eq!(next("", &["a", "b"]).unwrap(), Some(NextPage::After("b".to_owned())));
        assert!(next("b", &["a", "b"]).unwrap_err().to_string().contains("same page"));
        assert!(next("", &[]).unwrap_err().to_string().contains("no continuation token"));
    }
}

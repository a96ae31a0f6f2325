//! What the client and the transport share about one request, and the checks of its response.

use aws_runtime::auth::PayloadSigningOverride;
use aws_sdk_s3::{
    config::{ConfigBag, Intercept, RuntimeComponents, interceptors::BeforeTransmitInterceptorContextMut},
    error::BoxError,
};
use levada_store::Progress;
use reqwest::header::{ETAG, HeaderMap};
use std::sync::{Arc, OnceLock};

/// The required form of a successful response. The SDK itself accepts any 2xx status, and truncated XML.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expect {
    /// Only the status counts.
    Status,
    /// The confirmation of a write.
    ETag,
    /// A complete XML document with this root element, or an error document.
    Document(&'static str),
    /// An object's content, which is not buffered.
    Stream,
}

impl Expect {
    /// Renames the root element where needed. Some stores end its name with `Response`, but the SDK requires S3's
    /// `Result`.
    pub(crate) fn with_standard_root(self, body: Vec<u8>) -> Vec<u8> {
        let Self::Document(root) = self else { return body };
        let variant = root.replace("Result", "Response");
        match str::from_utf8(&body) {
            Ok(xml) if ends_element(xml.trim(), &variant) => {
                let opened = xml.replace(&format!("<{variant}"), &format!("<{root}"));
                opened.replace(&format!("</{variant}"), &format!("</{root}")).into_bytes()
            }
            _ => body,
        }
    }

    /// What is wrong with a response that has a 2xx status.
    pub(crate) fn violation(self, headers: &HeaderMap, body: &[u8]) -> Option<String> {
        let body = String::from_utf8_lossy(body);
        let body = body.trim();
        match self {
            // An error document is left to the SDK, which reports its code.
            Self::ETag | Self::Document(_) if ends_element(body, "Error") => None,
            Self::ETag if headers.get(ETAG).is_none_or(|etag| etag.is_empty()) => {
                Some("the response has no ETag, so nothing confirms that the data is stored".to_owned())
            }
            Self::ETag if !body.is_empty() && !body.contains("ETag>") => {
                Some("the response is a page, and not the confirmation of an object store".to_owned())
            }
            Self::Document(root) if !ends_element(body, root) => {
                Some(format!("the response is not a complete {root} document"))
            }
            _ => None,
        }
    }
}

/// Whether the last tag of `xml` ends an element of this name.
fn ends_element(xml: &str, name: &str) -> bool {
    let Some(tag) = xml.rsplit_once('<').and_then(|(_, tag)| tag.strip_suffix('>')) else { return false };
    let Some(tag) = tag.strip_prefix('/').or_else(|| tag.strip_suffix('/')) else { return false };
    tag.split_whitespace().next().and_then(|qualified| qualified.rsplit(':').next()) == Some(name)
}

/// One request and its response.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub expect: Expect,
    /// The body's SHA-256 in hexadecimal, where the caller has computed it.
    pub payload_hash: Option<String>,
    pub progress: Arc<Progress>,
    /// The response's status and headers, as they arrived.
    pub head: OnceLock<(u16, HeaderMap)>,
}

/// Attaches an [`Exchange`] to a request of the SDK.
#[derive(Debug)]
pub(crate) struct Attach(pub Arc<Exchange>);

impl Intercept for Attach {
    fn name(&self) -> &'static str {
        "AttachExchange"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if let Some(hash) = &self.0.payload_hash {
            config.interceptor_state().store_put(PayloadSigningOverride::Precomputed(hash.clone()));
        }
        context.request_mut().add_extension(Arc::clone(&self.0));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_must_be_complete() {
        let accepted = |body: &str| Expect::Document("List").violation(&HeaderMap::new(), body.as_bytes()).is_none();
        let whole = ["<List><a/></List>\n", "<List xmlns=\"http://s3/\"/>", "<s3:List></s3:List>", "<Error></Error>"];
        assert_eq!(whole.map(accepted), [true; 4]);
        let partial = ["", "<List>", "<List><a>1</a>", "<Error><Code>x</Code>", "<html></html>"];
        assert_eq!(partial.map(accepted), [false; 5]);
    }

    #[test]
    fn a_page_with_an_etag_confirms_no_write() {
        let etag = HeaderMap::from_iter([(ETAG, "\"1\"".parse().unwrap())]);
        assert!(Expect::ETag.violation(&etag, b"").is_none());
        assert!(Expect::ETag.violation(&etag, b"<html>Sign in</html>").is_some());
        assert!(Expect::ETag.violation(&HeaderMap::new(), b"").is_some());
    }
}

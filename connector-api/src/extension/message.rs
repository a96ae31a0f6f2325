//! The messages of an extension call: JSON text, optionally followed by a zero byte and binary data.

use crate::{ConnectorError, Result};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// The size limit of a request or a response (invariant 9).
pub const MAX_MESSAGE_BYTES: usize = 256 << 20;

/// The encoded result of an extension call. `None` means that the other side lacks the extension.
pub type Response = Result<Option<Bytes>>;

/// The request of an optional call. Later versions may add members to it and to its response, but remove none.
pub trait Extension: Serialize + DeserializeOwned {
    /// The name of the call, which must never change.
    const NAME: &'static str;
    /// Its result.
    type Response: Serialize + DeserializeOwned;

    /// Makes the call through `send`, which is usually an `extension` method. `None` if the other side lacks it.
    fn call(&self, send: impl FnOnce(&str, &[u8]) -> Response) -> Result<Option<Self::Response>> {
        Ok(self.call_with_data(&[], send)?.map(|(response, _)| response))
    }

    /// Like [`Self::call`], with binary data in the request and in the response.
    fn call_with_data(
        &self,
        data: &[u8],
        send: impl FnOnce(&str, &[u8]) -> Response,
    ) -> Result<Option<(Self::Response, Bytes)>> {
        let request = encode(Self::NAME, self, data)?;
        let Some(response) = send(Self::NAME, &request)? else { return Ok(None) };

        let (result, data) = decode(Self::NAME, &response)?;
        Ok(Some((result, response.slice_ref(data))))
    }
}

/// Serves a request of the extension `E` with `serve`.
pub fn respond<E: Extension>(request: &[u8], serve: impl FnOnce(E) -> Result<E::Response>) -> Response {
    respond_with_data(request, |request, _| Ok((serve(request)?, Vec::new())))
}

/// Like [`respond`], with binary data in the request and in the response.
pub fn respond_with_data<E: Extension>(
    request: &[u8],
    serve: impl FnOnce(E, &[u8]) -> Result<(E::Response, Vec<u8>)>,
) -> Response {
    let (request, data) = decode(E::NAME, request)?;
    let (result, data) = serve(request, data)?;
    Ok(Some(encode(E::NAME, &result, &data)?.into()))
}

/// Rejects a message of the call `name` that exceeds [`MAX_MESSAGE_BYTES`].
pub fn check_size(name: &str, message: &[u8]) -> Result<()> {
    if message.len() > MAX_MESSAGE_BYTES {
        return Err(ConnectorError::fatal(format!(
            "a message of the plugin call {name} has {} bytes, more than the limit of {MAX_MESSAGE_BYTES}",
            message.len()
        )));
    }
    Ok(())
}

fn encode(name: &str, head: &impl Serialize, data: &[u8]) -> Result<Vec<u8>> {
    let mut message = serde_json::to_vec(head).map_err(|_| malformed(name))?;
    if !data.is_empty() {
        message.push(0);
        message.extend_from_slice(data);
    }

    check_size(name, &message)?;
    Ok(message)
}

/// JSON text has no zero byte, so the first one ends it. An empty text is `null`.
fn decode<'a, T: DeserializeOwned>(name: &str, message: &'a [u8]) -> Result<(T, &'a [u8])> {
    check_size(name, message)?;

    let mut parts = message.splitn(2, |byte| *byte == 0);
    let head = parts.next().filter(|head| !head.is_empty()).unwrap_or(b"null");
    let data = parts.next().unwrap_or_default();
    Ok((serde_json::from_slice(head).map_err(|_| malformed(name))?, data))
}

/// The parser's message is left out, because it may quote a secret (invariant 12).
pub(super) fn malformed(name: &str) -> ConnectorError {
    ConnectorError::fatal(format!("a message of the plugin call {name} does not have the required form"))
}

/// Declares the request of each of several optional calls, and implements [`Extension`] for it. The crate needs `serde`.
///
/// ```
/// use levada_connector_api::extension::{Extension, respond};
///
/// levada_connector_api::declare_extensions! {
///     /// Counts the pages in a tray.
///     pub CountPages = "example.count_pages" { tray: String } -> u32;
/// }
///
/// let plugin = |_name: &str, request: &[u8]| respond(request, |_: CountPages| Ok(7));
/// assert_eq!(CountPages { tray: "upper".to_owned() }.call(plugin).unwrap(), Some(7));
/// ```
#[macro_export]
macro_rules! declare_extensions {
    ($(
        $(#[doc = $doc:literal])+
        $visibility:vis $request:ident = $name:literal { $($member:ident: $type:ty),* } -> $response:ty;
    )+) => {$(
        $(#[doc = $doc])+
        // A request may hold a configuration with secrets, so it has no `Debug`.
        #[derive(::serde::Serialize, ::serde::Deserialize)]
        #[allow(missing_docs, reason = "the documentation of a call describes its members")]
        $visibility struct $request {
            $($visibility $member: $type,)*
        }

        impl $crate::extension::Extension for $request {
            const NAME: &'static str = $name;
            type Response = $response;
        }
    )+};
}

#[cfg(test)]
mod tests {
    use super::*;

    crate::declare_extensions! {
        /// Returns its text and its data.
        Echo = "echo" { text: String } -> String;
    }

    fn echo() -> Echo {
        Echo { text: "a\0b".to_owned() }
    }

    #[test]
    fn zero_bytes_in_the_text_and_in_the_data_arrive() {
        let serve = |_: &str, request: &[u8]| respond_with_data(request, |it: Echo, data| Ok((it.text, data.to_vec())));

        let (text, data) = echo().call_with_data(&[0, 1, 0], serve).unwrap().unwrap();

        assert_eq!(text, "a\0b");
        assert_eq!(*data, [0, 1, 0]);
    }

    #[test]
    fn a_malformed_response_is_an_error_that_does_not_quote_it() {
        let error = echo().call(|_, _| Ok(Some(Bytes::from_static(b"{\"secret\"")))).unwrap_err();

        assert_eq!(error.message, "a message of the plugin call echo does not have the required form");
    }

    #[test]
    fn a_response_above_the_limit_is_rejected() {
        let error = echo().call(|_, _| Ok(Some(vec![0; MAX_MESSAGE_BYTES + 1].into()))).unwrap_err();

        assert!(error.message.contains("more than the limit"), "{error}");
    }
}

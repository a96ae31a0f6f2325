//! Requests the bytes of an object.

use crate::{
    client::{Client, Request, Response},
    encryption::with_customer_key,
    error::Details,
    exchange::Expect,
};
use futures_util::{StreamExt, stream};
use levada_store::{Content, ContentRequest, ContentSource, Observer, Permission, Result, Runtime, root_cause};

impl ContentSource for Client {
    fn fetch(&self, observer: &dyn Observer, wanted: &ContentRequest<'_>) -> Result<Option<Content>> {
        let operation = format!("reading {}", wanted.key);
        let request = Request::new(&operation, Some(wanted.key), Permission::Read, Expect::Stream);
        let response = self.send(observer, &request, |sdk, attach| {
            let get = with_customer_key!(sdk.get_object(), self);
            let get = get.bucket(&self.bucket).key(wanted.key).set_range(wanted.range_header());
            let get = get.set_if_match((!wanted.version.is_empty()).then(|| wanted.version.to_owned()));
            get.customize().interceptor(attach).send()
        });
        let Response { output, status, headers } = match response {
            Err(error) if error.status() == Some(416) => return Ok(None),
            other => other?,
        };

        let body = stream::unfold(output.body, |mut body| async move {
            let chunk = body.next().await?;
            Some((chunk.map_err(|cause| root_cause(&cause)), body))
        });
        Ok(Some(Content { status, headers, body: body.boxed() }))
    }

    fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    fn peer(&self) -> &str {
        &self.store
    }
}

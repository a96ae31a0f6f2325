//! One request, typed, with a deadline; and retries for what a broker can't serve yet.

use crate::{ClientError, Transport};
use levada_backoff::Backoff;
use levada_env::{Instant, time};
use levada_wire::kinds::TypedRequest;
use std::time::Duration;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// Sends `request` and takes its response out of the response.
pub async fn call<R: TypedRequest>(
    transport: &dyn Transport,
    request: R,
    deadline: Duration,
) -> Result<R::Response, ClientError> {
    let answer = time::timeout(deadline, transport.call(request.into()))
        .await
        .map_err(|_| ClientError::Timeout { api: R::KEY, after: deadline })??;
    R::Response::try_from(answer).map_err(|_| ClientError::WrongAnswer { api: R::KEY })
}

/// Tries again, with growing waits, while the error is retriable and time is left.
pub(crate) async fn retrying<T, F>(deadline: Duration, attempt: impl FnMut() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    retrying_if(ClientError::is_retriable, deadline, attempt).await
}

/// Tries again, with growing waits, while `is_worth_it` says so of the error and time is left.
pub(crate) async fn retrying_if<T, F>(
    is_worth_it: fn(&ClientError) -> bool,
    deadline: Duration,
    mut attempt: impl FnMut() -> F,
) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let end = Instant::now() + deadline;
    let mut retries = 0;
    loop {
        let wait = RETRY_BACKOFF.delay(retries);
        match attempt().await {
            Err(error) if is_worth_it(&error) && Instant::now() + wait < end => {
                time::sleep(wait).await;
                retries += 1;
            }
            result => return result,
        }
    }
}

//! OAUTHBEARER tokens, from an issuer through the client credentials grant (KIP-768), from a file that another
//! process renews, or signed for Amazon MSK.

use super::{ClientKeys, MskOptions, MskSigner, SettingsError};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use levada_client::{
    BoxFuture, Token, TokenError, TokenSource,
    jaas::{JaasEntry, parse_jaas},
};
use levada_env::{Env, Instant};
use levada_http::{GrantError, IdentityProviderClient, OauthSettings, Url};
use levada_tls::SslConfig;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

pub(super) const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
pub(super) const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
pub(super) const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
/// The keys that are read beside `sasl.jaas.config`.
pub(super) const KEYS: [&str; 5] = [ENDPOINT, CLIENT_ID, CLIENT_SECRET, SCOPE, URL_ENCODE];

/// Shorter than a connection's authentication timeout.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The minimum time between requests to the issuer.
const RETRY: Duration = Duration::from_secs(1);
/// The assumed lifetime of a token without an expiry.
const USUAL_LIFE: Duration = Duration::from_secs(300);
const LONGEST_LIFE: Duration = Duration::from_secs(24 * 3600);
/// Largest file that is read (invariant 9).
const LARGEST: usize = 1 << 20;
/// The bytes that form encoding writes as `%XX`.
const FORM: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');

/// The token source for one set of credentials. All its connections share one token.
pub struct Tokens {
    origin: Origin,
    extensions: Vec<(String, String)>,
    env: Env,
    /// The last result, and when to fetch again.
    last: tokio::sync::Mutex<Option<(Result<Issued, TokenError>, Instant)>>,
}

enum Origin {
    Issuer { http: IdentityProviderClient, grant: Box<OauthSettings> },
    File(PathBuf),
    Msk(Arc<dyn MskSigner>, MskOptions),
}

/// A token with its times.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The token.
    pub token: Token,
    /// When it expires.
    pub ends: Instant,
    /// When [`Tokens::current`] asks for the next one.
    pub renewal: Instant,
}

/// The client's secret stays out of logs.
impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

impl Tokens {
    /// The error begins with a key and has no secret.
    pub(super) fn from_keys(keys: &ClientKeys, env: &Env) -> Result<Self, SettingsError> {
        let jaas = keys.given("sasl.jaas.config").map(parse_jaas).transpose();
        let jaas = jaas.map_err(|cause| format!("sasl.jaas.config: {cause}"))?;
        if let Some(JaasEntry { class, .. }) = jaas.as_ref().filter(|jaas| jaas.class != "OAuthBearerLoginModule") {
            return Err(format!(
                "sasl.jaas.config has {class}: sasl.mechanism=OAUTHBEARER needs OAuthBearerLoginModule"
            )
            .into());
        }
        let options = ClientKeys::below("", jaas.iter().flat_map(|jaas| &jaas.options));
        let extension =
            |(key, value): (&String, &String)| Some((key.strip_prefix("extension_")?.to_owned(), value.clone()));
        let extensions = jaas.iter().flat_map(|jaas| &jaas.options).filter_map(extension).collect();
        let url =
            keys.given(ENDPOINT).ok_or_else(|| format!("{ENDPOINT} is missing; OAUTHBEARER gets its tokens there"))?;
        let wrong = || format!("{ENDPOINT} must be a URL that begins with https://, http:// or file:///");
        let url = Url::parse(url).map_err(|_| wrong())?;
        let origin = match url.scheme() {
            "file" => Origin::File(url.to_file_path().map_err(|()| wrong())?),
            "https" | "http" => issuer(url, keys, &options, env)?,
            _ => return Err(wrong().into()),
        };
        Ok(Self { origin, extensions, env: env.clone(), last: tokio::sync::Mutex::default() })
    }

    pub(super) fn for_msk(signer: Arc<dyn MskSigner>, options: MskOptions, env: &Env) -> Self {
        Self {
            origin: Origin::Msk(signer, options),
            extensions: Vec::new(),
            env: env.clone(),
            last: tokio::sync::Mutex::default(),
        }
    }

    /// The current token. A token is renewed after four fifths of its lifetime, and stays in use while the issuer
    /// fails.
    pub async fn current(&self) -> Result<Issued, TokenError> {
        let mut last = self.last.lock().await;
        if let Some((response, _)) = last.as_ref().filter(|(_, next)| Instant::now() < *next) {
            return response.clone();
        }
        let (fetched, retry) = (self.fetch().await, Instant::now() + RETRY);
        let response = match (fetched, last.take()) {
            (Err(error), Some((Ok(old), _))) if retry < old.ends => {
                tracing::warn!(%error, "the OAUTHBEARER token can't be renewed yet");
                Ok(Issued { renewal: retry, ..old })
            }
            (fetched, _) => fetched,
        };
        *last = Some((response.clone(), response.as_ref().map_or(retry, |issued| issued.renewal)));
        response
    }

    async fn fetch(&self) -> Result<Issued, TokenError> {
        let (value, expires_in) = match &self.origin {
            Origin::Issuer { http, grant } => {
                let token = http.request_token(grant).await.map_err(token_error)?;
                (token.value.reveal().to_owned(), token.expires_in)
            }
            Origin::File(path) => (self.read_file(path.clone()).await?, None),
            Origin::Msk(signer, options) => {
                let signer = Arc::clone(signer);
                let options = options.clone();
                let outcome = tokio::task::spawn_blocking(move || signer.sign(&options)).await;

                let (token, life) = outcome.map_err(|cause| TokenError::Unavailable(cause.to_string()))??;
                (token.reveal().to_owned(), Some(life))
            }
        };
        if value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte)) {
            return Err(TokenError::Unavailable(format!("{ENDPOINT} returned something that is not a token")));
        }
        let life =
            expires_in.or_else(|| life_of(&value, self.env.clock.wall_ms())).unwrap_or(USUAL_LIFE).min(LONGEST_LIFE);
        let (now, token) = (Instant::now(), Token { value, extensions: self.extensions.clone() });
        Ok(Issued { token, ends: now + life, renewal: now + (life / 5 * 4).max(RETRY) })
    }

    async fn read_file(&self, path: PathBuf) -> Result<String, TokenError> {
        let failed = |cause: String| TokenError::Unavailable(format!("the file of {ENDPOINT} can't be read: {cause}"));
        let disk = self.env.disk.clone();
        let read = tokio::task::spawn_blocking(move || disk.read_file(&path, LARGEST as u64)).await;
        let bytes = read.map_err(|cause| failed(cause.to_string()))?.map_err(|cause| failed(cause.to_string()))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}

impl TokenSource for Tokens {
    fn token(&self) -> BoxFuture<'_, Result<Token, TokenError>> {
        Box::pin(async { Ok(self.current().await?.token) })
    }
}

/// Reads the token issuer's settings. As in Java, a configuration key overrides the same option in `sasl.jaas.config`.
/// The `ssl.*` options in `sasl.jaas.config` apply to the connection to the issuer.
fn issuer(url: Url, keys: &ClientKeys, options: &ClientKeys, env: &Env) -> Result<Origin, SettingsError> {
    let given = |key, option| keys.given(key).or_else(|| options.given(option));
    let encoded = |text: &str| utf8_percent_encode(text, FORM).to_string();
    let encodes = keys.given(URL_ENCODE).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let needed = |key, option| {
        let value = given(key, option).map(|value| if encodes { encoded(value) } else { value.to_owned() });
        value.ok_or_else(|| format!("{key} is missing; set it, or {option} in sasl.jaas.config"))
    };
    let (id, secret) = (needed(CLIENT_ID, "clientId")?, needed(CLIENT_SECRET, "clientSecret")?);
    let scope = given(SCOPE, "scope").map(str::to_owned);
    let wrong = |cause: String| format!("sasl.jaas.config: {cause}");
    let ssl = SslConfig::from_keys(&|key| options.get(key).map(str::to_owned)).map_err(|all| wrong(all.join("; ")))?;
    let tls = ssl.client(&|path| env.disk.read_file(Path::new(path), LARGEST as u64)).map_err(wrong)?;
    let http = IdentityProviderClient::new(tls, TIMEOUT).map_err(|cause| SettingsError::TokenClient(cause.into()))?;
    Ok(Origin::Issuer { http, grant: Box::new(OauthSettings::client_credentials(url, id, secret.into(), scope)) })
}

/// Classifies a failed token request. A rejection is permanent; any other error is retried.
fn token_error(error: GrantError) -> TokenError {
    match error {
        GrantError::Rejected(_) if !error.is_transient() => {
            TokenError::Refused(format!("{ENDPOINT} {error}; check the URL, and the client's id, secret and scope"))
        }
        _ => TokenError::Unavailable(format!("{ENDPOINT} {error}")),
    }
}

/// The time until a JSON Web Token expires.
fn life_of(token: &str, now_ms: i64) -> Option<Duration> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let ends_ms = serde_json::from_slice::<Json>(&claims).ok()?["exp"].as_i64()?.saturating_mul(1000);
    Some(Duration::from_millis(u64::try_from(ends_ms.saturating_sub(now_ms)).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_http::{HttpResponse, header::HeaderMap};

    fn tokens(entries: &[(&str, &str)]) -> Result<Tokens, SettingsError> {
        Tokens::from_keys(&ClientKeys::below("", entries.iter().copied()), &Env::real())
    }

    #[test]
    fn a_java_clients_settings_are_read() {
        let jaas = r#"OAuthBearerLoginModule required clientId="a" clientSecret="b/" scope="x y" extension_pool="p";"#;
        let read = tokens(&[(ENDPOINT, "http://127.0.0.1/t"), ("sasl.jaas.config", jaas), (CLIENT_ID, "c")]).unwrap();
        assert_eq!(read.extensions, [("pool".to_owned(), "p".to_owned())]);
        let Origin::Issuer { grant, .. } = read.origin else { panic!("no issuer") };
        assert_eq!((&*grant.client_id.1, grant.client_secret.1.reveal()), ("c", "b/"));
        assert!(grant.form.contains(&("scope".to_owned(), "x y".to_owned())));
    }

    #[test]
    fn errors_name_the_key_and_hide_secrets() {
        for (entries, key) in [
            (vec![(CLIENT_SECRET, "hush")], ENDPOINT),
            (vec![(ENDPOINT, "ftp://hush")], ENDPOINT),
            (vec![(ENDPOINT, "http://127.0.0.1/t"), (CLIENT_SECRET, "hush")], CLIENT_ID),
            (vec![("sasl.jaas.config", "PlainLoginModule required password=hush;")], "sasl.jaas.config"),
        ] {
            let error = tokens(&entries).unwrap_err().to_string();
            assert!(error.starts_with(key) && !error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn only_a_rejection_is_final() {
        let status = |status: u16| {
            let (status, body) =
                (status.try_into().unwrap(), r#"{"error":"invalid_client","error_description":"hush"}"#.into());
            let response = HttpResponse { status, headers: HeaderMap::new(), body, cut: false };
            token_error(GrantError::Rejected(Box::new(response)))
        };
        assert!(matches!(status(502), TokenError::Unavailable(_)));
        assert!(matches!(token_error(GrantError::NoToken), TokenError::Unavailable(_)));
        assert!(
            matches!(status(401), TokenError::Refused(text) if text.contains("invalid_client") && !text.contains("hush"))
        );
    }

    #[test]
    fn reads_the_lifetime_from_a_jwt() {
        let signed = format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":100}"#));
        assert_eq!(life_of(&signed, 40_000), Some(Duration::from_secs(60)));
    }

    #[tokio::test]
    async fn renews_a_token_before_expiry_and_keeps_it_while_renewal_fails() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let tokens = tokens(&[(ENDPOINT, &format!("file://{}", path.display()))]).unwrap();
        let when_due = async || {
            tokens.last.lock().await.as_mut().unwrap().1 = Instant::now();
            tokens.token().await.unwrap().value
        };
        std::fs::write(&path, "first\n").unwrap();
        assert_eq!(tokens.token().await.unwrap().value, "first");
        std::fs::write(&path, "second").unwrap();
        assert_eq!(tokens.token().await.unwrap().value, "first");
        assert_eq!(when_due().await, "second");
        std::fs::remove_file(&path).unwrap();
        assert_eq!(when_due().await, "second");
    }
}

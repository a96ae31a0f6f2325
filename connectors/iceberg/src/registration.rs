//! Registers Iceberg as a target of `levada mirror`.

use crate::survey::survey_target;
use levada_connector_api::{self as api, Config};
use levada_table_sync::setup::{
    database::{Endpoint, TargetDatabase, has_class, keys},
    survey::{SourceTable, TargetSurvey},
    url::{
        Kind::{File, Text},
        Parameter, Parser, Result, for_display,
    },
};

const ICEBERG_SINK: &str = "org.apache.iceberg.connect.IcebergSinkConnector";
const CATALOG: &str = "iceberg.catalog.";
const S3: &[Parameter] = &[
    (&["s3.endpoint"], Text),
    (&["s3.region"], Text),
    (&["s3.path-style-access"], Text),
    (&["s3.access-key-id"], Text),
    (&["s3.secret-access-key"], Text),
    (&["s3.session-token"], Text),
    (&["client.region"], Text),
    (&["client.assume-role.arn"], Text),
    (&["ssl.truststore.location"], File),
    (&["ssl.truststore.password"], Text),
];
const GCS: &[Parameter] = &[
    (&["gcs.credentials.path"], File),
    (&["gcs.oauth2.token"], Text),
    (&["gcs.no-auth"], Text),
    (&["gcs.service.host"], Text),
];
const AZURE: &[Parameter] = &[(&["adls.sas-token"], Text), (&["adls.connection-string"], Text)];
/// A REST catalog also takes those of all clouds.
const REST_CATALOG: &[Parameter] = &[
    (&["warehouse"], Text),
    (&["prefix"], Text),
    (&["token"], Text),
    (&["credential"], Text),
    (&["scope"], Text),
    (&["oauth2-server-uri"], Text),
    (&["rest.auth.type"], Text),
    (&["gcp.auth.credentials-path"], File),
    (&["header.x-goog-user-project"], Text),
    (&["rest.sigv4-enabled"], Text),
    (&["rest.signing-name"], Text),
    (&["rest.signing-region"], Text),
    (&["ssl.keystore.location"], File),
    (&["ssl.keystore.password"], Text),
];

/// An Iceberg catalog as the target of a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorTarget;

impl Endpoint for MirrorTarget {
    fn schemes(&self) -> &'static [&'static str] {
        &["iceberg"]
    }

    fn usage(&self) -> &'static str {
        "iceberg:DIRECTORY, iceberg:s3://BUCKET/PATH (also gs:// and abfss://), iceberg:https://CATALOG"
    }

    fn keys(&self, parser: Parser<'_>, _scheme: &str, rest: &str) -> Result<Config> {
        let properties = match rest.split_once("://") {
            Some(("s3", rest)) => bucket(parser, rest)?,
            Some(("gs", rest)) => google_bucket(parser, rest)?,
            Some(("abfss", rest)) => container(parser, rest)?,
            Some((scheme @ ("http" | "https"), rest)) => catalog(parser, scheme, rest)?,
            Some(("file", path)) => directory(parser, path)?,
            Some(_) => {
                return Err(parser
                    .invalid("iceberg: takes a directory, an s3://, gs:// or abfss:// location, or a catalog's URL"));
            }
            None => directory(parser, rest.strip_prefix("//").unwrap_or(rest))?,
        };
        let mut config = keys(ICEBERG_SINK, []);
        config.extend(properties.into_iter().map(|(name, value)| (format!("{CATALOG}{name}"), value)));
        Ok(config)
    }

    fn address(&self, config: &Config) -> Option<String> {
        let place = config.get("iceberg.catalog.uri").or(config.get("iceberg.catalog.warehouse"));
        has_class(config, "iceberg").then(|| format!("iceberg:{}", for_display(place.map_or("", |place| place.trim()))))
    }
}

impl TargetDatabase for MirrorTarget {
    fn has_indexes(&self) -> bool {
        false
    }

    fn adoption_key(&self) -> &'static str {
        "iceberg.tables.takeover-enabled"
    }

    fn naming_keys(&self) -> &'static [&'static str] {
        &["iceberg.tables.name-template", "iceberg.tables"]
    }

    fn name_format(&self, prefix: &str, _source_has_schemas: bool) -> Result<Option<String>> {
        Ok((!prefix.is_empty()).then(|| format!("{prefix}${{source.schema}}.${{source.table}}")))
    }

    fn survey(&self, config: &Config, tables: &[SourceTable]) -> api::Result<TargetSurvey> {
        survey_target(config, tables)
    }
}

type Properties = Vec<(&'static str, String)>;

fn directory(parser: Parser<'_>, text: &str) -> Result<Properties> {
    let (path, parameters) = text.split_once('?').unwrap_or((text, ""));
    parser.parameters(parameters, &[])?;
    if path.is_empty() {
        return Err(parser.invalid("name a directory, as in iceberg:lake"));
    }
    Ok(vec![("type", "hadoop".to_owned()), ("warehouse", parser.absolute(path)?)])
}

/// A warehouse without a catalog server, in the bucket at `root`.
fn warehouse(parser: Parser<'_>, root: &str, path: &str) -> Result<Properties> {
    let location = format!("{root}/{}", parser.decode(path)?);
    Ok(vec![("type", "hadoop".to_owned()), ("warehouse", location.trim_end_matches('/').to_owned())])
}

/// The user is an access key id, and the password its secret key.
fn bucket(parser: Parser<'_>, text: &str) -> Result<Properties> {
    let mut url = parser.url(text, S3)?;
    if url.hosts.is_empty() {
        return Err(parser.invalid("name a bucket, as in iceberg:s3://BUCKET/PATH"));
    }
    let mut properties = warehouse(parser, &format!("s3://{}", url.hosts), &url.path)?;
    let id = url.take("s3.access-key-id").or(url.user.take());
    match (id, url.take("s3.secret-access-key").or(url.password.take()).or_else(|| parser.password.map(str::to_owned)))
    {
        (Some(id), Some(secret)) => properties.extend([("s3.access-key-id", id), ("s3.secret-access-key", secret)]),
        (None, None) => {}
        _ => {
            return Err(parser.invalid(
                "give both s3.access-key-id and its secret key as the password, or neither for the node's AWS credentials",
            ));
        }
    }
    properties.extend(url.parameters);
    Ok(properties)
}

fn google_bucket(parser: Parser<'_>, text: &str) -> Result<Properties> {
    let url = parser.url(text, GCS)?;
    if url.hosts.is_empty() || url.user.is_some() || url.password.is_some() || parser.password.is_some() {
        return Err(parser.invalid("write iceberg:gs://BUCKET/PATH?gcs.credentials.path=FILE, without a password"));
    }

    let mut properties = warehouse(parser, &format!("gs://{}", url.hosts), &url.path)?;
    properties.extend(url.parameters);
    Ok(properties)
}

/// The user is the container, and the password the account's key.
fn container(parser: Parser<'_>, text: &str) -> Result<Properties> {
    let url = parser.url(text, AZURE)?;
    let (Some(container), Some((account, _))) = (&url.user, url.hosts.split_once('.')) else {
        return Err(parser.invalid("write iceberg:abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PATH"));
    };

    let mut properties = warehouse(parser, &format!("abfss://{container}@{}", url.hosts), &url.path)?;
    if let Some(key) = url.password.as_deref().or(parser.password) {
        properties.push(("adls.auth.shared-key.account.name", account.to_owned()));
        properties.push(("adls.auth.shared-key.account.key", key.to_owned()));
    }
    properties.extend(url.parameters);
    Ok(properties)
}

/// A user and password are OAuth client credentials, and a password alone is a bearer token.
fn catalog(parser: Parser<'_>, scheme: &str, text: &str) -> Result<Properties> {
    let url = parser.url(text, &[REST_CATALOG, S3, GCS, AZURE].concat())?;
    if url.hosts.is_empty() {
        return Err(parser.invalid("name the catalog's host, as in iceberg:https://HOST/PATH"));
    }
    let uri = format!("{scheme}://{}/{}", url.hosts, url.path);
    let mut properties = vec![("type", "rest".to_owned()), ("uri", uri.trim_end_matches('/').to_owned())];
    let password = parser.password.filter(|_| !url.has("token") && !url.has("credential")).map(str::to_owned);
    match (url.user, url.password.or(password)) {
        (Some(id), Some(secret)) => properties.push(("credential", format!("{id}:{secret}"))),
        (None, Some(token)) => properties.push(("token", token)),
        (Some(_), None) => return Err(parser.invalid("the URL has a client id; give its secret as the password")),
        (None, None) => {}
    }
    properties.extend(url.parameters);
    Ok(properties)
}

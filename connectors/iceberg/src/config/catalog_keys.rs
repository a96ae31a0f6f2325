//! Declares the keys that are not read into a struct: families, the catalog's keys, and Java's keys without effect.

use levada_connector_api::config::{
    Importance, Key,
    Type::{self, Boolean, Int, Long, Password, String as Text},
};

/// The prefix of the keys that `levada_iceberg::catalog` interprets.
pub(super) const CATALOG_PREFIX: &str = "iceberg.catalog.";

type Declaration = (&'static str, Type, &'static str);

/// The display names of the catalog's keys that most users need.
const LABELS: [(&str, &str); 13] = [
    ("uri", "Catalog URL"),
    ("warehouse", "Warehouse"),
    ("type", "Catalog type"),
    ("credential", "OAuth credential"),
    ("token", "Token"),
    ("s3.endpoint", "S3 endpoint"),
    ("s3.access-key-id", "Access key ID"),
    ("s3.secret-access-key", "Secret access key"),
    ("s3.path-style-access", "Path-style access"),
    ("client.region", "Region"),
    ("gcs.credentials.path", "Google credentials file"),
    ("adls.auth.shared-key.account.name", "Azure storage account"),
    ("adls.auth.shared-key.account.key", "Azure account key"),
];

const TABLES: &[Declaration] = &[
    (
        "iceberg.table.(.+).route-regex",
        Text,
        "A regular expression. The table receives the records whose whole `iceberg.tables.route-field` value matches.",
    ),
    ("iceberg.table.(.+).id-columns", Text, "Overrides `iceberg.tables.default-id-columns` for one table."),
    ("iceberg.table.(.+).partition-by", Text, "Overrides `iceberg.tables.default-partition-by` for one table."),
    ("iceberg.table.(.+).commit-branch", Text, "Overrides `iceberg.tables.default-commit-branch` for one table."),
    ("iceberg.tables.auto-create-props.(.+)", Text, "A property of new tables."),
    ("iceberg.tables.write-props.(.+)", Text, "Overrides a `write.*` table property for this connector."),
];

/// Below [`CATALOG_PREFIX`]. The last one covers all others, and is secret because unknown keys may hold credentials.
const CATALOG: &[Declaration] = &[
    ("type", Text, "The catalog type: `rest`, `glue`, or `hadoop` for a warehouse without a catalog server."),
    ("catalog-impl", Text, "The Java class of the REST, Glue or Hadoop catalog, instead of `iceberg.catalog.type`."),
    ("io-impl", Text, "Accepted for compatibility. A file's location decides how it is accessed."),
    ("uri", Text, "The URL of the REST catalog."),
    (
        "warehouse",
        Text,
        "REST: the warehouse to request. Hadoop: a directory, or an `s3://`, `gs://` or `abfss://` location. Glue: the location of new tables, unless their database has one.",
    ),
    ("prefix", Text, "The prefix of the REST catalog's paths, unless the catalog returns one."),
    ("namespace-separator", Text, "The separator between namespace levels in the REST catalog's paths."),
    ("credential", Password, "OAuth client credentials, as `id:secret`."),
    ("token", Password, "A bearer token."),
    ("scope", Text, "The OAuth scope."),
    ("audience", Text, "The OAuth audience."),
    ("resource", Text, "The OAuth resource."),
    ("oauth2-server-uri", Text, "The token endpoint; by default the catalog's."),
    ("header.(.+)", Password, "A header of every request to the catalog."),
    (
        "rest.auth.type",
        Text,
        "Authentication type: `none`, `basic`, `oauth2`, `sigv4` or `google`. By default, it is inferred from the other properties.",
    ),
    ("rest.auth.basic.username", Text, "The user of basic authentication."),
    ("rest.auth.basic.password", Password, "The password of basic authentication."),
    ("gcp.auth.credentials-path", Text, "A file with the credentials for `google`. By default, they are the node's."),
    ("gcp.auth.credentials-json", Password, "The content of such a file."),
    ("gcp.auth.scopes", Text, "The OAuth scopes for `google`, separated by commas; by default `cloud-platform`."),
    ("rest.sigv4-enabled", Boolean, "Whether requests to the catalog are signed, as AWS Glue and S3 Tables require."),
    ("rest.signing-name", Text, "The service name for SigV4 signing; by default `execute-api`."),
    ("rest.signing-region", Text, "The AWS region for SigV4 signing."),
    ("rest.access-key-id", Password, "The access key for SigV4 signing; by default from AWS's credential chain."),
    ("rest.secret-access-key", Password, "The secret key for SigV4 signing."),
    ("rest.session-token", Password, "The session token for SigV4 signing."),
    ("rest.client.connection-timeout-ms", Long, "The timeout for connecting to the catalog; by default 10000."),
    ("rest.client.socket-timeout-ms", Long, "The timeout for the catalog's response; by default 60000."),
    ("glue.id", Text, "The id of the Glue catalog; by default that of the credentials' account."),
    ("glue.endpoint", Text, "The URL of Glue; by default that of `iceberg.catalog.client.region`."),
    ("glue.skip-archive", Boolean, "Whether Glue keeps no earlier versions of a table's entry; by default `true`."),
    ("glue.skip-name-validation", Boolean, "Whether names may have other characters than `a-z`, `0-9` and `_`."),
    ("glue.access-key-id", Password, "The access key for Glue; by default from AWS's credential chain."),
    ("glue.secret-access-key", Password, "The secret access key for Glue."),
    ("glue.session-token", Password, "The session token for Glue."),
    ("ssl.truststore.location", Text, "The certificate authorities to trust."),
    ("ssl.truststore.password", Password, "The password of the trust store."),
    ("ssl.keystore.location", Text, "The client certificate and its key."),
    ("ssl.keystore.password", Password, "The password of the key store."),
    ("s3.endpoint", Text, "The URL of an S3-compatible store. The connector's own credentials go to no other store."),
    ("s3.access-key-id", Password, "The access key; by default vended by the catalog, or from AWS's credential chain."),
    ("s3.secret-access-key", Password, "The secret access key for S3."),
    ("s3.session-token", Password, "The session token for S3."),
    ("s3.path-style-access", Boolean, "Whether the bucket is part of the path instead of the host name."),
    ("s3.sse.type", Text, "Server-side encryption: `none`, `s3`, `kms`, `dsse-kms` or `custom`."),
    ("s3.sse.key", Password, "The KMS key id, or the custom key in base64."),
    ("s3.acl", Text, "The canned ACL of new objects."),
    ("s3.write.storage-class", Text, "The storage class of new objects."),
    ("s3.write.tags.(.+)", Text, "A tag of new objects."),
    ("s3.multipart.part-size-bytes", Long, "The size of an upload's parts; by default 8 MiB."),
    ("s3.proxy.url", Text, "The address of an HTTP proxy for S3."),
    ("s3.proxy.user", Text, "The proxy's user."),
    ("s3.proxy.password", Password, "The proxy's password."),
    ("http-client.proxy-endpoint", Text, "The address of an HTTP proxy for Glue, and by default for S3."),
    (
        "s3.ssl.truststore.location",
        Text,
        "Further certificate authorities to trust for S3, instead of `AWS_CA_BUNDLE`.",
    ),
    ("s3.ssl.truststore.password", Password, "The password of the trust store for S3."),
    ("s3.sts.endpoint", Text, "The URL of the token service (STS) at which the role for S3 is assumed."),
    ("s3.region", Text, "The region of the S3 store, if it differs from `iceberg.catalog.client.region`."),
    ("client.region", Text, "The AWS region; by default the environment's, or for S3 the one that the bucket reports."),
    ("client.assume-role.region", Text, "The AWS region, unless `iceberg.catalog.client.region` is set."),
    ("client.assume-role.arn", Text, "The ARN of an IAM role to assume."),
    ("client.assume-role.external-id", Password, "The external id for the assumed role."),
    ("client.assume-role.session-name", Text, "The session name for the assumed role."),
    ("client.assume-role.timeout-sec", Long, "The session duration for the assumed role, in seconds."),
    (
        "gcs.credentials.path",
        Text,
        "A file with Google's credentials in JSON. By default, they are vended by the catalog, or the node's Application Default Credentials.",
    ),
    ("gcs.credentials.json", Password, "The content of such a file."),
    ("gcs.oauth2.token", Password, "An OAuth access token for Google Cloud Storage. It is not renewed."),
    ("gcs.oauth2.token-expires-at", Long, "When that token expires, in epoch milliseconds."),
    ("gcs.no-auth", Boolean, "Whether requests have no credentials, as for an emulator."),
    ("gcs.service.host", Text, "The URL of the store. The connector's own credentials go to no other store."),
    ("gcs.kms-key-name", Text, "The resource name of the Cloud KMS key that encrypts new objects."),
    ("gcs.proxy.url", Text, "The address of an HTTP proxy for Google Cloud Storage."),
    ("gcs.proxy.user", Text, "The proxy's user."),
    ("gcs.proxy.password", Password, "The proxy's password."),
    ("gcs.ssl.truststore.location", Text, "Further certificate authorities to trust for Google Cloud Storage."),
    ("gcs.ssl.truststore.password", Password, "The password of that trust store."),
    ("adls.auth.shared-key.account.name", Text, "The Azure storage account that the account key belongs to."),
    (
        "adls.auth.shared-key.account.key",
        Password,
        "An access key of that account. By default, credentials are vended by the catalog, or come from the node's environment.",
    ),
    ("adls.sas-token", Password, "A shared access signature (SAS) for Azure. It is not renewed."),
    ("adls.sas-token.(.+)", Password, "The same for one account, which the key names by its host or its name."),
    ("adls.connection-string", Password, "The URL of the account's Blob service, or the account's connection string."),
    ("adls.connection-string.(.+)", Password, "The same for one account, which the key names by its host or its name."),
    ("adls.proxy.url", Text, "The address of an HTTP proxy for Azure."),
    ("adls.proxy.user", Text, "The proxy's user."),
    ("adls.proxy.password", Password, "The proxy's password."),
    ("adls.ssl.truststore.location", Text, "Further certificate authorities to trust for Azure."),
    ("adls.ssl.truststore.password", Password, "The password of that trust store."),
    ("(.+)", Password, "Any other catalog property. `levada doctor` lists those that have no effect."),
];

const NO_COORDINATOR: &str = "Has no effect: each task commits for itself, without a control topic.";
const NO_HADOOP: &str = "Has no effect: Hadoop's file systems are not used.";

/// Keys of the Java sinks that are accepted and ignored.
pub(super) const IGNORED: &[Declaration] = &[
    ("iceberg.catalog", Text, "Has no effect: a connector has one catalog, which needs no name."),
    ("iceberg.control.commit.threads", Int, "Has no effect: a task commits up to 16 tables at a time."),
    ("iceberg.control.commit.max-consecutive-failures", Int, "Has no effect: a failing table is retried and reported."),
    ("iceberg.control.topic", Text, NO_COORDINATOR),
    ("iceberg.control.group-id-prefix", Text, NO_COORDINATOR),
    ("iceberg.control.group-id", Text, NO_COORDINATOR),
    ("iceberg.connect.group-id", Text, NO_COORDINATOR),
    ("iceberg.coordinator.transactional.prefix", Text, NO_COORDINATOR),
    ("iceberg.kafka.(.+)", Password, NO_COORDINATOR),
    ("iceberg.hadoop-conf-dir", Text, NO_HADOOP),
    ("iceberg.hadoop.(.+)", Password, NO_HADOOP),
];

/// All keys of this file.
pub(super) fn keys() -> impl Iterator<Item = Key> {
    let groups = [("Tables", "", TABLES), ("Catalog", CATALOG_PREFIX, CATALOG), ("Without effect", "", IGNORED)];
    groups.into_iter().flat_map(|(group, prefix, declarations)| {
        declarations.iter().zip(100..).map(move |((name, kind, documentation), order_in_group)| {
            let is_basic = ["type", "uri", "warehouse"].contains(name);
            let importance = if is_basic { Importance::High } else { Importance::Low };
            let key = Key::new(format!("{prefix}{name}"), *kind, importance, *documentation);

            let label = LABELS.iter().find(|(labelled, _)| labelled == name);
            let display_name = label.map_or(key.name.as_str(), |(_, label)| label).to_owned();
            Key { group: Some(group.to_owned()), order_in_group, display_name, ..key }
        })
    })
}

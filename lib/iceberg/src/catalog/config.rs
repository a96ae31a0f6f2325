//! Selects and configures a catalog by the properties of Java's `CatalogUtil`.

use super::{
    glue::{GlueCatalog, GlueSettings},
    hadoop::{HadoopCatalog, require_conditions},
    identifier::NameRules,
    interface::Catalog,
    rest::{RestCatalog, RestSettings},
};
use crate::{
    catalog_error::CatalogError,
    storage::{
        Buckets, Directories, Grant, Grants, LocalAccess, Location, Observer, OwnAccess, Properties, PropertyReader,
        Router, S3Settings, Storage, StorageError,
    },
};
use levada_clouds::Cloud;
use levada_connector_api::config::KeyError;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

const USE_SUPPORTED: &str = "set iceberg.catalog.type=rest with iceberg.catalog.uri, iceberg.catalog.type=glue, or \
    iceberg.catalog.type=hadoop with a directory in iceberg.catalog.warehouse";
/// The name of Amazon S3 Tables in a signature.
const S3_TABLES: &str = "s3tables";
/// The classes of `io-impl` whose locations can be used.
const FILE_IOS: [&str; 5] = ["S3FileIO", "GCSFileIO", "ADLSFileIO", "HadoopFileIO", "ResolvingFileIO"];

#[derive(Clone, Debug)]
enum Kind {
    Rest(Box<RestSettings>),
    Glue(Box<GlueSettings>),
    Hadoop { warehouse: String },
}

/// The checked properties of a catalog.
#[derive(Clone, Debug)]
pub struct CatalogConfig {
    kind: Kind,
    properties: Properties,
    s3: S3Settings,
    access: OwnAccess,
    local: LocalAccess,
    ignored_keys: Vec<String>,
}

impl CatalogConfig {
    /// The directory that a value of `warehouse` names. `None` for a bucket.
    pub fn local_directory(warehouse: &str) -> Option<&str> {
        match Location::parse(warehouse) {
            Ok(Location::Local(path)) => path.to_str(),
            _ => (!warehouse.contains(':')).then_some(warehouse),
        }
    }

    /// Reads the keys below `iceberg.catalog.`, given without that prefix. Sends and creates nothing.
    pub fn parse(properties: &BTreeMap<String, String>, local: LocalAccess) -> Result<Self, Vec<KeyError>> {
        let properties = Properties(properties.clone());
        let mut reader = PropertyReader::new(&properties);
        let kind = match catalog_type(&mut reader) {
            Some("rest") => RestSettings::read(&mut reader).map(|settings| Kind::Rest(Box::new(settings))),
            Some("glue") => {
                let warehouse = reader.text("warehouse").and_then(|_| warehouse(&mut reader, local));
                GlueSettings::read(&mut reader, warehouse).map(|settings| Kind::Glue(Box::new(settings)))
            }
            Some(_) => warehouse(&mut reader, local).map(|warehouse| Kind::Hadoop { warehouse }),
            None => None,
        };
        if reader.text("io-impl").is_some_and(|class| !FILE_IOS.contains(&simple_name(class))) {
            reader.reject(
                "io-impl",
                "only S3, Google Cloud Storage, Azure and local directories are supported; remove this key",
            );
        }
        let s3 = S3Settings::read(&mut reader);
        let access = OwnAccess::read(&mut reader);
        let ignored_keys = reader.finish()?;
        // There is no kind only after an error.
        let kind = kind.ok_or_else(Vec::new)?;
        Ok(Self { kind, properties, s3, access, local, ignored_keys })
    }

    /// Equal for two configurations that name the same catalog. It has no credentials.
    pub fn identity(&self) -> String {
        let joined = |names: &[&str]| {
            let values = names.iter().filter_map(|name| self.properties.0.get(*name));
            values.map(|value| value.trim().trim_end_matches('/')).collect::<Vec<_>>().join(" ")
        };

        match &self.kind {
            Kind::Rest(_) => joined(&["uri", "warehouse", "prefix"]),
            Kind::Glue(_) => joined(&["glue.endpoint", "client.region", "glue.id", "warehouse"]),
            Kind::Hadoop { warehouse } => match Location::parse(warehouse) {
                Ok(Location::Local(path)) => path.components().collect::<PathBuf>().display().to_string(),
                Ok(Location::Object(object)) if object.cloud == Cloud::S3 => {
                    format!("{} {}/{}", joined(&["s3.endpoint"]), object.bucket, object.path)
                }
                _ => self.whole_name(warehouse).unwrap_or_else(|| warehouse.clone()),
            },
        }
    }

    /// An object's name with the address of its store, as the connector's own settings reach it. `None` for a local file.
    pub fn whole_name(&self, location: &str) -> Option<String> {
        self.access.whole_name(location, &self.own_grants())
    }

    /// The properties that lead a reader to the same object store. None of them is a credential (invariant 12).
    pub fn store_properties(&self) -> BTreeMap<String, String> {
        let given = |name: &str| self.properties.0.get(name).filter(|value| !value.is_empty()).cloned();
        let region = given("s3.region").or_else(|| given("client.region"));

        // PyIceberg reads the first name of the region, and Java the second.
        let properties = [
            ("s3.endpoint", given("s3.endpoint")),
            ("s3.path-style-access", given("s3.path-style-access")),
            ("s3.region", region.clone()),
            ("client.region", region),
        ];
        properties.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// The connector's keys that have no effect.
    pub fn ignored_keys(&self) -> &[String] {
        &self.ignored_keys
    }

    /// Creates the catalog's client, which sends nothing before its first call. `observer` learns of stalled requests.
    pub fn open(&self, observer: Arc<dyn Observer + Send + Sync>) -> Result<Arc<dyn Catalog>, CatalogError> {
        let buckets = Arc::new(Buckets::new(Arc::clone(&observer), self.access.clone()));
        Ok(match &self.kind {
            Kind::Rest(settings) => {
                Arc::new(RestCatalog::new(settings, self.properties.clone(), self.local, buckets, observer)?)
            }
            Kind::Glue(settings) => Arc::new(GlueCatalog::new(settings, Arc::new(self.storage(buckets)), observer)?),
            Kind::Hadoop { warehouse } => Arc::new(HadoopCatalog::new(warehouse, self.local, buckets, self.s3.clone())),
        })
    }

    /// An error for each permission that new tables lack in the warehouse. A REST catalog chooses their locations itself.
    pub fn missing_permissions(&self, observer: Arc<dyn Observer + Send + Sync>) -> Vec<StorageError> {
        let warehouse = match &self.kind {
            Kind::Rest(_) => None,
            Kind::Glue(settings) => settings.warehouse.as_ref(),
            Kind::Hadoop { warehouse } => Some(warehouse),
        };
        let Some(warehouse) = warehouse else { return Vec::new() };

        self.storage(Arc::new(Buckets::new(observer, self.access.clone()))).missing_permissions(warehouse)
    }

    /// Rejects a store that a catalog without a server cannot commit to. If a missing permission or an outage hides
    /// that, the first commit finds it out.
    pub fn check_commits(&self, observer: Arc<dyn Observer + Send + Sync>) -> Result<(), CatalogError> {
        let Kind::Hadoop { warehouse } = &self.kind else { return Ok(()) };
        if Self::local_directory(warehouse).is_some() {
            return Ok(());
        }

        // The probe's file must not stay behind.
        let storage = self.storage(Arc::new(Buckets::new(observer, self.access.clone())));
        let probed = storage.check_deletion(warehouse).and_then(|()| storage.probe_conditions(warehouse));
        probed.map_or(Ok(()), |conditions| require_conditions(warehouse, conditions))
    }

    /// Whether it is Amazon S3 Tables, whose storage allows neither deletions nor listings.
    pub fn is_s3_tables(&self) -> bool {
        let Kind::Rest(settings) = &self.kind else { return false };
        let Some(signing) = &settings.signing else { return false };

        // Glue's endpoint names a table bucket `ACCOUNT:s3tablescatalog/BUCKET`.
        let is_table_bucket =
            |key: &str| self.properties.0.get(key).is_some_and(|name| name.contains("s3tablescatalog"));
        signing.service == S3_TABLES
            || (signing.service == "glue" && ["warehouse", "prefix"].into_iter().any(is_table_bucket))
    }

    /// Which names the catalog accepts.
    pub fn name_rules(&self) -> NameRules {
        match &self.kind {
            Kind::Glue(settings) if settings.validates_names => NameRules::Lowercase,
            Kind::Glue(_) => NameRules::OneLevel,
            Kind::Rest(settings) => match settings.signing.as_ref().map(|signing| signing.service.as_str()) {
                Some(S3_TABLES) => NameRules::Lowercase,
                Some("glue") => NameRules::OneLevel,
                _ => NameRules::Any,
            },
            Kind::Hadoop { .. } => NameRules::Any,
        }
    }

    /// The storage that the connector's own credentials reach.
    fn storage(&self, buckets: Arc<Buckets>) -> Router {
        Router::new(self.local, buckets, self.own_grants())
    }

    fn own_grants(&self) -> Arc<Grants> {
        let s3 = self.s3.clone();
        Arc::new(Grants::new(move || Ok(Grant::configured(s3.clone()))))
    }
}

fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

/// `rest`, `glue` or `hadoop`.
fn catalog_type(reader: &mut PropertyReader<'_>) -> Option<&'static str> {
    let of_class = |class| simple_name(class).trim_end_matches("Catalog").to_ascii_lowercase();
    let (key, name) =
        match (reader.text("type").map(str::to_ascii_lowercase), reader.text("catalog-impl").map(of_class)) {
            (Some(name), Some(other)) if name != other => {
                reader.reject("catalog-impl", "it contradicts iceberg.catalog.type; remove one of the two");
                return None;
            }
            (Some(name), _) => ("type", name),
            (None, Some(name)) => ("catalog-impl", name),
            (None, None) => {
                reader.require("type", &format!("Java's default, hive, is not supported; {USE_SUPPORTED}"));
                return None;
            }
        };
    let advice = match name.as_str() {
        "rest" => return Some("rest"),
        "hadoop" => return Some("hadoop"),
        "glue" => return Some("glue"),
        "nessie" => {
            "use Nessie's REST endpoint: iceberg.catalog.type=rest and iceberg.catalog.uri=http://HOST:19120/iceberg"
        }
        _ => USE_SUPPORTED,
    };
    reader.reject(key, &format!("the {name} catalog is not supported; {advice}"));
    None
}

/// An absolute location without a slash at its end.
fn warehouse(reader: &mut PropertyReader<'_>, local: LocalAccess) -> Option<String> {
    let Some(given) = reader.text("warehouse") else {
        reader
            .require("warehouse", "set it to the directory for the tables, or to an s3://, gs:// or abfss:// location");
        return None;
    };
    let absolute = if given.contains(':') { None } else { std::path::absolute(Path::new(given)).ok() };
    let location = absolute.map_or_else(|| given.to_owned(), |path| path.to_string_lossy().into_owned());
    let fault = match Location::parse(&location) {
        Ok(Location::Local(path)) if path.is_file() => Some("it is a file; choose a directory".to_owned()),
        Ok(Location::Local(path)) => (local.check)(path).err().map(|error| error.to_string()),
        Ok(Location::Object(object)) => object.cloud.check_built().err().map(|error| error.to_string()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(fault) = fault {
        reader.reject("warehouse", &fault);
    }
    Some(location.trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    fn parse(pairs: &str) -> Result<CatalogConfig, Vec<KeyError>> {
        let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
        let check = |path: &Path| if path.starts_with("/own") { Err(io::Error::other("protected")) } else { Ok(()) };
        let local = LocalAccess { check, ..LocalAccess::UNRESTRICTED };
        CatalogConfig::parse(&pairs.map(|(name, value)| (name.into(), value.into())).collect(), local)
    }

    #[test]
    fn errors_name_the_key_and_the_fix_and_no_secret() {
        for (pairs, key, text) in [
            ("", "type", "iceberg.catalog.type=rest"),
            ("type=hive uri=thrift://h", "type", "the hive catalog is not supported"),
            ("catalog-impl=org.apache.iceberg.aws.glue.GlueCatalog lock-impl=a.B", "lock-impl", "conditional"),
            ("type=glue glue.endpoint=http://u:hush@h", "glue.endpoint", "without a user"),
            ("type=glue client.region=a/b", "client.region", "eu-west-1"),
            ("type=rest catalog-impl=a.HadoopCatalog", "catalog-impl", "contradicts"),
            ("type=hadoop", "warehouse", "directory"),
            ("type=hadoop warehouse=hdfs://h/w", "warehouse", "only s3://"),
            ("type=hadoop warehouse=file:///own/w", "warehouse", "protected"),
            ("type=hadoop warehouse=w io-impl=a.OSSFileIO", "io-impl", "remove"),
            ("type=hadoop warehouse=abfss://c/w", "warehouse", "CONTAINER@ACCOUNT"),
            ("type=hadoop warehouse=w gcs.oauth2.token=hush gcs.credentials.path=f", "gcs.oauth2.token", "either"),
            ("type=hadoop warehouse=w gcs.credentials.json=hush", "gcs.credentials.json", "JSON"),
            ("type=hadoop warehouse=w gcs.encryption-key=hush", "gcs.encryption-key", "gcs.kms-key-name"),
            ("type=hadoop warehouse=w adls.connection-string.a=http://h?sig=hush", "adls.connection-string.a", "SAS"),
            ("type=glue adls.auth.shared-key.account.key=hush", "adls.auth.shared-key.account.name", "together"),
            ("type=hadoop warehouse=w s3.secret-access-key=hush", "s3.access-key-id", "together"),
            ("type=hadoop warehouse=w s3.sse.type=custom s3.sse.key=hush", "s3.sse.key", "32 bytes"),
            ("type=hadoop warehouse=w s3.multipart.part-size-bytes=1", "s3.multipart.part-size-bytes", "5242880"),
            ("type=hadoop warehouse=w s3.proxy.url=http://u:hush@h", "s3.proxy.url", "without a user"),
            ("type=glue http-client.proxy-endpoint=h:3128", "http-client.proxy-endpoint", "http://"),
            ("type=rest", "uri", "http"),
            ("type=rest uri=localhost:8181", "uri", "http://"),
            ("type=rest uri=http://u:hush@h", "uri", "rest.auth.basic"),
            ("type=rest uri=http://h header.a:b=hush", "header.a:b", "header"),
            ("type=rest uri=http://h rest.auth.type=other", "rest.auth.type", "oauth2"),
            ("type=rest uri=http://h rest.auth.type=google", "uri", "https://"),
            ("type=rest uri=http://h rest.auth.type=oauth2", "credential", "token"),
        ] {
            let errors = parse(pairs).unwrap_err();
            let [error] = &errors[..] else { panic!("{pairs}: {errors:?}") };
            assert_eq!(error.key, format!("iceberg.catalog.{key}"));
            assert!(error.message.contains(text) && !error.message.contains("hush"), "{error}");
        }
    }

    #[test]
    fn unused_keys_are_reported_and_secrets_are_not_printed() {
        let config = parse(
            "catalog-impl=org.apache.iceberg.rest.RESTCatalog uri=http://h credential=id:hush header.X-Tenant=hush \
             s3.access-key-id=hush s3.secret-access-key=hush cache-enabled=false clients=",
        );
        let config = config.unwrap();
        assert_eq!(config.ignored_keys(), ["iceberg.catalog.cache-enabled"]);
        assert!(!format!("{config:?} {:?}", config.open(Arc::new(())).unwrap()).contains("hush"));
    }
}

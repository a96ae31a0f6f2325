//! Rejects a new connector that would send its requests to AWS, although the worker's environment names another endpoint. Pure.
//!
//! AWS's own tools follow these variables, so their users expect a connector to follow them too. It does not, because a
//! variable of one worker would then redirect the connectors that are already stored.

use crate::{
    guesses::{self, AwsService},
    plugin::{Placement, Plugin},
};
use levada_connector_api::{Config, config::KeyError};

const OF_S3: &str = "AWS_ENDPOINT_URL_S3";
const OF_GLUE: &str = "AWS_ENDPOINT_URL_GLUE";
const OF_ALL: &str = "AWS_ENDPOINT_URL";

/// The names of the variables that are set, of those that give an endpoint for services of AWS.
#[derive(Clone, Debug, Default)]
pub struct EndpointVariables(Vec<&'static str>);

impl EndpointVariables {
    /// Finds them with `variable`, which looks one up.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let is_set = |name: &&str| variable(name).is_some_and(|url| !url.is_empty());
        Self([OF_S3, OF_GLUE, OF_ALL].into_iter().filter(is_set).collect())
    }

    /// An error for each endpoint that `config` has to name. A connector whose `replaced` configuration has reached AWS
    /// in the same way continues to do so.
    pub(super) fn errors(&self, plugin: &Plugin, config: &Config, replaced: impl FnOnce() -> Config) -> Vec<KeyError> {
        // A jar has its own SDK, which may follow the variables.
        if self.0.is_empty() || plugin.placement == Placement::Java {
            return Vec::new();
        }

        let definition = &plugin.info.config_def;
        let accepted = guesses::unnamed_aws_endpoints(definition, &replaced());
        let unnamed = guesses::unnamed_aws_endpoints(definition, config);

        let added = unnamed.into_iter().filter(|endpoint| !accepted.contains(endpoint));
        added.filter_map(|(service, key)| self.error(service, key)).collect()
    }

    fn error(&self, service: AwsService, key: &str) -> Option<KeyError> {
        let (own, host) = match service {
            AwsService::S3 => (OF_S3, "s3"),
            AwsService::Glue => (OF_GLUE, "glue"),
        };
        let variable = [own, OF_ALL].into_iter().find(|name| self.0.contains(name))?;

        // The variable's value may have a password (invariant 12).
        let message = format!(
            "The worker's environment has {variable}, which connectors do not follow, so this one would send its requests to \
             AWS; set {key} to the endpoint that it should use, which for AWS itself is https://{host}.REGION.amazonaws.com"
        );
        Some(KeyError { key: key.to_owned(), message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{
        ConfigDef,
        config::{Importance, Key, Type},
    };

    #[test]
    fn an_iceberg_sink_needs_the_endpoints_of_the_services_that_it_may_reach() {
        let family = Key::new("iceberg.catalog.(.+)", Type::String, Importance::Low, "");
        let definition = ConfigDef { keys: vec![family], ..ConfigDef::default() };

        for (properties, expected) in [
            ("warehouse=lake", &[][..]),
            ("warehouse=gs://lake", &[]),
            ("warehouse=s3a://lake", &[AwsService::S3]),
            ("warehouse=s3://lake s3.endpoint=http://minio", &[]),
            ("uri=http://catalog", &[AwsService::S3]),
            ("uri=http://catalog warehouse=file:/lake", &[]),
            ("uri=http://catalog adls.sas-token=t", &[]),
            ("catalog-impl=a.GlueCatalog", &[AwsService::S3, AwsService::Glue]),
            ("type=glue glue.endpoint=http://glue s3.endpoint=", &[AwsService::S3]),
        ] {
            let pairs = properties.split(' ').filter_map(|pair| pair.split_once('='));
            let config = pairs.map(|(name, value)| (format!("iceberg.catalog.{name}"), value.to_owned())).collect();

            let unnamed = guesses::unnamed_aws_endpoints(&definition, &config);
            let services: Vec<_> = unnamed.into_iter().map(|(service, _)| service).collect();
            assert_eq!(services, expected, "{properties}");
        }
    }

    #[test]
    fn only_the_variable_of_a_service_or_of_all_concerns_it() {
        let rejects = |set: &str, url: &str| {
            let variables = EndpointVariables::read(|name| (name == set).then(|| url.to_owned()));
            [AwsService::S3, AwsService::Glue].map(|service| variables.error(service, "key").is_some())
        };

        assert_eq!(rejects(OF_ALL, "http://minio"), [true, true]);
        assert_eq!(rejects(OF_S3, "http://minio"), [true, false]);
        assert_eq!(rejects(OF_GLUE, "http://glue"), [false, true]);
        assert_eq!(rejects(OF_ALL, ""), [false, false]);
    }
}

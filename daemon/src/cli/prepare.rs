//! `levada prepare`: prints the script that prepares a source's database, without a node or a connection.

use super::{CliError, args::PrepareArgs, output};
use crate::{connector_files, node::MIRROR_DATABASES};
use levada_connect::validate::without_nulls;
use levada_pipelines::Preparation;

pub(super) fn run(arguments: &PrepareArgs) -> Result<(), CliError> {
    let config = without_nulls(&connector_files::load_one(&arguments.file)?.config);
    let request = Preparation {
        role: arguments.role.clone(),
        functions: arguments.functions,
        schemas: arguments.schema.clone(),
        schema_patterns: arguments.schema_pattern.clone(),
        event_trigger: arguments.event_trigger,
    };

    let script = MIRROR_DATABASES.preparation(&config, &request);
    output::print(&script.map_err(|error| CliError::config(error.message))?)
}

//! The flags of `levada mirror`, and the request that they make with the caller's environment and directory.

use super::{manage::MirrorCommand, options::Options};
use crate::cli::{CliError, node_args::Inputs, output::say, pipelines::read_password, remote::Access};
use clap::Args;
use levada_env::process::variable;
use levada_rest::v1::MirrorRequest;
use std::path::{Path, PathBuf};

/// `levada mirror`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = r"Examples:
  levada mirror postgres://app@db/shop --to sqlite:shop.db --wait
  levada mirror postgres://app@db/shop --to 'mysql://copy@my/shop?sslMode=VERIFY_IDENTITY' --tables 'public\.(orders|items)'
  levada mirror postgres://app@db/shop --to iceberg:s3://lake/shop --name lake --print
  levada mirror mysql://app@db/shop --to postgres://copy@pg/shop
  levada mirror postgres://app@db1,db2/shop --to sqlite:shop.db --mask-column-regex 'public\.people\.email' --serve
  levada mirror show shop
  levada mirror edit shop --verify-interval 1d

Without --tables, all tables are mirrored, including future ones. A mirror is a pipeline, which `levada pipelines` pauses and removes.
A password that a URL lacks comes from its file, from LEVADA_SOURCE_PASSWORD or LEVADA_TARGET_PASSWORD, or from PGPASSWORD or MYSQL_PWD.
The exit code is 2 if a check fails. With --wait it is 0 if all tables are equal, 4 if rows differ, and 1 otherwise.")]
pub(in crate::cli) struct MirrorArgs {
    /// Without a subcommand, a mirror is created.
    #[command(subcommand)]
    pub command: Option<MirrorCommand>,
    /// Database to copy: `postgres://USER@HOST:PORT/DATABASE`, `mysql://...` or `mariadb://...`
    #[arg(required = true)]
    pub source: Option<String>,
    /// Takes a misplaced URL, which clap's own error would print with its password.
    #[arg(hide = true)]
    pub surplus: Vec<String>,
    /// `postgres://...`, `mysql://...`, `sqlite:FILE`, or `iceberg:` and a directory, an `s3://`, `gs://` or `abfss://` location, or a catalog's URL
    #[arg(long, value_name = "TARGET", required = true)]
    pub to: Option<String>,
    /// Name of the mirror; its connectors are NAME-source and NAME-sink [default: the source's database]
    #[arg(long)]
    pub name: Option<String>,
    #[command(flatten)]
    pub options: Options,
    /// Begin the names of the target's schemas with this, or those of its tables in MySQL and SQLite
    #[arg(long, value_name = "PREFIX")]
    pub schema_prefix: Option<String>,
    /// Accept target tables that already have rows, and replace these rows with the source's
    #[arg(long)]
    pub adopt: bool,
    /// Show the progress of the first copy, and end with a verification
    #[arg(long)]
    pub wait: bool,
    /// Run a node for the mirror in the foreground, until SIGTERM or SIGINT; the same command continues later
    #[arg(long, conflicts_with = "print")]
    pub serve: bool,
    /// Write the two connector files, and create nothing. `--print` uses the current directory, and `--print=DIR` another
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true, default_missing_value = ".", conflicts_with = "wait")]
    pub print: Option<PathBuf>,
    /// File whose first line is the source's password; `-` is standard input
    #[arg(long, value_name = "FILE")]
    pub source_password_file: Option<PathBuf>,
    /// File whose first line is the target's password, secret key or token; `-` is standard input
    #[arg(long, value_name = "FILE")]
    pub target_password_file: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Node, with --serve")]
    pub node: Inputs,
    #[command(flatten, next_help_heading = None::<&str>)]
    pub access: Access,
}

impl MirrorArgs {
    pub(super) fn request(&self) -> Result<MirrorRequest, CliError> {
        if !self.surplus.is_empty() {
            let form = if self.print.is_some() { " --print=DIR" } else { "" };
            return Err(CliError::config(format!(
                "there is more than one source; write: levada mirror SOURCE --to TARGET{form}"
            )));
        }
        let (source, target) = (self.source.clone().unwrap_or_default(), self.to.clone().unwrap_or_default());
        let lacks_mode = |url: &&String| password_variable(url) == Some("PGPASSWORD") && !url.contains("sslmode=");
        if variable("PGSSLMODE").is_some_and(|mode| !mode.is_empty()) && [&source, &target].iter().any(lacks_mode) {
            say("note: PGSSLMODE is not read, because the node opens the connections; add sslmode to the URL");
        }
        Ok(MirrorRequest {
            source_password: password(self.source_password_file.as_deref(), "LEVADA_SOURCE_PASSWORD", &source)?,
            target_password: password(self.target_password_file.as_deref(), "LEVADA_TARGET_PASSWORD", &target)?,
            source,
            target,
            name: self.name.clone(),
            settings: self.options.settings()?,
            schema_prefix: self.schema_prefix.clone(),
            adopt: self.adopt,
            strict: false,
            directory: std::path::absolute(".").ok().and_then(|path| path.into_os_string().into_string().ok()),
            dry_run: false,
        })
    }
}

/// The password from a file, from the variable `own`, or from the variable that the database's own client reads.
fn password(file: Option<&Path>, own: &str, url: &str) -> Result<Option<String>, CliError> {
    if let Some(file) = file {
        return read_password(file).map(Some);
    }
    Ok([own].into_iter().chain(password_variable(url)).filter_map(variable).find(|password| !password.is_empty()))
}

fn password_variable(url: &str) -> Option<&'static str> {
    match url.trim().trim_start_matches("jdbc:").split_once([':', '+']) {
        Some(("postgres" | "postgresql", _)) => Some("PGPASSWORD"),
        Some(("mysql" | "mysql2" | "mariadb", _)) => Some("MYSQL_PWD"),
        _ => None,
    }
}

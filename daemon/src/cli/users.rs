//! `levada users`: Kafka users are in the broker's metadata, which is changed through a running node's listener, or else
//! in its data directory. REST users are in `rest.users.file`.

use super::{
    CliError,
    args::{NodeAccess, UsersAdd, UsersArgs, UsersCommand, UsersRemove},
    config,
    endpoint::Endpoint,
    local_node,
    output::{self, clean},
    service,
};
use crate::input_file;
use crate::{
    config::{Settings, keys},
    node::offline_broker,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use levada_broker::{Broker, cluster::JoinSecret, security::NODE_USER};
use levada_client::{SaslCredentials, SaslMechanism, TcpOptions, TcpTransport, Transport, call, scram::ScramMechanism};
use levada_connector_support::ownership::{FileEdit, Owner};
use levada_env::{Env, Rng, SystemRng, time::Duration};
use levada_kafka_wire::{
    kinds::TypedRequest,
    messages::{
        AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
        alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion},
    },
};
use levada_rest::auth::{Secret, check_users_file, is_name, line_of, with_line};
use std::{
    fmt::Write as _,
    io::{self, Write},
    num::NonZeroU32,
    path::Path,
    sync::Arc,
};

/// The iteration count that Kafka's tools use.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");
const TIMEOUT: Duration = Duration::from_secs(30);
const LARGEST_FILE: u64 = 1 << 20;

pub(super) fn run(arguments: &UsersArgs) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime =
        runtime.map_err(|cause| CliError::environment(format!("the runtime could not be started: {cause}")))?;

    let node = match &arguments.command {
        UsersCommand::Add(add) => &add.node,
        UsersCommand::Remove(remove) => &remove.node,
        UsersCommand::List(list) => &list.node,
        UsersCommand::Permissions(access) => return runtime.block_on(super::acls::permissions(access)),
    };
    let settings = settings_of(node)?;
    local_node::keeping_owner(&settings, || match &arguments.command {
        UsersCommand::Add(add) => runtime.block_on(self::add(add, &settings)),
        UsersCommand::Remove(remove) => runtime.block_on(self::remove(remove, &settings)),
        _ => runtime.block_on(list(node, &settings)),
    })
}

/// The settings of the node that the user means. An address may be that of any node, so it does not select the service.
fn settings_of(node: &NodeAccess) -> Result<Settings, CliError> {
    if node.server.is_some() || !local_node::client_addresses().is_empty() {
        return config::settings(&node.inputs);
    }
    service::settings_with_files(&node.inputs)
}

/// A new password or token: 24 random characters.
fn random_secret() -> String {
    let mut bytes = [0; 18];
    SystemRng.fill(&mut bytes);
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Reads the password from the first line of a file or of stdin, or generates one. Also returns whether it was
/// generated.
fn password(add: &UsersAdd) -> Result<(String, bool), CliError> {
    let Some(path) = &add.password_file else { return Ok((random_secret(), true)) };
    let text = input_file::read_input(path).map_err(|cause| CliError::unreadable(path, &cause))?;
    let password = text.lines().next().unwrap_or_default().to_owned();
    if password.is_empty() {
        return Err(CliError::config(format!("{} has no password in its first line", path.display())));
    }
    Ok((password, false))
}

async fn add(add: &UsersAdd, settings: &Settings) -> Result<(), CliError> {
    let (password, is_new) = password(add)?;
    let name = &add.name;
    if let Some(role) = add.rest {
        let secret = if add.token { Secret::of_token(&password) } else { Secret::of_password(&password, &SystemRng) };
        change_rest_user(settings, name, Some(&line_of(name, role, &secret)))?;
    } else {
        let mut salt = vec![0; 18];
        SystemRng.fill(&mut salt);
        let upsertion = |mechanism: ScramMechanism| ScramCredentialUpsertion {
            name: name.clone(),
            mechanism: mechanism.code(),
            iterations: u32::from(ITERATIONS) as i32,
            salt: salt.clone().into(),
            salted_password: mechanism.salted_password(&password, &salt, ITERATIONS).into(),
        };
        let upsertions = ScramMechanism::ALL.into_iter().map(upsertion).collect();
        alter(&add.node, settings, AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions }).await?;
    }
    if is_new { say(&format!("{password}\n")) } else { Ok(()) }
}

async fn remove(remove: &UsersRemove, settings: &Settings) -> Result<(), CliError> {
    if remove.rest {
        return change_rest_user(settings, &remove.name, None);
    }
    let Some(access) = Access::open_existing(&remove.node, settings).await? else {
        return Err(CliError::config(format!("there is no user {}: {}", remove.name, no_data_dir(settings))));
    };
    let outcome = access.remove(&remove.name).await;
    access.close().await;
    outcome
}

async fn list(node: &NodeAccess, settings: &Settings) -> Result<(), CliError> {
    let Some(access) = Access::open_existing(node, settings).await? else {
        output::say(&no_data_dir(settings));
        return Ok(());
    };
    let users = access.users().await;
    access.close().await;
    let mut text = String::new();
    for (name, mechanism) in users? {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{}  {}", clean(&name), mechanism.name());
    }
    say(&text)
}

/// Writes to stdout. A closed pipe, as with `| head`, is not an error.
fn say(text: &str) -> Result<(), CliError> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(cause) if cause.kind() != io::ErrorKind::BrokenPipe => Err(CliError::runtime(format!("stdout: {cause}"))),
        _ => Ok(()),
    }
}

fn change_rest_user(settings: &Settings, name: &str, line: Option<&str>) -> Result<(), CliError> {
    let Some(path) = settings.get(keys::worker::REST_USERS_FILE).map(Path::new) else {
        return Err(CliError::config(
            "worker.rest.users.file is not set: set it to the file of REST users, here and for `levada serve`",
        ));
    };
    if line.is_some() && !is_name(name) {
        return Err(CliError::config(
            "a user's name must not be empty, begin with #, contain a colon or control character, or begin or end with a space",
        ));
    }

    let edit = FileEdit::begin(path).map_err(|cause| CliError::unwritable(path, &cause))?;
    let path = edit.path();
    let old = match Env::real().disk.read_file(path, LARGEST_FILE) {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => None,
        Err(cause) => return Err(CliError::unreadable(path, &cause)),
    };

    let (text, was_there) = with_line(old.as_deref().unwrap_or_default(), name, line);
    if line.is_none() && !was_there {
        return Err(CliError::config(format!("{} has no user {name}", path.display())));
    }
    check_users_file(path, &text).map_err(|error| CliError::config(format!("{error}; nothing was changed")))?;

    let new_owner = local_node::owner(settings).or_else(|| Owner::behind_root(&[path.parent()?]));
    edit.commit(text.as_bytes(), new_owner).map_err(|cause| CliError::unwritable(path, &cause))?;
    if old.is_none() {
        let path = path.display();
        output::say(&format!("created {path}; a node uses it once it starts with worker.rest.users.file={path}"));
    }
    Ok(())
}

/// The absolute path of the data directory, since a relative one hides that the working directory is the wrong one.
fn shown_data_dir(settings: &Settings) -> String {
    let path = settings.get(keys::node::DATA_DIR);
    std::path::absolute(path).map_or_else(|_| path.to_owned(), |path| path.display().to_string())
}

fn no_data_dir(settings: &Settings) -> String {
    format!("{} has no node's data; name the data directory with --data-dir", shown_data_dir(settings))
}

/// Fails if a node runs that the user may mean instead of the unused data directory.
async fn check_no_other_node(settings: &Settings) -> Result<(), CliError> {
    let Some(address) = local_node::running_node(settings).await else { return Ok(()) };
    Err(CliError::config(format!(
        "a server is running at {address}, and does not use the data directory {}. To reach that node, give its --config or \
         --data-dir, or its Kafka address with --server. To prepare another node, give --data-dir without --kafka-listen",
        shown_data_dir(settings)
    )))
}

/// Whether the command would have to create the data directory.
fn needs_new_data_dir(node: &NodeAccess, settings: &Settings) -> bool {
    let is_absent = matches!(local_node::log_dir(settings).try_exists(), Ok(false));
    is_absent && node.server.is_none() && settings.get(keys::node::JOIN).is_none()
}

async fn alter(
    node: &NodeAccess,
    settings: &Settings,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), CliError> {
    let access = Access::open(node, settings).await?;
    let outcome = access.alter(request).await;
    access.close().await;
    outcome
}

/// A connection to the broker's metadata.
struct Access {
    transport: Arc<dyn Transport>,
    /// An in-process broker, if no other process uses the data directory.
    broker: Option<Broker>,
}

impl Access {
    /// As [`Self::open`], but returns `None` instead of creating a data directory.
    async fn open_existing(node: &NodeAccess, settings: &Settings) -> Result<Option<Self>, CliError> {
        if needs_new_data_dir(node, settings) {
            check_no_other_node(settings).await?;
            return Ok(None);
        }
        Self::open(node, settings).await.map(Some)
    }

    /// Opens the data directory if no node uses it, and otherwise connects to the node.
    async fn open(node: &NodeAccess, settings: &Settings) -> Result<Self, CliError> {
        let is_new = needs_new_data_dir(node, settings);
        if is_new {
            check_no_other_node(settings).await?;
        }

        if node.server.is_none()
            && let Some(broker) = offline_broker(&Env::real(), settings)
                .await
                .map_err(|error| CliError::environment(error.to_string()))?
        {
            if is_new {
                output::say(&format!("created the data directory {}", shown_data_dir(settings)));
            } else if let Err(error) = check_no_other_node(settings).await {
                broker.shutdown().await;
                return Err(error);
            }
            return Ok(Self { transport: broker.transport("levada-users"), broker: Some(broker) });
        }

        let Endpoint { address, tls } = Endpoint::find(settings, node.server.as_deref(), node.ca_file.as_deref())?;
        let login = match &node.user {
            // Anyone who can read the data directory may change its users.
            None => own_credentials(settings),
            Some(user) => {
                let password = std::env::var("LEVADA_PASSWORD")
                    .map_err(|_| CliError::config("--user needs the password in LEVADA_PASSWORD"))?;
                let mechanism = SaslMechanism::Scram(ScramMechanism::Sha256);
                Some(SaslCredentials { mechanism, user: user.clone(), password })
            }
        };
        let options = TcpOptions { client_id: "levada-users".to_owned(), login, tls, ..TcpOptions::default() };
        let transport = TcpTransport::new(&tokio::runtime::Handle::current(), address, options);
        Ok(Self { transport: Arc::new(transport), broker: None })
    }

    async fn ask<R: TypedRequest>(&self, request: R) -> Result<R::Response, CliError> {
        let response = call(&*self.transport, request, TIMEOUT).await;
        response.map_err(|error| {
            CliError::runtime(format!("{error}. Connect to a running node with --server, --user and --ca-file"))
        })
    }

    async fn alter(&self, request: AlterUserScramCredentialsRequest) -> Result<(), CliError> {
        let response = self.ask(request).await?;
        match response.results.into_iter().find(|result| result.error_code != 0) {
            Some(rejected) => {
                let reason = rejected.error_message.unwrap_or_else(|| format!("error {}", rejected.error_code));
                Err(CliError::config(format!("user {}: {reason}", rejected.user)))
            }
            None => Ok(()),
        }
    }

    async fn remove(&self, user: &str) -> Result<(), CliError> {
        let theirs = self.users().await?.into_iter().filter(|(name, _)| name == user);
        let deletions: Vec<_> =
            theirs.map(|(name, mechanism)| ScramCredentialDeletion { name, mechanism: mechanism.code() }).collect();
        if deletions.is_empty() {
            return Err(CliError::config(format!("there is no user {user}")));
        }
        self.alter(AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await
    }

    async fn users(&self) -> Result<Vec<(String, ScramMechanism)>, CliError> {
        let response = self.ask(DescribeUserScramCredentialsRequest { users: None }).await?;
        if response.error_code != 0 {
            return Err(CliError::runtime(
                response.error_message.unwrap_or_else(|| format!("error {}", response.error_code)),
            ));
        }
        let mut users = Vec::new();
        for user in response.results {
            let mechanisms = user.credential_infos.iter().filter_map(|info| ScramMechanism::from_code(info.mechanism));
            users.extend(mechanisms.map(|mechanism| (user.user.clone(), mechanism)));
        }
        Ok(users)
    }

    async fn close(self) {
        if let Some(broker) = self.broker {
            broker.shutdown().await;
        }
    }
}

/// The credentials of the node whose data directory this is.
fn own_credentials(settings: &Settings) -> Option<SaslCredentials> {
    let secret = JoinSecret::read(&Env::real(), &local_node::log_dir(settings)).ok()??;
    Some(SaslCredentials::scram_sha_256(NODE_USER, secret))
}

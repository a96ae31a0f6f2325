//! SASL authentication. The server's `session` transports the tokens; this module only evaluates them.

mod credentials;
mod jwks;
mod oauth;
mod plain;
mod scram;
mod token;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_client::scram::{ScramCredential, ScramMechanism, same};
use levada_env::{Env, Rng};

pub use credentials::Credentials;
use jwks::Jwks;
use oauth::OauthExchange;
use scram::{ScramExchange, USUAL_ITERATIONS};

use super::principal::{NODE_USER, Principal, is_reserved};
use levada_broker_config::security::{ListenerSecurity, SecurityConfig};
use levada_broker_quorum::MetadataQuorum;

/// Authenticates the clients of all listeners.
pub struct SaslAuthenticator {
    listeners: BTreeMap<Arc<str>, Arc<Listener>>,
    nodes: Arc<dyn Credentials>,
    quorum: Arc<dyn MetadataQuorum>,
    rng: Arc<dyn Rng>,
    /// Derives the salts for unknown users, so that a name always gets the same salt.
    salt_key: [u8; 32],
}

/// The authentication settings of one listener.
struct Listener {
    security: ListenerSecurity,
    jwks: Option<Jwks>,
}

/// A SASL exchange in progress.
pub struct Exchange {
    mechanism: String,
    listener: Arc<Listener>,
    state: State,
}

enum State {
    Plain,
    /// `users` is false if only nodes may use this mechanism.
    Scram {
        mechanism: ScramMechanism,
        exchange: ScramExchange,
        users: bool,
    },
    Oauth(OauthExchange),
}

/// Why an exchange cannot begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CannotBegin {
    /// This listener does not use SASL.
    SaslDisabled,
    /// The mechanism is not enabled. Holds the enabled ones.
    NotEnabled(Vec<String>),
}

/// The result of evaluating a token.
pub enum SaslStep {
    /// Send this challenge to the client, and expect another token.
    Continue(Vec<u8>),
    /// Authentication succeeded.
    Done(Accepted),
    /// Authentication failed.
    Denied(Denied),
}

/// A successful authentication.
pub struct Accepted {
    /// The authenticated principal.
    pub principal: Principal,
    /// The final message for the client.
    pub response: Vec<u8>,
    /// How long the session is valid, or `None` if it does not expire.
    pub lifetime: Option<Duration>,
}

/// A failed authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied {
    /// The user name that the client claimed, if the exchange got that far.
    pub user: Option<String>,
    /// For this broker's log; never a secret.
    pub reason: String,
    /// For the client.
    pub message: String,
}

impl SaslAuthenticator {
    /// Creates the authenticator. `nodes` provides the credentials of the cluster's nodes.
    pub fn new(
        env: &Env,
        config: &SecurityConfig,
        quorum: Arc<dyn MetadataQuorum>,
        nodes: Arc<dyn Credentials>,
    ) -> Self {
        let mut salt_key = [0; 32];
        env.rng.fill(&mut salt_key);
        let listener = |(name, security): (&Arc<str>, &ListenerSecurity)| {
            let jwks = security.oauth.clone().map(|oauth| Jwks::new(env.clone(), oauth, config.jwks_client.clone()));
            (name.clone(), Arc::new(Listener { security: security.clone(), jwks }))
        };
        let listeners = config.listeners.iter().map(listener).collect();
        Self { listeners, nodes, quorum, rng: env.rng.clone(), salt_key }
    }

    /// Whether clients of a listener must authenticate.
    pub fn is_required(&self, listener: &str) -> bool {
        self.listeners.get(listener).is_some_and(|listener| listener.security.protocol.has_sasl())
    }

    /// Begins an exchange. Other nodes may authenticate on every listener.
    pub fn begin(&self, listener: &str, mechanism: &str) -> Result<Exchange, CannotBegin> {
        let listener = self.listeners.get(listener).cloned().ok_or(CannotBegin::SaslDisabled)?;
        let enabled = &listener.security.mechanisms;
        let is_enabled = enabled.iter().any(|known| known == mechanism);
        let for_nodes = || mechanism == ScramMechanism::Sha256.name() && self.nodes.scram(NODE_USER).is_some();
        if !is_enabled && !for_nodes() {
            let none = !listener.security.protocol.has_sasl();
            return Err(if none { CannotBegin::SaslDisabled } else { CannotBegin::NotEnabled(enabled.clone()) });
        }
        let state = match ScramMechanism::from_name(mechanism) {
            Some(mechanism) => State::Scram { mechanism, exchange: ScramExchange::default(), users: is_enabled },
            None if mechanism == "PLAIN" => State::Plain,
            None => State::Oauth(OauthExchange::default()),
        };
        Ok(Exchange { mechanism: mechanism.to_owned(), listener, state })
    }

    /// Evaluates the client's next token.
    pub async fn step(&self, exchange: &mut Exchange, token: &[u8]) -> SaslStep {
        let Exchange { mechanism, listener, state } = exchange;
        let step = match state {
            State::Plain => self.plain(&listener.security, token),
            State::Scram { mechanism, exchange, users } => self.scram(*mechanism, exchange, *users, token),
            State::Oauth(exchange) => match &listener.jwks {
                // Boxed, because the future is large and few connections need it.
                Some(jwks) => Box::pin(exchange.step(jwks, token)).await,
                None => SaslStep::Denied(Denied {
                    user: None,
                    reason: "there are no keys to verify tokens with".to_owned(),
                    message: "OAUTHBEARER is not configured".to_owned(),
                }),
            },
        };
        match step {
            SaslStep::Done(accepted)
                if is_reserved(&accepted.principal.name) && !self.is_proven_node(mechanism, &accepted) =>
            {
                SaslStep::Denied(Denied {
                    user: Some(accepted.principal.name.to_string()),
                    reason: "this user name is reserved for Levada".to_owned(),
                    message: "Authentication failed".to_owned(),
                })
            }
            SaslStep::Done(accepted) => {
                let max =
                    listener.security.max_reauth.get(mechanism).copied().filter(|_| !accepted.principal.is_node());
                let lifetime = [accepted.lifetime, max].into_iter().flatten().min();
                SaslStep::Done(Accepted { lifetime, ..accepted })
            }
            other => other,
        }
    }

    /// Whether a reserved name was authenticated by the mechanism that nodes use.
    fn is_proven_node(&self, mechanism: &str, accepted: &Accepted) -> bool {
        *accepted.principal.name == *NODE_USER
            && mechanism == ScramMechanism::Sha256.name()
            && self.nodes.scram(NODE_USER).is_some()
    }

    fn scram(&self, mechanism: ScramMechanism, exchange: &mut ScramExchange, users: bool, token: &[u8]) -> SaslStep {
        let find = |user: &str| -> Vec<ScramCredential> {
            if user == NODE_USER {
                let accepted = self.nodes.scram(user).into_iter().chain(self.nodes.secondary());
                accepted.filter(|credential| credential.mechanism == mechanism).collect()
            } else {
                self.quorum.image().scram_credential(user, mechanism).filter(|_| users).into_iter().cloned().collect()
            }
        };
        let mut nonce = [0; 18];
        self.rng.fill(&mut nonce);
        match exchange.step(mechanism, token, &nonce, &self.salt_key, find) {
            Ok(scram::Progress::Challenge(response)) => SaslStep::Continue(response),
            Ok(scram::Progress::Proven { user, response }) => {
                SaslStep::Done(Accepted { principal: Principal::user(&user), response, lifetime: None })
            }
            Err(scram::Failure { user, reason }) => SaslStep::Denied(Denied {
                user,
                reason: reason.to_owned(),
                message: format!(
                    "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
                    mechanism.name()
                ),
            }),
        }
    }

    /// Checks a user name and password against the configuration, or against the user's SCRAM credential.
    fn plain(&self, security: &ListenerSecurity, token: &[u8]) -> SaslStep {
        let message = "Authentication failed: Invalid username or password".to_owned();
        let (user, password) = match plain::parse(token) {
            Ok(given) => given,
            Err(reason) => return SaslStep::Denied(Denied { user: None, reason: reason.to_owned(), message }),
        };
        let is_right = match security.plain_users.get(user) {
            Some(known) => same(known.as_bytes(), password.as_bytes()),
            None => self.has_password(user, password),
        };
        if is_right {
            SaslStep::Done(Accepted { principal: Principal::user(user), response: Vec::new(), lifetime: None })
        } else {
            let reason = "there is no such user, or the password is another one".to_owned();
            SaslStep::Denied(Denied { user: Some(user.to_owned()), reason, message })
        }
    }

    fn has_password(&self, user: &str, password: &str) -> bool {
        let image = self.quorum.image();
        let known = ScramMechanism::ALL.into_iter().find_map(|mechanism| image.scram_credential(user, mechanism));
        match known {
            Some(credential) => credential.is_of(password),
            None => {
                // Takes as long as for an existing user, so that timing does not reveal which users exist.
                ScramCredential::of_password(ScramMechanism::Sha256, password, &self.salt_key, USUAL_ITERATIONS);
                false
            }
        }
    }
}

//! Logins by SASL: what a token is worth. The server's `session` carries the tokens; nothing here knows a connection.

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

/// Checks the logins of all listeners.
pub struct Logins {
    listeners: BTreeMap<Arc<str>, Arc<Listener>>,
    nodes: Arc<dyn Credentials>,
    quorum: Arc<dyn MetadataQuorum>,
    rng: Arc<dyn Rng>,
    /// Makes the salts that unknown users are told: the same name always gets the same one.
    salt_key: [u8; 32],
}

/// What the logins of one listener need.
struct Listener {
    security: ListenerSecurity,
    jwks: Option<Jwks>,
}

/// A login that has begun.
pub struct Exchange {
    mechanism: String,
    listener: Arc<Listener>,
    state: State,
}

enum State {
    Plain,
    /// `users` is false where only nodes may log in this way.
    Scram {
        mechanism: ScramMechanism,
        exchange: ScramExchange,
        users: bool,
    },
    Oauth(OauthExchange),
}

/// Why a login cannot begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CannotBegin {
    /// This listener takes no logins.
    NoLogins,
    /// The mechanism is not enabled; these are.
    NotEnabled(Vec<String>),
}

/// What came of a token.
pub enum Step {
    /// Another token is needed; this is for the client.
    Continue(Vec<u8>),
    /// The client is who it says.
    Done(Accepted),
    /// It is not, or cannot show it.
    Denied(Denied),
}

/// A login that succeeded.
pub struct Accepted {
    /// Who it is.
    pub principal: Principal,
    /// Last bytes for the client.
    pub answer: Vec<u8>,
    /// How long the login counts; `None` for ever.
    pub lifetime: Option<Duration>,
}

/// A login that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied {
    /// Who the client said it is, as far as it came to that.
    pub user: Option<String>,
    /// For this broker's log; never a secret.
    pub reason: String,
    /// For the client.
    pub message: String,
}

impl Logins {
    /// Of a broker whose cluster's nodes have these credentials.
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

    /// Whether clients of a listener must log in.
    pub fn are_required(&self, listener: &str) -> bool {
        self.listeners.get(listener).is_some_and(|listener| listener.security.protocol.has_sasl())
    }

    /// Begin a login. Other nodes may log in on every listener.
    pub fn begin(&self, listener: &str, mechanism: &str) -> Result<Exchange, CannotBegin> {
        let listener = self.listeners.get(listener).cloned().ok_or(CannotBegin::NoLogins)?;
        let enabled = &listener.security.mechanisms;
        let is_enabled = enabled.iter().any(|known| known == mechanism);
        let for_nodes = || mechanism == ScramMechanism::Sha256.name() && self.nodes.scram(NODE_USER).is_some();
        if !is_enabled && !for_nodes() {
            let none = !listener.security.protocol.has_sasl();
            return Err(if none { CannotBegin::NoLogins } else { CannotBegin::NotEnabled(enabled.clone()) });
        }
        let state = match ScramMechanism::from_name(mechanism) {
            Some(mechanism) => State::Scram { mechanism, exchange: ScramExchange::default(), users: is_enabled },
            None if mechanism == "PLAIN" => State::Plain,
            None => State::Oauth(OauthExchange::default()),
        };
        Ok(Exchange { mechanism: mechanism.to_owned(), listener, state })
    }

    /// Look at the next token.
    pub async fn step(&self, exchange: &mut Exchange, token: &[u8]) -> Step {
        let Exchange { mechanism, listener, state } = exchange;
        let step = match state {
            State::Plain => self.plain(&listener.security, token),
            State::Scram { mechanism, exchange, users } => self.scram(*mechanism, exchange, *users, token),
            State::Oauth(exchange) => match &listener.jwks {
                // On the heap: few connections need so much.
                Some(jwks) => Box::pin(exchange.step(jwks, token)).await,
                None => Step::Denied(Denied {
                    user: None,
                    reason: "there are no keys to verify tokens with".to_owned(),
                    message: "OAUTHBEARER is not configured".to_owned(),
                }),
            },
        };
        match step {
            Step::Done(accepted)
                if is_reserved(&accepted.principal.name) && !self.is_proven_node(mechanism, &accepted) =>
            {
                Step::Denied(Denied {
                    user: Some(accepted.principal.name.to_string()),
                    reason: "this user name is reserved for Levada".to_owned(),
                    message: "Authentication failed".to_owned(),
                })
            }
            Step::Done(accepted) => {
                let max =
                    listener.security.max_reauth.get(mechanism).copied().filter(|_| !accepted.principal.is_node());
                let lifetime = [accepted.lifetime, max].into_iter().flatten().min();
                Step::Done(Accepted { lifetime, ..accepted })
            }
            other => other,
        }
    }

    /// Whether a reserved name was shown by the one way that nodes have.
    fn is_proven_node(&self, mechanism: &str, accepted: &Accepted) -> bool {
        *accepted.principal.name == *NODE_USER
            && mechanism == ScramMechanism::Sha256.name()
            && self.nodes.scram(NODE_USER).is_some()
    }

    fn scram(&self, mechanism: ScramMechanism, exchange: &mut ScramExchange, users: bool, token: &[u8]) -> Step {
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
            Ok(scram::Progress::Answer(answer)) => Step::Continue(answer),
            Ok(scram::Progress::Proven { user, answer }) => {
                Step::Done(Accepted { principal: Principal::user(&user), answer, lifetime: None })
            }
            Err(scram::Failure { user, reason }) => Step::Denied(Denied {
                user,
                reason: reason.to_owned(),
                message: format!(
                    "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
                    mechanism.name()
                ),
            }),
        }
    }

    /// A name and its password: of the configuration, or of a user with a SCRAM credential.
    fn plain(&self, security: &ListenerSecurity, token: &[u8]) -> Step {
        let message = "Authentication failed: Invalid username or password".to_owned();
        let (user, password) = match plain::parse(token) {
            Ok(given) => given,
            Err(reason) => return Step::Denied(Denied { user: None, reason: reason.to_owned(), message }),
        };
        let is_right = match security.plain_users.get(user) {
            Some(known) => same(known.as_bytes(), password.as_bytes()),
            None => self.has_password(user, password),
        };
        if is_right {
            Step::Done(Accepted { principal: Principal::user(user), answer: Vec::new(), lifetime: None })
        } else {
            let reason = "there is no such user, or the password is another one".to_owned();
            Step::Denied(Denied { user: Some(user.to_owned()), reason, message })
        }
    }

    fn has_password(&self, user: &str, password: &str) -> bool {
        let image = self.quorum.image();
        let known = ScramMechanism::ALL.into_iter().find_map(|mechanism| image.scram_credential(user, mechanism));
        match known {
            Some(credential) => credential.is_of(password),
            None => {
                // Takes as long as for a user who exists.
                ScramCredential::of_password(ScramMechanism::Sha256, password, &self.salt_key, USUAL_ITERATIONS);
                false
            }
        }
    }
}

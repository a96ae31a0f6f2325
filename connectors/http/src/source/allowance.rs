//! Which deletions the user allows. Pure.

use std::{fmt, str::FromStr};

/// What the user allows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowance {
    /// `sync.deletes.max`.
    pub max: Option<u64>,
    /// `sync.deletes.oldest`.
    pub covers_oldest: bool,
    pub confirmed: Option<Confirmation>,
}

/// The user's consent to one hold. It names the hold, so it can stay in the configuration without allowing the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Confirmation {
    /// When the hold began, in milliseconds since 1970.
    pub hold: i64,
    pub deletes: u64,
}

impl FromStr for Confirmation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse =
            |(deletes, hold): (&str, &str)| Some(Self { hold: hold.parse().ok()?, deletes: deletes.parse().ok()? });
        text.trim().split_once('@').and_then(parse).ok_or("copy the value from the report deletions_held")
    }
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.deletes, self.hold)
    }
}

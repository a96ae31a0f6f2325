//! A point in time for the timestamp columns of results.

use serde::{Deserialize, Serialize};

/// Its name in `serde`, by which a derived schema recognizes it.
pub(super) const NAME: &str = "levada.Timestamp";

/// Milliseconds since 1970 in UTC, like the time of a record or the start of a window.
///
/// In [`crate::Json`] it is a number, and [`crate::Produced::cdc`] writes it as a timestamp column. A CDC source
/// writes most timestamps in microseconds or as strings, so read those as `i64` or `String`, and convert them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "levada.Timestamp")]
pub struct Timestamp(pub i64);

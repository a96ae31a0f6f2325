//! The declaration of a crate's kinds of diagnostics: what ends each, and its paragraph in the manual.

use super::kind::DiagnosticKind;
use serde::{Deserialize, Serialize};

/// What ends a report. The worker keeps a [stored](Self::is_stored) report over restarts, and users can dismiss it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ends {
    /// Its reporter withdraws it, and finds it again after a restart. A single report of such a kind is stored
    /// nevertheless if it is [observed](super::Diagnostic::observed).
    WithCondition,
    /// A verification finds its table equal, or a user dismisses it.
    AtVerification,
    /// Like `AtVerification`, or a change log has written all rows of its topic again.
    AtRefill,
    /// A user dismisses it.
    AtDismissal,
    /// Mere information. The worker records a task's report among the connector's events, and the health omits it.
    AsEvent,
}

impl Ends {
    /// Whether the worker stores the report and decides when it ends (invariant 17).
    pub fn is_stored(self) -> bool {
        matches!(self, Self::AtVerification | Self::AtRefill | Self::AtDismissal)
    }
}

/// What happens in place of writing data that is known to be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Instead {
    /// The data is repaired without a user's help.
    Repaired,
    /// The table stops, and the others continue.
    TableStops,
    /// The file waits until the user sets the key that the report names, and the others are read.
    FileWaits,
    /// The configuration is rejected.
    Rejected,
    /// The data is written, but only if the user has set this key.
    AcceptedWith(&'static str),
    /// The target keeps the rows that it has, until a user runs the command in the report. After [`Self::Repaired`], that
    /// holds where an automatic repair would be unsafe or has failed.
    AwaitsCommand,
    /// The data is written, because nothing shows whether it is wrong. The text continues "Levada cannot know".
    CannotKnow(&'static str),
}

/// All rules of one kind of diagnostic.
#[derive(Debug)]
#[non_exhaustive]
pub struct KindSpec {
    /// Its name and its impact.
    pub kind: DiagnosticKind,
    /// What ends it.
    pub ends: Ends,
    /// Whether `levada why` lists a connector because of it, although it has no impact and leaves the connector healthy.
    pub is_notable: bool,
    /// What happens in place of a wrong result. A kind with the impact *wrong data* has at least one entry.
    pub instead: &'static [Instead],
    /// A paragraph in Markdown: the situation, its consequence and the remedy. Links are relative to `docs/reference`.
    pub doc: &'static str,
}

impl KindSpec {
    #[doc(hidden)]
    pub const fn new(
        kind: DiagnosticKind,
        ends: Ends,
        is_notable: bool,
        instead: &'static [Instead],
        doc: &'static str,
    ) -> Self {
        Self { kind, ends, is_notable, instead, doc }
    }
}

/// The kinds that one crate declares with [`declare_kinds!`](crate::declare_kinds).
#[derive(Debug)]
#[non_exhaustive]
pub struct KindTable {
    /// The heading of its section in the manual, which also identifies the table.
    pub title: &'static str,
    /// Its own kinds.
    pub specs: &'static [KindSpec],
    /// The tables of the shared crates through which this crate reports too.
    pub includes: &'static [&'static KindTable],
}

impl KindTable {
    #[doc(hidden)]
    pub const fn new(title: &'static str, specs: &'static [KindSpec], includes: &'static [&'static KindTable]) -> Self {
        Self { title, specs, includes }
    }
}

/// Declares a constant for each kind of diagnostic that a crate reports, and a [`KindTable`] named `TABLE` with their rules.
///
/// An entry has the name, the [`Impact`](crate::Impact), what [`Ends`] it, and optionally the word `notable`. After
/// `=>`, it can say what happens [`Instead`] of a wrong result. Its doc comment is its paragraph in the manual.
///
/// A plugin needs no table: it can use [`DiagnosticKind::new`]. A library that has one
/// returns it from the [extension call `kinds`](crate::extension::calls::Kinds).
///
/// ```
/// levada_connector_api::declare_kinds! {
///     title = "Scanners";
///     includes = [];
///
///     /// A page was pulled in twice. Remove the second one, or set `pages.repeated=keep`.
///     pub DOUBLE_FEED = "double_feed", WrongData, WithCondition => FileWaits | AcceptedWith("pages.repeated");
/// }
/// assert_eq!(TABLE.specs[0].kind, DOUBLE_FEED);
/// ```
#[macro_export]
macro_rules! declare_kinds {
    (@is_notable) => { false };
    (@is_notable notable) => { true };

    // Gives rules to the kinds that are associated constants of `DiagnosticKind`.
    (
        title = $title:literal;
        $(
            $(#[doc = $doc:literal])+
            DiagnosticKind::$constant:ident, $ends:ident $(=> $($instead:ident $(($key:literal))?)|+)?;
        )+
    ) => {
        $crate::declare_kinds!(@table $title, [], [$(
            $crate::KindSpec::new(
                $crate::DiagnosticKind::$constant,
                $crate::Ends::$ends,
                false,
                &[$($($crate::Instead::$instead $(($key))?),+)?],
                concat!($($doc),+),
            )
        ),+]);
    };

    (
        title = $title:literal;
        includes = [$($include:path),* $(,)?];
        $(
            $(#[doc = $doc:literal])+
            $visibility:vis $constant:ident = $name:literal, $impact:ident, $ends:ident $(, $notable:ident)?
                $(=> $($instead:ident $(($key:literal))?)|+)?;
        )+
    ) => {
        $(
            $(#[doc = $doc])+
            $visibility const $constant: $crate::DiagnosticKind =
                $crate::DiagnosticKind::new($name, $crate::Impact::$impact);
        )+

        $crate::declare_kinds!(@table $title, [$($include),*], [$(
            $crate::KindSpec::new(
                $constant,
                $crate::Ends::$ends,
                $crate::declare_kinds!(@is_notable $($notable)?),
                &[$($($crate::Instead::$instead $(($key))?),+)?],
                concat!($($doc),+),
            )
        ),+]);
    };

    (@table $title:literal, [$($include:path),*], [$($spec:expr),+]) => {
        static SPECS: &[$crate::KindSpec] = &[$($spec),+];
        static INCLUDES: &[&$crate::KindTable] = &[$(&$include),*];

        /// The rules of these kinds.
        pub static TABLE: $crate::KindTable = $crate::KindTable::new($title, SPECS, INCLUDES);
    };
}

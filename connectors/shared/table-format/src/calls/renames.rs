//! What the worker asks a sink connector about renamed columns.

use levada_connector_api::declare_extensions;

declare_extensions! {
    /// Asks a sink connector whether, with `preset=changes`, its tasks bind columns by the numbers in a source's
    /// announcements. The worker then sends it no rows after a rename.
    pub FollowsRenames = "follows_renames" {} -> bool;
}

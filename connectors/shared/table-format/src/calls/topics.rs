//! What a change log's source asks the worker about the topic of a renamed table.

use levada_connector_api::declare_extensions;

declare_extensions! {
    /// Asks the worker whether a table may stay in `topic`, although its new name would have the topic `named`. That holds if
    /// every transform, sink and ACL treats both alike, and no older worker is in the group. Both topics are before transforms.
    pub MayKeepTopic = "may_keep_topic" { topic: String, named: String } -> bool;
}

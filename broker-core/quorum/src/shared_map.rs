//! The map type of values that are copied for each metadata change.

/// An ordered map whose clones share their unchanged parts. A clone takes constant time, and a change to it logarithmic
/// time.
pub type SharedMap<K, V> = immutable_chunkmap::map::Map<K, V, 32>;

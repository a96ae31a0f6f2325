//! The strings or byte arrays of a column, in one buffer.

use super::is_sample_distinct;
use levada_connector_api::Bytes;
use parquet::data_type::ByteArray;

/// Values are copied in: a slice of its record would keep the whole fetched batch in memory until the row group ends.
#[derive(Debug, Default)]
pub struct ByteValues {
    data: Vec<u8>,
    ends: Vec<usize>,
}

impl ByteValues {
    /// `ends` has the end of each value in `data`, in ascending order.
    pub(super) fn from_parts(data: Vec<u8>, ends: Vec<usize>) -> Self {
        Self { data, ends }
    }

    /// All values, without separators.
    pub(super) fn data(&self) -> &[u8] {
        &self.data
    }

    /// Adds a value, and returns what it counts for in the size of a row group.
    #[inline]
    pub fn push(&mut self, value: &[u8]) -> usize {
        self.data.extend_from_slice(value);
        self.ends.push(self.data.len());
        value.len() + size_of::<ByteArray>()
    }

    /// Removes the last value.
    pub fn pop(&mut self) {
        self.ends.pop();
        self.data.truncate(self.ends.last().copied().unwrap_or(0));
    }

    /// The values, in order.
    pub fn values(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |end| &self.data[std::mem::replace(&mut start, *end)..*end])
    }

    /// See [`is_sample_distinct`].
    pub fn is_distinct(&self) -> bool {
        is_sample_distinct(self.values(), self.ends.len())
    }

    /// Adds the values of another column.
    pub(super) fn append(&mut self, other: &Self) {
        let start = self.data.len();
        self.data.extend_from_slice(&other.data);
        self.ends.extend(other.ends.iter().map(|end| start + end));
    }

    /// An empty column with the capacity for these values and some more.
    pub(super) fn successor(&self) -> Self {
        let data = Vec::with_capacity(self.data.len() + self.data.len() / 8);
        Self { data, ends: Vec::with_capacity(self.ends.len()) }
    }

    /// The number of values.
    pub(super) fn count(&self) -> usize {
        self.ends.len()
    }

    /// The bytes that it has allocated.
    pub(super) fn memory(&self) -> usize {
        self.data.capacity() + self.ends.capacity() * size_of::<usize>()
    }

    /// Bytes of all values.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// Removes the values, and returns them as the library takes them.
    pub fn take<T: From<ByteArray>>(&mut self) -> Vec<T> {
        self.drain().collect()
    }

    /// Like [`Self::take`], one value at a time.
    pub(super) fn drain<T: From<ByteArray>>(&mut self) -> impl Iterator<Item = T> + use<T> {
        let Self { data, ends } = std::mem::take(self);
        let data = Bytes::from(data);
        let mut start = 0;
        ends.into_iter().map(move |end| ByteArray::from(data.slice(std::mem::replace(&mut start, end)..end)).into())
    }

    /// Reserves capacity for `bytes` more bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.data.reserve(bytes);
    }
}

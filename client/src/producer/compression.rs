//! The job that compresses a batch.

use levada_kafka_wire::records::{ClosedBatch, Compression, RecordBatchBuilder, RecordError};
use levada_pool::Job;

/// How a batch is compressed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Codec {
    Transparent,
    /// The producer's codec, and its level.
    Configured(Compression, Option<i32>),
}

/// The result of the job.
pub(super) struct Compressed {
    pub(super) batch: Result<ClosedBatch, RecordError>,
    /// The buffer that the batch no longer needs. It has no capacity if nothing was compressed.
    pub(super) spare: Vec<u8>,
}

/// Starts the job. One that `is_awaited` at once would gain nothing from another thread.
pub(super) fn start(builder: RecordBatchBuilder, codec: Codec, is_awaited: bool) -> Job<Compressed> {
    let bytes = builder.size();
    let compress = move || {
        let mut spare = Vec::new();
        let batch = match codec {
            Codec::Transparent => builder.close_transparent(&mut spare),
            Codec::Configured(compression, level) => builder.close_with(compression, level, &mut spare),
        };
        Compressed { batch, spare }
    };

    if is_awaited || matches!(codec, Codec::Configured(Compression::None, _)) {
        Job::inline(compress)
    } else {
        levada_pool::spawn(bytes, compress)
    }
}

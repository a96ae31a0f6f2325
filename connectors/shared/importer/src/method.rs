//! Whether the format of files is configured or detected.

use crate::{
    detect::Detection,
    question::{OnCopy, OnDoubt},
    reader::FileFormat,
};
use std::sync::Arc;

/// How files are read.
#[derive(Clone, Debug)]
pub enum Method {
    /// All have this format.
    Configured(Arc<FileFormat>),
    /// The format and the types are detected in each file, and each record names its file.
    Detected(Arc<Detection>),
}

impl Method {
    /// Whether a file that repeats another one is not sent. One task must then read all files, because two could each
    /// send the same content at once.
    pub fn withholds_copies(&self, on_doubt: OnDoubt) -> bool {
        let Self::Detected(detection) = self else { return false };

        match detection.on_copy {
            OnCopy::Wait => on_doubt == OnDoubt::Wait,
            OnCopy::Skip => true,
            OnCopy::Add => false,
        }
    }
}

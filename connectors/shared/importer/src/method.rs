//! Whether the format of files is configured or detected.

use crate::{detect::Detection, reader::FileFormat};
use std::sync::Arc;

/// How files are read.
#[derive(Clone, Debug)]
pub enum Method {
    /// All have this format.
    Configured(Arc<FileFormat>),
    /// The format and the types are detected in each file, and each record names its file.
    Detected(Arc<Detection>),
}

//! Loads a shared library and finds its entries.

use super::{Library, LibraryError, TransformLibrary};
use crate::abi::{
    layout::{ENTRY_SYMBOL, TRANSFORMS_SYMBOL},
    stage::StageClass,
};
use libloading::os::unix::{Library as Handle, RTLD_LOCAL, RTLD_NOW};
use std::path::Path;

/// Loads a library for the life of the process, and validates it. This runs the library's constructors, so load it
/// first in a process that may crash. A library that has only transforms has no connectors here.
///
/// # Safety
/// The library's constructors are sound. If it has the symbol `levada_plugin_entry` or `levada_transforms_entry` with
/// the magic number, that symbol is a valid entry.
pub unsafe fn load(path: &Path) -> Result<Library, LibraryError> {
    // SAFETY: by contract.
    unsafe {
        if let Some(entry) = symbol(path, ENTRY_SYMBOL)? {
            return Library::from_entry(entry);
        }
        let entry = symbol(path, TRANSFORMS_SYMBOL)?.ok_or(LibraryError::NoEntry)?;
        let TransformLibrary { name, version, abi, .. } = TransformLibrary::from_entry(entry)?;
        Ok(Library { name, version, abi, connectors: Vec::new() })
    }
}

/// Loads a library as [`load`] does, and returns its transform classes, if it has any.
///
/// # Safety
/// As for [`load`].
pub unsafe fn load_transforms(path: &Path) -> Result<Vec<StageClass>, LibraryError> {
    // SAFETY: by contract.
    unsafe {
        let Some(entry) = symbol(path, TRANSFORMS_SYMBOL)? else { return Ok(Vec::new()) };
        Ok(TransformLibrary::from_entry(entry)?.classes)
    }
}

/// The address of a data symbol. The system loads a library once, however often it is opened.
///
/// # Safety
/// The library's constructors are sound.
unsafe fn symbol<T>(path: &Path, name: &str) -> Result<Option<*const T>, LibraryError> {
    // A bare name would be looked for in the system's directories.
    let path = std::path::absolute(path).map_err(|error| LibraryError::Load(error.to_string()))?;
    // Resolves all symbols now, so that a missing one fails here and not in a task, and keeps them local. SAFETY: by
    // contract.
    let library = unsafe { Handle::open(Some(&path), RTLD_NOW | RTLD_LOCAL) };
    let library = library.map_err(|error| LibraryError::Load(error_text(&error)))?;
    // SAFETY: the symbol is data; only its address is taken here.
    let entry = unsafe { library.get::<*const T>(name).map(|symbol| *symbol) };
    // Tasks, buffers and thread-locals may point into it until the process ends.
    std::mem::forget(library);
    Ok(entry.ok().filter(|entry| !entry.is_null()))
}

/// The dynamic loader's message, which names the cause.
fn error_text(error: &libloading::Error) -> String {
    let cause = std::error::Error::source(error).map(ToString::to_string);
    cause.unwrap_or_else(|| error.to_string())
}

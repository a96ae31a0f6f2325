//! Gets the entries out of a file.

use super::{Library, LibraryError, TransformLibrary};
use crate::abi::{
    layout::{ENTRY_SYMBOL, TRANSFORMS_SYMBOL},
    stage::StageClass,
};
use libloading::os::unix::{Library as Handle, RTLD_LOCAL, RTLD_NOW};
use std::path::Path;

/// Loads a library for the life of the process and checks it. Runs the library's constructors: do it for
/// the first time in a process that may die of it. A library that has only transforms has no connectors here.
///
/// # Safety
/// The library's constructors are sound, and if it has the symbol `levada_plugin_entry` or `levada_transforms_entry` with an
/// entry's mark, then that is one.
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
    // All symbols now, so that one that is missing shows here and not in a task; none of them for others.
    // SAFETY: by contract.
    let library = unsafe { Handle::open(Some(&path), RTLD_NOW | RTLD_LOCAL) };
    let library = library.map_err(|error| LibraryError::Load(error_text(&error)))?;
    // SAFETY: the symbol is data; only its address is taken here.
    let entry = unsafe { library.get::<*const T>(name).map(|symbol| *symbol) };
    // Tasks, buffers and thread-locals may point into it for ever.
    std::mem::forget(library);
    Ok(entry.ok().filter(|entry| !entry.is_null()))
}

/// The loader's own text, which names the cause.
fn error_text(error: &libloading::Error) -> String {
    let cause = std::error::Error::source(error).map(ToString::to_string);
    cause.unwrap_or_else(|| error.to_string())
}

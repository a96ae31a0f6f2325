//! The calls of minor version 8, which extend those of version 7 in the same way.

use super::{Buffer, ConnectorV7, Slice};
use crate::abi::describe::abi_struct;
use std::{ffi::c_void, ops::Deref};

abi_struct! {
    /// [`super::Connector`] as of minor version 8.
    #[derive(Debug)]
    struct ConnectorV8 = "levada_connector" {
        /// The earlier members.
        base: ConnectorV7,
    } calls {
        /// May be null or missing (minor version 8, as are all that follow). The defaults that the key "preset" of `config`
        /// selects: JSON object of strings, or no bytes if the connector lacks that preset. The instance is not started,
        /// and `config` is not yet validated.
        preset_defaults(connector: *mut c_void, config: Slice, out: *mut Buffer) -> i32;
        /// What the connector writes or expects with `config`: JSON object (docs/reference/plugin-abi.md), or no bytes.
        /// The instance is not started, and must do no I/O.
        declare(connector: *mut c_void, config: Slice, out: *mut Buffer) -> i32;
    }
}

impl Deref for ConnectorV8 {
    type Target = ConnectorV7;

    fn deref(&self) -> &ConnectorV7 {
        &self.base
    }
}

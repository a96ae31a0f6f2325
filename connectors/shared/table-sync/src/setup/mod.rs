//! What `levada mirror` needs before it creates connectors: URLs, surveys and the registered databases.

pub mod database;
pub mod mysql_url;
pub mod remote;
pub mod survey;
pub mod url;

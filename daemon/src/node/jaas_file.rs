//! The JAAS file of Connect's BasicAuthSecurityRestExtension: its section `KafkaConnect` names the file with the users.

use levada_client::jaas::parse_jaas;
use levada_env::Disk;
use levada_rest::auth::UsersFile;
use std::{
    io,
    path::{Path, PathBuf},
};

const SECTION: &str = "KafkaConnect";
const LARGEST_FILE: u64 = 1 << 20;

/// Why the JAAS file does not name a users file.
#[derive(Debug, thiserror::Error)]
pub(super) enum JaasFileError {
    #[error("{}: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{}: {reason}", .path.display())]
    Invalid { path: PathBuf, reason: String },
}

/// The users file of Connect's basic authentication extension, as named in the JAAS file `path`.
pub(super) fn file_of_connect(path: &Path, disk: &dyn Disk) -> Result<UsersFile, JaasFileError> {
    let text =
        disk.read_file(path, LARGEST_FILE).map_err(|source| JaasFileError::Unreadable { path: path.into(), source })?;
    users_file(&String::from_utf8_lossy(&text))
        .map(|file| UsersFile::OfConnect(file.into()))
        .map_err(|reason| JaasFileError::Invalid { path: path.into(), reason })
}

/// The path of the users' file.
fn users_file(text: &str) -> Result<String, String> {
    let without_comments: String =
        text.lines().filter(|line| !line.trim_start().starts_with("//")).flat_map(|line| [line, "\n"]).collect();
    let (_, rest) = without_comments.split_once(SECTION).ok_or_else(|| format!("it has no section {SECTION}"))?;
    let inside = rest.trim_start().strip_prefix('{').and_then(|rest| rest.split_once("};"));
    let (inside, _) = inside.ok_or_else(|| format!("the section {SECTION} must be enclosed in {{ }};"))?;
    let mut entry = parse_jaas(inside).map_err(|cause| format!("section {SECTION}: {cause}"))?;
    if entry.class != "PropertyFileLoginModule" {
        return Err(format!("section {SECTION} has {}; only PropertyFileLoginModule is available", entry.class));
    }
    entry.options.remove("file").ok_or_else(|| format!("section {SECTION} has no option file"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_connects_documentation_is_read() {
        let text = "// ours\nKafkaConnect {\n  org.apache.kafka.connect.rest.basic.auth.extension.PropertyFileLoginModule required\n  file=\"/etc/users.properties\";\n};\n";
        assert_eq!(users_file(text).unwrap(), "/etc/users.properties");
        assert!(users_file("Other { A required; };").unwrap_err().contains("KafkaConnect"));
        assert!(users_file("KafkaConnect { LdapLoginModule required; };").unwrap_err().contains("LdapLoginModule"));
    }
}

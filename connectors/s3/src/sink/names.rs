//! Escapes the characters of a name that its cloud would not store unchanged.

use levada_clouds::Cloud;

/// The key of the object for a file's name, which may have values from records. Escaping a key again changes nothing.
///
/// Azure replaces a backslash with a slash, and drops the dots at the end of a path segment. The records with the keys
/// `Inc.` and `Inc` would then replace each other's object.
pub(super) fn object_key(cloud: Cloud, name: &str) -> String {
    if cloud != Cloud::Azure {
        return name.to_owned();
    }

    let mut key = name.replace('\\', "%5C").replace("./", "%2E/");
    if key.ends_with('.') {
        key.pop();
        key.push_str("%2E");
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_azure_would_change_are_escaped() {
        for (name, key) in [
            ("topics/a.b/.c/a.b+0+0.json", "topics/a.b/.c/a.b+0+0.json"),
            ("t/company=Acme Inc./t+0+0.json", "t/company=Acme Inc%2E/t+0+0.json"),
            ("t/user=CORP\\ann/t+0+0.json", "t/user=CORP%5Cann/t+0+0.json"),
            ("and.../so on...", "and..%2E/so on..%2E"),
        ] {
            assert_eq!(object_key(Cloud::Azure, name), key);
            assert_eq!(object_key(Cloud::Azure, key), key);
            assert_eq!(object_key(Cloud::Gcs, name), name);
            assert_eq!(object_key(Cloud::S3, name), name);
        }
    }
}

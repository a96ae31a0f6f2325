//! The URLs of a catalog's resources. Pure.

use crate::catalog::identifier::TableIdent;
use levada_http::Url;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const DEFAULT_SEPARATOR: &str = "%1F";

/// Builds URLs in which a name is always one path segment or one query value.
#[derive(Clone, Debug)]
pub(super) struct Routes {
    /// Ends with `/v1`, or with the prefix.
    base: Url,
    /// Between the levels of a namespace, as the server has encoded it: Java's splits a path at `%2E`, and not at a dot.
    separator: String,
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

impl Routes {
    /// `prefix` and `separator` are percent-encoded already. A prefix may have several segments, as Glue's has.
    pub(super) fn new(uri: &Url, prefix: Option<&str>, separator: Option<&str>) -> Self {
        let mut base = uri.clone();
        let path = format!("{}/v1/{}", uri.path().trim_end_matches('/'), prefix.unwrap_or_default().trim_matches('/'));
        base.set_path(path.trim_end_matches('/'));
        Self { base, separator: separator.unwrap_or(DEFAULT_SEPARATOR).to_owned() }
    }

    fn at(&self, path: &str) -> Url {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/{path}", self.base.path()));
        url
    }

    fn levels(&self, namespace: &[String]) -> String {
        namespace.iter().map(|level| encoded(level)).collect::<Vec<_>>().join(&self.separator)
    }

    pub(super) fn config(&self, warehouse: Option<&str>) -> Url {
        with_query(self.at("config"), "warehouse", warehouse)
    }

    /// The children of `parent`, which may be empty.
    pub(super) fn namespaces(&self, parent: &[String]) -> Url {
        let separator = percent_decode_str(&self.separator).decode_utf8_lossy();
        let parent = (!parent.is_empty()).then(|| parent.join(&*separator));
        with_query(self.at("namespaces"), "parent", parent.as_deref())
    }

    pub(super) fn namespace(&self, namespace: &[String]) -> Url {
        self.at(&format!("namespaces/{}", self.levels(namespace)))
    }

    pub(super) fn tables(&self, namespace: &[String]) -> Url {
        self.at(&format!("namespaces/{}/tables", self.levels(namespace)))
    }

    pub(super) fn rename(&self) -> Url {
        self.at("tables/rename")
    }

    pub(super) fn table(&self, table: &TableIdent) -> Url {
        self.at(&format!("namespaces/{}/tables/{}", self.levels(&table.namespace), encoded(&table.name)))
    }
}

/// Adds a parameter, if it has a value. A space becomes `%20`: signers and servers disagree about `+`.
pub(super) fn with_query(mut url: Url, name: &str, value: Option<&str>) -> Url {
    if let Some(value) = value {
        let before = url.query().map(|query| format!("{query}&")).unwrap_or_default();
        url.set_query(Some(&format!("{before}{name}={}", encoded(value))));
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded_and_the_prefix_is_kept() {
        let (uri, table) = (Url::parse("http://h/api/").unwrap(), TableIdent::parse("a b.c+%2F.t?x#\\").unwrap());
        let plain = Routes::new(&uri, None, None);
        assert_eq!(plain.table(&table).as_str(), "http://h/api/v1/namespaces/a%20b%1Fc%2B%252F/tables/t%3Fx%23%5C");
        assert_eq!(plain.config(Some("s3://w x&y")).as_str(), "http://h/api/v1/config?warehouse=s3%3A%2F%2Fw%20x%26y");
        let prefixed = Routes::new(&uri, Some("catalogs/arn%3Aaws%2Fb"), Some("%2E"));
        let page = with_query(prefixed.namespaces(&["a".into(), "b".into()]), "pageToken", Some("="));
        assert_eq!(page.as_str(), "http://h/api/v1/catalogs/arn%3Aaws%2Fb/namespaces?parent=a.b&pageToken=%3D");
        assert!(prefixed.tables(&["a".into(), "b".into()]).as_str().ends_with("/namespaces/a%2Eb/tables"));
    }
}

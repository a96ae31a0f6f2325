//! Turns a cloud's page of a listing into the page that [`levada_store::Store`] promises.

use levada_store::{Error, Listing, NextPage, Result};

/// Where a page begins. A cloud may ignore the request to begin after a key, so each token carries that key along.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position<'a> {
    /// The key after which the listing began; empty at the first object.
    pub after: &'a str,
    /// The cloud's continuation token; empty on the first page.
    pub marker: &'a str,
}

impl<'a> Position<'a> {
    pub(crate) fn of(page: &'a NextPage) -> Result<Self> {
        match page {
            NextPage::After(after) => Ok(Self { after, marker: "" }),
            NextPage::Token(token) => {
                let parts =
                    token.split_once(':').and_then(|(length, rest)| rest.split_at_checked(length.parse().ok()?));
                let (after, marker) = parts.ok_or_else(|| Error::config("the page is of another store".to_owned()))?;
                Ok(Self { after, marker })
            }
        }
    }

    /// Completes the page that began here. `marker` is the cloud's token for the next page, and empty at the end.
    pub(crate) fn finish(self, operation: &str, mut listing: Listing, marker: &str) -> Result<Listing> {
        let after = self.after;
        if !marker.is_empty() && marker == self.marker {
            return Err(Error::invalid_response(operation, "the store returns the same page again"));
        }

        // A name that ends with a slash stands for a folder in the cloud's console.
        listing.objects.retain(|object| object.key.as_str() > after && !object.key.ends_with('/'));
        listing.directories.retain(|directory| directory.as_str() > after || after.starts_with(directory));
        listing.next = (!marker.is_empty()).then(|| NextPage::Token(format!("{}:{after}{marker}", after.len())));
        Ok(listing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_store::Listed;

    #[test]
    fn every_page_has_only_keys_after_the_first_position() {
        let page = |keys: &[&str]| {
            let listed =
                |key: &&str| Listed { key: (*key).to_owned(), size: None, version: String::new(), modified: 0 };
            Listing { objects: keys.iter().map(listed).collect(), ..Listing::default() }
        };

        let start = NextPage::After("é:1".to_owned());
        let first = Position::of(&start).unwrap().finish("listing", page(&["a"]), "7:m").unwrap();
        assert_eq!(first.objects, []);

        let next = first.next.unwrap();
        let position = Position::of(&next).unwrap();
        assert_eq!(position, Position { after: "é:1", marker: "7:m" });
        assert!(position.finish("listing", page(&[]), "7:m").is_err());

        let last = position.finish("listing", page(&["é:1", "é:2", "é:3/"]), "").unwrap();
        assert_eq!(last.objects, page(&["é:2"]).objects);
        assert_eq!(last.next, None);
    }
}

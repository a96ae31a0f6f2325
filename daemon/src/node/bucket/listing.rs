//! Finds the next objects in the order of their keys, with few requests. The broker waits only seconds for a page.

use levada_store::{Listed, Listing, NextPage, Observer, Result};

/// Objects in the order of their keys, and whether more may follow.
type Page = (Vec<Listed>, bool);

/// Which keys below a prefix a request lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    All,
    /// Deeper keys are summarized as their directories.
    Directory,
}

/// Lists the objects whose keys follow `after`.
pub(super) struct Lister<'a, F> {
    /// Sends one request.
    pub list: F,
    pub caller: &'a dyn Observer,
    pub after: &'a str,
}

impl<F: Fn(Depth, &str, &NextPage) -> Result<Listing>> Lister<'_, F> {
    /// The first objects in the store's own order.
    pub(super) fn first_page(&self, prefix: &str) -> Result<Page> {
        let mut page = NextPage::After(self.after.to_owned());
        loop {
            let listing = (self.list)(Depth::All, prefix, &page)?;
            match listing.next {
                // A page may be empty although more keys follow.
                Some(next) if listing.objects.is_empty() && !self.caller.cancelled() => page = next,
                next => return Ok((listing.objects, next.is_some())),
            }
        }
    }

    /// The first objects of a store that sorts keys only within each directory, so that a later page may have earlier
    /// keys. A long listing of several directories is taken one directory at a time.
    pub(super) fn first_sorted(&self, prefix: &str) -> Result<Page> {
        let is_nested = |key: &str| key.strip_prefix(prefix).is_some_and(|name| name.contains('/'));

        // Such a store may have to scan a whole directory to find a position behind it.
        if !is_nested(self.after) {
            let (mut objects, is_truncated) = self.first_page(prefix)?;
            if !is_truncated || !objects.iter().any(|object| is_nested(&object.key)) {
                objects.sort_by(|one, other| one.key.cmp(&other.key));
                return Ok((objects, is_truncated));
            }
        }

        let Listing { mut objects, directories, .. } = self.entries(prefix)?;
        for directory in &directories {
            let (nested, _) = self.first_sorted(directory)?;
            if !nested.is_empty() || self.caller.cancelled() {
                objects.retain(|object| object.key < *directory);
                objects.extend(nested);
                objects.sort_by(|one, other| one.key.cmp(&other.key));
                return Ok((objects, true));
            }
        }
        Ok((objects, false))
    }

    /// All objects and directories that are directly below `prefix`, each sorted.
    fn entries(&self, prefix: &str) -> Result<Listing> {
        let mut all = Listing { next: Some(NextPage::After(self.after.to_owned())), ..Listing::default() };
        while let Some(page) = all.next {
            let listing = (self.list)(Depth::Directory, prefix, &page)?;
            all.objects.extend(listing.objects);
            all.directories.extend(listing.directories);
            all.next = listing.next;
        }

        all.objects.sort_by(|one, other| one.key.cmp(&other.key));

        // The recursion must end, even if a store lists a directory within itself.
        all.directories.retain(|directory| directory.len() > prefix.len());
        all.directories.sort();
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// The first keys after `after` on a hierarchical account with pages of two, whether more may follow, and the number
    /// of requests.
    fn first_keys(keys: &[String], after: &str) -> (Vec<String>, bool, usize) {
        let requests = Cell::new(0);
        let list = |depth: Depth, prefix: &str, page: &NextPage| -> Result<Listing> {
            requests.set(requests.get() + 1);

            let mut names = Vec::new();
            for key in keys.iter().filter(|key| key.starts_with(prefix)) {
                let slash = key[prefix.len()..].find('/').filter(|_| depth == Depth::Directory);
                names.push(slash.map_or(key.as_str(), |slash| &key[..=prefix.len() + slash]));
            }
            names.sort_by_key(|name| name.replace('/', "\0"));
            names.dedup();

            // The store skips to a position only if both orders agree on it.
            let skips = after.strip_prefix(prefix).is_some_and(|rest| rest.bytes().all(|byte| byte >= b'/'));
            if skips && depth == Depth::All {
                names.retain(|name| *name > after);
            }

            let start: usize = if let NextPage::Token(token) = page { token.parse().unwrap() } else { 0 };
            let next = (start + 2 < names.len()).then(|| NextPage::Token((start + 2).to_string()));
            let mut listing = Listing { next, ..Listing::default() };
            for name in names.into_iter().skip(start).take(2).map(str::to_owned) {
                let is_later = name.as_str() > after;
                if name.ends_with('/') && (is_later || after.starts_with(&name)) {
                    listing.directories.push(name);
                } else if is_later {
                    listing.objects.push(Listed { key: name, size: None, version: String::new(), modified: 0 });
                }
            }
            Ok(listing)
        };

        let (objects, is_truncated) = Lister { list, caller: &(), after }.first_sorted("p/").unwrap();
        (objects.into_iter().map(|object| object.key).collect(), is_truncated, requests.get())
    }

    #[test]
    fn the_pages_of_a_hierarchical_listing_have_every_key_in_order() {
        let names = ["0", "a-b/1", "a.b", "a/1", "a/2", "a/3", "a/c-d", "a/c/1", "a0", "b/1", "c"];
        let keys = names.map(|name| format!("p/{name}"));

        let mut listed: Vec<String> = Vec::new();
        loop {
            let (page, is_truncated, _) = first_keys(&keys, listed.last().map_or("", String::as_str));
            assert!(!page.is_empty() || !is_truncated);
            listed.extend(page);
            if !is_truncated {
                break;
            }
        }
        assert_eq!(listed, keys);
    }

    #[test]
    fn the_requests_for_a_page_do_not_grow_with_the_objects() {
        let topic = |id: &'static str| (0..100).map(move |number| format!("p/{id}/0/data/{number:03}"));
        let keys: Vec<_> = topic("a-a").chain(topic("b")).collect();

        for (after, first) in [("", "p/a-a/0/data/000"), ("p/a-a/~", "p/b/0/data/000")] {
            let (page, is_truncated, requests) = first_keys(&keys, after);
            assert_eq!(page[0], first);
            assert!(is_truncated);
            assert!(requests <= 8, "{requests}");
        }
    }
}

//! Finds modules that import each other, directly or through others.
//!
//! Only siblings are compared: an import counts from the module that contains the importer to the one that contains the imported
//! item, below their nearest common parent. A parent and its children may use each other.

use super::source::SourceFile;
use std::collections::{BTreeMap, BTreeSet};

/// A module, or an item, by its path from the crate's root.
type Route = Vec<String>;
/// The maximum number of re-exports that are followed from one import.
const MAX_HOPS: usize = 8;

/// Sibling modules that import each other.
pub(super) struct Cycle {
    pub modules: Vec<String>,
    /// Whether one of them has submodules.
    pub has_folder: bool,
}

/// The import cycles among the files of one crate.
pub(super) fn find(files: &[&SourceFile]) -> Vec<Cycle> {
    let modules: BTreeSet<Route> = files.iter().map(|file| file.module()).collect();
    let mut imports = Vec::new();
    for file in files {
        let module = file.module();
        let routes = paths(&file.product_code()).into_iter().filter_map(|path| absolute(&module, &path, &modules));
        imports.extend(routes.map(|route| (module.clone(), route)));
    }
    // What each module's own names stand for.
    let named =
        |(module, route): &(Route, Route)| Some(([&module[..], &[route.last()?.clone()]].concat(), route.clone()));
    let aliases: BTreeMap<Route, Route> = imports.iter().filter_map(named).collect();
    let mut edges: BTreeMap<Route, BTreeSet<Route>> = BTreeMap::new();
    for (from, route) in &imports {
        let item =
            std::iter::successors(Some(route), |route| aliases.get(*route)).take(MAX_HOPS).last().unwrap_or(route);
        let Some(to) = (0..=item.len()).rev().map(|length| &item[..length]).find(|to| modules.contains(*to)) else {
            continue;
        };
        let shared = from.iter().zip(to).take_while(|(one, other)| one == other).count();
        if shared < from.len() && shared < to.len() {
            edges.entry(from[..=shared].to_vec()).or_default().insert(to[..=shared].to_vec());
        }
    }
    let reached: BTreeMap<_, _> = edges.keys().map(|module| (module, reachable(module, &edges))).collect();
    let cycle = |module: &Route| -> Vec<&Route> {
        let returns = |other: &&&Route| reached.get(**other).is_some_and(|back| back.contains(module));
        reached[module].iter().filter(returns).copied().collect()
    };
    let cycles: BTreeSet<_> = edges.keys().map(cycle).filter(|cycle| !cycle.is_empty()).collect();
    let is_folder =
        |module: &&Route| modules.iter().any(|other| other.len() > module.len() && other.starts_with(module));
    let describe = |cycle: Vec<&Route>| Cycle {
        has_folder: cycle.iter().any(is_folder),
        modules: cycle.iter().map(|module| module.join("::")).collect(),
    };
    cycles.into_iter().map(describe).collect()
}

fn reachable<'a>(start: &'a Route, edges: &'a BTreeMap<Route, BTreeSet<Route>>) -> BTreeSet<&'a Route> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![start]);
    while let Some(module) = open.pop() {
        open.extend(edges.get(module).into_iter().flatten().filter(|next| reached.insert(*next)));
    }
    reached
}

/// The paths of all `use` statements, and those that code spells out from `crate` or `super`.
fn paths(code: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut lines = code.lines();
    while let Some(line) = lines.next() {
        let statement = line.split_once("use ").filter(|(before, _)| {
            before.is_empty() || *before == "pub " || (before.starts_with("pub(") && before.ends_with(") "))
        });
        if let Some((_, first)) = statement {
            let mut tree = first.to_owned();
            while !tree.contains(';')
                && let Some(next) = lines.next()
            {
                tree.push_str(next);
            }
            expand("", tree.split(';').next().unwrap_or_default(), &mut paths);
        } else {
            let words = line.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':'));
            paths.extend(
                words.filter(|word| word.starts_with("crate::") || word.starts_with("super::")).map(str::to_owned),
            );
        }
    }
    paths
}

/// Adds each path of a tree such as `a::{b, c::{d, e}}`.
fn expand(prefix: &str, tree: &str, paths: &mut Vec<String>) {
    let tree = tree.trim();
    let Some((head, inner)) = tree.split_once('{') else {
        paths.extend(tree.split_whitespace().next().map(|path| format!("{prefix}{path}")));
        return;
    };
    let mut depth = 0;
    let at_own_comma = |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    };
    for branch in inner.strip_suffix('}').unwrap_or(inner).split(at_own_comma) {
        expand(&format!("{prefix}{head}"), branch, paths);
    }
}

/// A path as seen from the crate's root; `None` if it leads into another crate.
fn absolute(module: &[String], path: &str, modules: &BTreeSet<Route>) -> Option<Route> {
    let first = path.split("::").next()?;
    if !["crate", "super", "self"].contains(&first) && !modules.contains(&[module, &[first.to_owned()]].concat()) {
        return None;
    }
    let mut route = module.to_vec();
    for part in path.split("::") {
        match part {
            "crate" => route.clear(),
            "super" => drop(route.pop()),
            "self" | "" => {}
            name => route.push(name.to_owned()),
        }
    }
    Some(route)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let files: Vec<_> = files.iter().map(|(path, text)| SourceFile::of(&format!("x/src/{path}"), text)).collect();
        let found = find(&files.iter().collect::<Vec<_>>());
        found.iter().map(|cycle| cycle.modules.join(", ")).collect()
    }

    #[test]
    fn a_cycle_is_found_through_trees_inline_paths_and_children() {
        let files = [
            ("a.rs", "use crate::{\n    b::{self, B},\n    d::D,\n};"),
            ("b/mod.rs", "mod inner;"),
            ("b/inner.rs", "fn f() { crate::c::g(); }"),
            ("c.rs", "pub(crate) use super::a::A as Other;"),
            ("d.rs", "use std::a;"),
        ];
        assert_eq!(cycles(&files), ["a, b, c"]);
    }

    #[test]
    fn a_re_export_hides_no_cycle() {
        let files =
            [("m/mod.rs", "pub use a::A;\npub use b::B;"), ("m/a.rs", "use super::B;"), ("m/b.rs", "use crate::m::A;")];
        assert_eq!(cycles(&files), ["m::a, m::b"]);
    }

    #[test]
    fn parents_comments_and_tests_make_no_cycle() {
        let files = [
            ("m/mod.rs", "use a::A;\npub struct M;"),
            ("m/a.rs", "use super::{M, b::B};"),
            ("m/b.rs", "// see super::a::A\n#[cfg(test)]\nmod tests {\n    use crate::m::a::A;\n}"),
        ];
        assert!(cycles(&files).is_empty());
    }
}

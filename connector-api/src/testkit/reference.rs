//! Generates the key tables of a reference page, with the keys that several classes share listed once.

use crate::config::ConfigDef;

/// Lines of a Markdown table before its rows.
const HEADER_LINES: usize = 2;

/// The table of one class, and its place on the page.
struct Class<'a> {
    position: usize,
    start: String,
    heading: &'a str,
    lines: Vec<String>,
}

/// Returns the Markdown `page` with its key tables regenerated.
///
/// Each class is a marker and its keys. Its table goes between `<!-- keys: MARKER -->` and `<!-- end -->`, below a `## ` heading that
/// names the class. A key that is identical in several classes goes between `<!-- shared keys -->` and `<!-- end -->` instead; that
/// block belongs below the heading `## Shared keys`.
///
/// # Panics
/// When the page lacks a block that is needed.
pub fn key_reference<'a>(page: &str, classes: impl IntoIterator<Item = (&'a str, &'a ConfigDef)>) -> String {
    let mut classes: Vec<_> = classes.into_iter().map(|(marker, keys)| locate(page, marker, keys)).collect();
    classes.sort_by_key(|class| class.position);
    let mut page = page.to_owned();
    // The headings of the classes that share a table, and that table.
    let mut shared: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    for class in &classes {
        let (header, rows) = class.lines.split_at(HEADER_LINES);
        let header: Vec<&str> = header.iter().map(String::as_str).collect();
        let mut own = header.clone();
        for row in rows {
            let users: Vec<_> =
                classes.iter().filter(|other| other.lines.contains(row)).map(|other| other.heading).collect();
            if users.len() == 1 {
                own.push(row);
            } else if let Some((_, table)) = shared.iter_mut().find(|(known, _)| *known == users) {
                if !table.contains(&row.as_str()) {
                    table.push(row);
                }
            } else {
                shared.push((users, [header.as_slice(), &[row.as_str()]].concat()));
            }
        }
        let table = own.join("\n");
        let block = if own.len() == class.lines.len() {
            format!("{table}\n")
        } else if own.len() == HEADER_LINES {
            "All its keys are [shared keys](#shared-keys).\n".to_owned()
        } else {
            format!("It has these keys, and the [shared keys](#shared-keys) that name it.\n\n{table}\n")
        };
        fill(&mut page, &class.start, &block);
    }
    let start = "<!-- shared keys -->\n";
    if !shared.is_empty() || page.contains(start) {
        let tables: Vec<_> =
            shared.iter().map(|(users, table)| format!("### {}\n\n{}\n", users.join(", "), table.join("\n"))).collect();
        fill(&mut page, start, &tables.join("\n"));
    }
    page
}

fn locate<'a>(page: &'a str, marker: &str, keys: &ConfigDef) -> Class<'a> {
    let start = format!("<!-- keys: {marker} -->\n");
    let position = find(page, &start);
    let heading = page[..position].lines().rev().find_map(|line| line.strip_prefix("## ")).unwrap_or_default();
    Class { position, start, heading, lines: keys.reference().lines().map(str::to_owned).collect() }
}

fn fill(page: &mut String, start: &str, block: &str) {
    let from = find(page, start) + start.len();
    let to = from + find(&page[from..], "<!-- end -->");
    page.replace_range(from..to, block);
}

fn find(page: &str, marker: &str) -> usize {
    let position = page.find(marker);
    assert!(position.is_some(), "the page has no line {marker}");
    position.unwrap_or_default()
}

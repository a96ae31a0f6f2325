//! The part of a query that reads Parquet files which DuckDB could misread if it united them by name.
//!
//! A view cannot choose its own files. So the script lists the files that the view needs, and groups them by their *layout*:
//! their [era](crate::eras) and their columns. It leaves a struct in a variable, with the query that will `read` each group
//! under the view's names. A file that is not `known` then is read like the `newest` one, provided that it has the same
//! `columns`.

use crate::{
    Extent, LogFolder, Past,
    conversion::{converted, is_needed},
    scope::{ADDED, OLD_ROW},
    selection::{FILLER, Selection, UNNAMED},
    sql::{literal, lowercase_list, nulls, quoted, set_variable},
    table::{Column, LogQuery, UnknownTypes},
    versions::instant,
};
use std::collections::BTreeSet;

/// The only column by which DuckDB 1 skips a file without opening it.
const FILE_NAME: &str = "filename";

/// The changes in the files that a view needs.
pub(crate) struct Listed {
    /// Their relation.
    pub changes: String,
    pub selection: Selection,
    /// The statement that sets the variable.
    pub statement: String,
    /// A relation with a `message` once that variable is out of date.
    pub fault: Option<String>,
}

/// Lists the files for the current rows of a table, or for its `past`.
#[derive(Clone, Copy)]
pub(crate) struct Lister<'a> {
    pub folder: LogFolder<'a>,
    pub table: &'a LogQuery,
    pub past: Option<Past>,
}

impl Lister<'_> {
    pub(crate) fn listed(self) -> Listed {
        let selection = self.selection();
        let blank = [selection.columns.as_slice(), &ADDED.map(str::to_owned)].concat();

        let mut changes = self.folder.unless_empty(format!("query({}.read)", self.files()), &blank);
        if self.unknown_types().is_some() {
            let structs = UNNAMED.map(|name| format!("{{{}: true}} AS {}", quoted(FILLER), quoted(name)));
            changes = format!("(FROM {changes} UNION ALL BY NAME SELECT {} WHERE false)", structs.join(", "));
        }

        let plan = self.folder.with_fallback(format!("({})", self.plan()), "SELECT NULL");
        let statement = set_variable(&self.variable(), &format!("FROM {plan}"));
        let fault = self.reads_later_files().then(|| self.unreadable_file());

        Listed { changes: self.folder.within_extent(changes), selection, statement, fault }
    }

    fn variable(self) -> String {
        format!("{} files", self.folder.label)
    }

    fn files(self) -> String {
        format!("getvariable({})", literal(&self.variable()))
    }

    /// Whether each earlier type has a column of its own.
    fn shows_types(self) -> bool {
        matches!(self.past, Some(Past::Versions | Past::WithDeleted))
    }

    /// The records whose types the script has to compare. The files since a truncation fit together without that.
    fn unknown_types(self) -> Option<UnknownTypes> {
        self.table.unknown_types.filter(|_| self.shows_types())
    }

    /// A moment and a past time have all their files already.
    fn reads_later_files(self) -> bool {
        self.folder.extent == Extent::Latest && !matches!(self.past, Some(Past::AsOf { .. }))
    }

    /// Only an archive and the past have rows that were not written again under the present names.
    fn former_names(self, column: &Column) -> &[String] {
        if self.past.is_some() || self.table.is_archive { &column.former_names } else { &[] }
    }

    fn selection(self) -> Selection {
        let mut selection = Selection::of_files(self.table);
        if self.past.is_none() {
            return selection;
        }

        for column in self.table.columns.iter().filter(|_| self.shows_types()) {
            for variant in self.earlier_variants(column) {
                let name = format!("{}__{}", column.name, self.taken_numbers(column) + variant);
                let target = self.target(column, variant);
                selection.add(&target, &quoted(&target), &name, column.is_key);
            }
        }

        // The files from before the table's past may have another key, and the key's present type may be in no file yet.
        selection.optional.clone_from(&selection.columns);
        if self.unknown_types().is_some() {
            selection.add_unnamed();
        }
        selection
    }

    fn earlier_variants(self, column: &Column) -> BTreeSet<usize> {
        self.table.fields(column).map(|(_, field)| field.variant).filter(|variant| *variant > 0).collect()
    }

    /// The highest number with which another column has the name of `column`, as in `NAME__1`.
    fn taken_numbers(self, column: &Column) -> usize {
        let number = |other: &str| {
            let (name, number) = other.rsplit_once("__")?;
            number.parse::<u16>().ok().filter(|_| name.eq_ignore_ascii_case(&column.name))
        };
        self.table.columns().filter_map(number).max().unwrap_or(0).into()
    }

    /// The name in the relation of changes for one type of a column.
    fn target(self, column: &Column, variant: usize) -> String {
        if variant == 0 || !self.shows_types() {
            return column.stored.clone();
        }
        format!("levada column {} type {variant}", column.identity)
    }

    /// The query for the variable's value. Its common tables are:
    ///
    /// | Name | A row for each |
    /// |---|---|
    /// | `parts` | file with rows |
    /// | `layouts` | group of needed files |
    /// | `sources` | name under which an era has a column of the view |
    /// | `fields` | field that the view reads from a group, with the expression for its `value` |
    /// | `queries` | group, with the query that reads it from the path in `files` |
    fn plan(self) -> String {
        let pattern = self.folder.pattern();
        let file = self.table.file_column();
        let files = self.files();
        let (is_cut, is_needed) = self.needed_files();
        let is_doubted = match self.unknown_types() {
            None => "false".to_owned(),
            Some(UnknownTypes::Before(offset)) => format!("low < {offset}"),
            Some(UnknownTypes::Superseded(_)) => "high < coalesce((SELECT max(cut) FROM parts), -1)".to_owned(),
        };

        let reader = literal(&format!("read_parquet({files}.paths["));
        let read = format!(
            "string_agg(head || {reader} || place || '], hive_partitioning = false) WHERE true' || tail, ' UNION ALL BY NAME ')"
        );
        let blank = literal(&format!(
            "SELECT NULL::varchar AS __op, NULL::timestamptz AS __commit_time, NULL::bigint AS __offset, {} WHERE false",
            nulls(&self.table.stored_names())
        ));

        let is_newest = format!("place = 1 AND era = {}", self.table.eras.len() - 1);
        let later = self.later_files().map(|later| {
            format!(
                " || coalesce(any_value(' UNION ALL BY NAME ' || head || {} || tail) FILTER ({is_newest}), '')",
                literal(&later)
            )
        });
        let all = literal(&format!("FROM read_parquet({pattern}, union_by_name = true, hive_partitioning = false)"));

        format!(
            "WITH parts AS MATERIALIZED (
    SELECT {file}::varchar AS file, min(__offset) AS low, max(__offset) AS high, min(__commit_time) AS first_time,
      max(__offset) FILTER (__op::varchar = 't' AND {is_cut}) AS cut
    FROM read_parquet({pattern}, filename = '{file}', hive_partitioning = false) GROUP BY {file}),
  described AS MATERIALIZED (FROM parts JOIN {} USING (file)),
  layouts AS MATERIALIZED (
    SELECT era, start, stop, columns, {is_doubted} AS is_doubted, list(file) AS paths, arg_max(file, high) AS newest,
      row_number() OVER (ORDER BY max(high) DESC, era DESC) AS place
    FROM described JOIN (VALUES {}) AS eras(era, start, stop) ON start <= high AND low < stop
    WHERE {is_needed} GROUP BY era, start, stop, columns, is_doubted),
  sources(era, name, rank, field, target, variant, is_key, earlier, number) AS (VALUES
    {}),
  fields AS MATERIALIZED ({}),
  queries AS ({})
  SELECT {{
    paths: list(paths ORDER BY place),
    read: if(is_plain, {all}, coalesce({read}{}, {blank})),
    newest: any_value(newest) FILTER ({is_newest}),
    columns: any_value({}) FILTER ({is_newest}),
    known: if(is_plain, NULL, list_concat((SELECT list(file) FROM described),
      (SELECT list(file_name::varchar) FROM parquet_file_metadata({pattern}) WHERE num_rows = 0), ['']))}}
  FROM (SELECT {} AS is_plain) LEFT JOIN queries ON true GROUP BY is_plain",
            file_columns(&pattern, "true"),
            self.eras(),
            self.sources(),
            self.fields(),
            self.queries(),
            later.unwrap_or_default(),
            self.read_columns(),
            self.is_plain(),
        )
    }

    /// The conditions for the truncations that count as a file's `cut`, and for the needed files.
    fn needed_files(self) -> (String, String) {
        let since_cut = "high >= coalesce((SELECT max(cut) FROM parts), -1)";
        let end =
            || format!("(SELECT end_position FROM {})", self.folder.read_files(self.table, |files| files.extent()));

        match (self.past, self.folder.extent.end_position()) {
            (Some(Past::AsOf { time_ms, .. }), _) => {
                let time = instant(time_ms);
                (
                    format!("__commit_time <= {time} AND __offset < {}", end()),
                    format!("{since_cut} AND first_time <= {time} AND low < {}", end()),
                )
            }
            (Some(Past::Versions | Past::WithDeleted), _) => match self.unknown_types() {
                Some(UnknownTypes::Superseded(offset)) => (format!("__offset < {offset}"), "true".to_owned()),
                _ => ("false".to_owned(), "true".to_owned()),
            },
            (None, Some(end)) => (format!("__offset < {end}"), format!("{since_cut} AND low < {end}")),
            (None, None) => {
                let retyping = self.folder.retyping_refill();
                (format!("__offset < {}", end()), format!("{since_cut} AND (low < {retyping}) IS NOT FALSE"))
            }
        }
    }

    /// The condition that all files can be united by name after all. The view then reads later files in the same way.
    fn is_plain(self) -> &'static str {
        let has_former_names = self.table.columns.iter().any(|column| !self.former_names(column).is_empty());
        if !self.reads_later_files() || self.table.eras.len() > 1 || has_former_names {
            return "false";
        }

        "(SELECT count(*) FROM parts) = (SELECT coalesce(sum(len(paths)), 0) FROM layouts)
    AND NOT EXISTS (FROM fields WHERE value <> '%s' OR unnamed IS NOT NULL)"
    }

    fn eras(self) -> String {
        let eras = &self.table.eras;
        let stops = eras.iter().skip(1).map(|era| era.start).chain([i64::MAX]);

        let rows =
            eras.iter().zip(stops).enumerate().map(|(index, (era, stop))| format!("({index}, {}, {stop})", era.start));
        rows.collect::<Vec<_>>().join(", ")
    }

    /// A column is read from its `name` with the lowest `rank` that has a value. If only the script finds that it has had
    /// further types, their columns are named `earlier`, with the numbers after `number`.
    fn sources(self) -> String {
        let mut rows = Vec::new();
        for column in &self.table.columns {
            let earlier = literal(quoted(&format!("{}__", column.name)).strip_suffix('"').unwrap_or_default());
            let number = self.taken_numbers(column) + self.earlier_variants(column).len();

            for (era, field) in self.table.fields(column) {
                let former = self.former_names(column).iter().filter(|_| era == 0).map(|name| (name, name));
                let target = literal(&quoted(&self.target(column, field.variant)));

                for (rank, (name, read_as)) in [(&field.name, &field.read_as)].into_iter().chain(former).enumerate() {
                    let name = literal(name);
                    let read_as = literal(&quoted(read_as));
                    let variant = field.variant;
                    let is_key = column.is_key;

                    rows.push(format!(
                        "({era}, {name}, {rank}, {read_as}, {target}, {variant}, {is_key}, {earlier}, {number})"
                    ));
                }
            }
        }
        rows.join(",\n    ")
    }

    /// A `value` has `%s` in place of its field. Where the view has one column for several types, earlier values become text
    /// unless DuckDB unites them exactly. A doubted type that the other files lack gets a column of its own, `unnamed`.
    fn fields(self) -> String {
        // A past time keeps its own type if it has had only one.
        let is_unannounced =
            if matches!(self.past, Some(Past::AsOf { .. })) { "era = 0 AND has_types" } else { "era = 0 AND fits" };

        let mut cases = String::new();
        for column in &self.table.columns {
            let first = self.table.fields(column).next().map_or(0, |(_, field)| field.variant);
            let conversions = [
                column.conversion.filter(|_| !self.earlier_variants(column).is_empty()).map(|it| (it, "is_mixed", 0)),
                column.first_conversion.map(|it| (it, is_unannounced, first)),
            ];

            for (conversion, condition, variant) in conversions.into_iter().flatten() {
                let target = literal(&quoted(&self.target(column, variant)));
                let value = literal(&converted("%s", conversion));
                cases.extend([
                    "\n      WHEN target = ",
                    &target,
                    " AND ",
                    condition,
                    " AND ",
                    is_needed(conversion),
                    " THEN ",
                    &value,
                ]);
            }
        }

        format!(
            r#"
    SELECT place, rank, field, target, is_key, CASE{cases}
      WHEN is_mixed AND variant > 0 AND NOT is_exact THEN '%s::varchar' ELSE '%s' END AS value,
      if(fits, NULL, earlier || (number + dense_rank() OVER (PARTITION BY earlier, fits ORDER BY family)) || '"') AS unnamed
    FROM (
      SELECT *, min(variant) OVER same < max(variant) OVER same AS is_mixed, min(type) OVER same < max(type) OVER same AS has_types,
        bool_and(digits IS NOT NULL) OVER same AND max(digits) OVER same + max(scale) OVER same <= 38 AS is_exact,
        bool_or(NOT is_doubted) OVER (PARTITION BY target, family)
          OR family = first_value(family) OVER (PARTITION BY target ORDER BY is_doubted, place) AS fits
      FROM (
        SELECT *, regexp_replace(regexp_replace(replace(type, 'FLOAT', 'DOUBLE'), '(TINY|SMALL|BIG)INT', 'INTEGER', 'g'), '[0-9]+,', '', 'g') AS family
        FROM (SELECT place, era, is_doubted, unnest(columns, recursive := true) FROM layouts)
        JOIN (SELECT *, count(*) OVER (PARTITION BY era, lower(name)) = 1 AS ignores_case FROM sources) USING (era)
        WHERE name = stored OR ignores_case AND lower(name) = lower(stored))
      WINDOW same AS (PARTITION BY target))"#
        )
    }

    /// A query is its `head`, a relation with a condition, and its `tail`.
    fn queries(self) -> String {
        let value = |prefix: &str| {
            format!("'coalesce(' || string_agg(replace(value, '%s', '{prefix}' || field), ', ' ORDER BY rank) || ')'")
        };
        let mut parts = vec!["string_agg(', ' || own || ' AS ' || target, '') FILTER (unnamed IS NULL)".to_owned()];

        if !self.table.has_key {
            parts.push(format!(
                "if(any_value(list_contains([it.stored FOR it IN columns], '{OLD_ROW}')),
        ', if({OLD_ROW} IS NULL, NULL, struct_pack(' || string_agg(target || ' := ' || old, ', ') || ')) AS {OLD_ROW}', NULL)"
            ));
        }

        // Each row has both structs, or else equal rows would differ in them.
        for (name, is_key) in UNNAMED.into_iter().zip([true, false]).filter(|_| self.unknown_types().is_some()) {
            parts.push(format!(
                "', struct_pack({} := true', string_agg(', ' || unnamed || ' := ' || own, '') FILTER (is_key = {is_key}), ') AS {}'",
                quoted(FILLER),
                quoted(name)
            ));
        }

        format!(
            "
    SELECT place, era, paths, newest, columns, ' AND __offset >= ' || start || ' AND __offset < ' || stop AS tail,
      concat('SELECT {}', {}, ' FROM ') AS head
    FROM layouts LEFT JOIN (
      SELECT place, target, is_key, unnamed, {} AS own,
        {} AS old
      FROM fields GROUP BY ALL) USING (place)
    GROUP BY place, era, paths, newest, columns, start, stop",
            ADDED.join(", "),
            parts.join(",\n      "),
            value(""),
            value(&format!("{OLD_ROW}.")),
        )
    }

    /// The condition that the script has not seen `file`. No such file is read while a refill changes a type.
    fn is_later(self, file: &str) -> String {
        let is_unknown = format!("NOT list_contains({}.known, {file})", self.files());
        if self.past.is_some() {
            return is_unknown;
        }
        format!("{is_unknown} AND {} IS NULL", self.folder.retyping_refill())
    }

    fn has_file_name(self) -> bool {
        self.table.known_names.iter().any(|name| name.eq_ignore_ascii_case(FILE_NAME))
    }

    /// The relation of the files that follow the script, with a condition. The first file decides its columns.
    fn later_files(self) -> Option<String> {
        (self.reads_later_files() && !self.has_file_name()).then(|| {
            let paths = format!("[{}.newest, {}]", self.files(), self.folder.pattern());
            format!(
                "read_parquet({paths}, filename = true, hive_partitioning = false) WHERE {}",
                self.is_later(FILE_NAME)
            )
        })
    }

    /// The expression for those of a file's `columns` that the view reads. The old row has the same ones.
    fn read_columns(self) -> String {
        let present = self.table.eras.last().into_iter().flat_map(|era| {
            self.table
                .columns
                .iter()
                .filter_map(|column| era.fields.get(&column.identity))
                .map(|field| field.name.as_str())
        });
        let names = lowercase_list(present.chain((!self.table.has_key).then_some(OLD_ROW)));

        format!(
            "[if(it.stored = '{OLD_ROW}', it.stored, it.stored || ' ' || it.type) FOR it IN columns IF list_contains({names}, lower(it.stored))]"
        )
    }

    /// A relation with a `message` if DuckDB would drop or convert a column of a later file.
    fn unreadable_file(self) -> String {
        let (news, differs) = if self.has_file_name() {
            ("new files", "true".to_owned())
        } else {
            (
                "new files with other columns",
                format!("{} IS DISTINCT FROM {}.columns::varchar[]", self.read_columns(), self.files()),
            )
        };

        let later = file_columns(&self.folder.pattern(), &self.is_later("file_name"));
        let fault = format!("(SELECT {} AS message FROM {later} WHERE {differs})", self.folder.outdated(news));
        self.folder.unless_empty(fault, &["message".to_owned()])
    }
}

/// The relation of each `file` that meets the `condition`, with its `columns`. Each of those has its `stored` name and its
/// `type`, and an exact number also its `scale` and its whole `digits`.
///
/// A schema lists nested fields after their parent. So a column begins where fewer fields are pending than ever before.
fn file_columns(pattern: &str, condition: &str) -> String {
    format!(
        "(
    SELECT file, list({{stored: stored, type: type, scale: scale, digits: CASE WHEN type LIKE 'DECIMAL%' THEN digits
      WHEN type IN ('TINYINT', 'SMALLINT', 'INTEGER', 'BIGINT') THEN 19 END}} ORDER BY stored) AS columns FROM (
      SELECT file_name::varchar AS file, arg_min(name, column_id) AS stored, coalesce(max(scale), 0) AS scale,
        max(\"precision\" - scale) AS digits, string_agg(if(num_children > 0, '(', duckdb_type), '' ORDER BY column_id) AS type
      FROM (
        SELECT *, min(pending) OVER (PARTITION BY file_name ORDER BY column_id) AS top FROM (
          SELECT *, sum(coalesce(num_children, 0) - 1) OVER (
            PARTITION BY file_name ORDER BY column_id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS pending
          FROM parquet_schema({pattern}) WHERE {condition}))
      WHERE top IS NOT NULL GROUP BY file_name, top)
    GROUP BY file)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        FolderFormat,
        testing::{folder, stored, table},
    };
    use levada_table_format::FileFormat;

    #[test]
    fn only_versions_have_a_column_for_an_earlier_type_and_its_name_is_free() {
        let columns = |name, kind| table(&[(1, "id", "int"), (2, name, kind), (3, "cost__1", "int")]);
        let table = LogQuery::of(&stored([columns("price", "decimal"), columns("cost", "int")]), false).unwrap();

        let folder = folder(FolderFormat::Files(FileFormat::Parquet));
        let selected = |past| Lister { folder, table: &table, past }.selection().selected;

        assert_eq!(selected(None), [r#""id""#, r#""price" AS "cost""#, r#""cost__1""#]);
        assert_eq!(selected(Some(Past::Versions))[3], r#""levada column 2 type 1" AS "cost__2""#);
    }
}

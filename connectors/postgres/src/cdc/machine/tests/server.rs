//! A fake PostgreSQL server: tables of `(id, v)`, a WAL, and transactions that are in the WAL before queries see them.

use crate::{
    catalog::{CatalogColumn, TableId, TableIdentity, TableInfo},
    cdc::machine::{Heap, Range},
    datatype::{Kind, TypeInfo, TypeRegistry},
    net::PG_EPOCH_MICROS,
};
use bytes::{BufMut, Bytes};
use serde_json::json;
use std::collections::{BTreeMap, HashMap, VecDeque};

pub(super) const A: u32 = 1;
pub(super) const B: u32 = 2;
/// A table without a key.
pub(crate) const KEYLESS: u32 = 3;
/// A table whose `v` has an enum type.
pub(crate) const LABELLED: u32 = 4;
pub(super) const SIGNALS: u32 = 5;
const NAMES: [&str; 5] = ["a", "b", "keyless", "labelled", "signals"];
/// Pages of each table: three ranges.
pub(crate) const PAGES: u64 = 20_000;
/// A partitioned table has these pages in each partition, in the order of a row's `page`.
const PARTITION_PAGES: u64 = 7000;
const INT4: u32 = 23;
const TEXT: u32 = 25;
const ENUMERATION: u32 = 20_000;
/// Bytes of each record of the log.
const RECORD: u64 = 10;

pub(super) fn name(oid: u32) -> &'static str {
    NAMES[oid as usize - 1]
}

pub(super) fn all_tables() -> impl Iterator<Item = (u32, TableId)> {
    (A..=SIGNALS).map(|oid| (oid, TableId { schema: "public".to_owned(), name: name(oid).to_owned() }))
}

/// What a transaction does to a table.
#[derive(Clone, Debug)]
pub(super) enum Write {
    /// Inserts the row `id`, or updates it. The new version lies on `page`.
    Put {
        id: i32,
        v: i32,
        page: u64,
    },
    /// Gives a row another key.
    Move {
        from: i32,
        id: i32,
        v: i32,
    },
    Delete(i32),
    Truncate,
    AddColumn,
    Signal(&'static str, String),
    /// A message of `pg_logical_emit_message` with this prefix, which belongs to the transaction and to no table.
    Message(&'static str),
}

/// An update that writes this `v` omits the added columns, as unchanged large values.
pub(super) const KEEPS_LARGE_VALUES: i32 = i32::MAX;

/// A row whose page follows from its id: 1 to 4 lie in the first range, 5 to 8 in the second.
pub(super) fn put(id: i32, v: i32) -> Write {
    Write::Put { id, v, page: (id as u64 * 2000).min(PAGES - 1) }
}

impl Write {
    /// The rows that it locks; `None` stands for the whole table.
    fn locks(&self) -> Option<Vec<i32>> {
        match *self {
            Self::Put { id, .. } | Self::Delete(id) => Some(vec![id]),
            Self::Move { from, id, .. } => Some(vec![from, id]),
            Self::Truncate | Self::AddColumn => None,
            Self::Signal(..) | Self::Message(_) => Some(Vec::new()),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub v: i32,
    pub page: u64,
    pub xid: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub rows: BTreeMap<i32, Row>,
    /// The number of columns after `v`, which are always null.
    added: usize,
    /// Its `relfilenode`.
    pub file: u32,
    /// If it is partitioned, how often each partition was rewritten.
    pub partitions: Vec<u32>,
}

impl Table {
    /// The index of a row's heap, and its page there.
    fn place(&self, row: &Row) -> (usize, u64) {
        if self.partitions.is_empty() {
            return (0, row.page);
        }
        ((row.page / PARTITION_PAGES) as usize, row.page % PARTITION_PAGES)
    }

    pub(super) fn heaps(&self) -> Vec<Heap> {
        if self.partitions.is_empty() {
            return vec![Heap { partition: None, file: self.file, pages: PAGES, toast_pages: 0 }];
        }
        let heap = |(rewrites, number): (&u32, u32)| Heap {
            partition: Some(number.to_string().into()),
            file: number * 10_000 + self.file + rewrites,
            pages: PARTITION_PAGES,
            toast_pages: 0,
        };
        self.partitions.iter().zip(1..).map(heap).collect()
    }

    /// Whether a range has a row.
    pub(super) fn has(&self, range: &Range, row: &Row) -> bool {
        let (heap, page) = self.place(row);
        range.heap.as_ref().is_none_or(|own| own.file == self.heaps()[heap].file)
            && page >= range.from
            && range.to.is_none_or(|to| page < to)
            && range.written_since.is_none_or(|xmin| u64::from(row.xid) >= xmin)
    }
}

/// What a query sees.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub tables: BTreeMap<u32, Table>,
    /// As `pg_current_snapshot` shows it.
    pub snapshot: String,
    pub xmin: u64,
}

impl View {
    pub(super) fn info(&self, oid: u32) -> TableInfo {
        let table = &self.tables[&oid];
        let column = |((name, type_oid), number): ((String, u32), i16)| CatalogColumn {
            not_null: name == "id",
            name,
            number,
            type_oid,
            modifier: -1,
            type_text: String::new(),
            default: None,
            counts: false,
            generated: false,
            generation: None,
            stored: false,
        };
        TableInfo {
            oid,
            id: TableId { schema: "public".to_owned(), name: name(oid).to_owned() },
            kind: if table.partitions.is_empty() { b'r' } else { b'p' },
            replica: b'd',
            pages: PAGES,
            rows: table.rows.len() as f64,
            file: table.file,
            has_children: false,
            highest: 0,
            columns: columns(oid, table.added).into_iter().zip(1..).map(column).collect(),
            primary: if oid == KEYLESS { Vec::new() } else { vec!["id".to_owned()] },
            identity: Vec::new(),
            unique: Vec::new(),
            published: crate::catalog::PublishedPart::default(),
        }
    }

    /// A table as a mirror identifies it.
    pub(super) fn identity(&self, oid: u32) -> TableIdentity {
        let column = |column: &CatalogColumn| {
            json!({
                "number": column.number, "name": column.name, "type_oid": column.type_oid, "modifier": -1, "version": 1,
                "has_default": false, "is_required": column.not_null, "is_filled": false, "is_unsent": false,
            })
        };
        let columns: Vec<_> = self.info(oid).columns.iter().map(column).collect();
        let files: BTreeMap<_, _> = (oid * 10..).zip(self.tables[&oid].heaps().iter().map(|heap| heap.file)).collect();
        let id = json!({ "number": 1, "name": "id", "is_generated": false });
        let key = json!({ "id": 1, "is_primary": true, "is_identity": false, "columns": [id] });
        let identification =
            json!({ "oid": oid, "has_virtual": false, "key": (oid != KEYLESS).then_some(key), "parts": [] });
        let table = json!({
            "oid": oid, "schema": "public", "name": name(oid), "is_listed": true, "files": files, "columns": columns,
            "mirror": { "highest": columns.len(), "dropped": [], "identification": identification },
        });
        serde_json::from_value(table).unwrap()
    }

    /// The COPY lines of the rows that `wanted` selects.
    pub(super) fn lines(&self, oid: u32, wanted: impl Fn(i32, &Row) -> bool) -> Vec<Bytes> {
        let table = &self.tables[&oid];
        let rows = table.rows.iter().filter(|(id, row)| wanted(**id, row));
        rows.map(|(id, row)| format!("{id}\t{}{}", row.v, "\t\\N".repeat(table.added)).into()).collect()
    }
}

fn columns(oid: u32, added: usize) -> Vec<(String, u32)> {
    let own: &[(&str, u32)] = match oid {
        SIGNALS => &[("id", TEXT), ("type", TEXT), ("data", TEXT)],
        LABELLED => &[("id", INT4), ("v", ENUMERATION)],
        _ => &[("id", INT4), ("v", INT4)],
    };
    let own = own.iter().map(|(name, type_oid)| ((*name).to_owned(), *type_oid));
    own.chain((0..added).map(|number| (format!("c{number}"), TEXT))).collect()
}

#[derive(Debug)]
struct Record {
    lsn: u64,
    oid: u32,
    write: Write,
    /// Whether the row of a `Put` was there before.
    existed: bool,
    /// The table's added columns at that time.
    added: usize,
}

#[derive(Debug, Default)]
struct Transaction {
    records: Vec<Record>,
    commit: Option<u64>,
    is_visible: bool,
    /// Whether it only carries a non-transactional message.
    is_message: bool,
}

#[derive(Debug)]
pub(super) struct Server {
    pub system: String,
    /// End of the log.
    pub lsn: u64,
    /// The slot's confirmed position.
    pub slot: Option<u64>,
    /// What queries see.
    pub tables: BTreeMap<u32, Table>,
    /// The enum type has the labels from 0 up to this one.
    pub last_label: i32,
    /// A partition and its parent.
    pub partition: Option<(u32, u32)>,
    /// A planted fault: snapshots claim to see every commit of the log.
    pub hides_pending_commits: bool,
    /// Indexed by transaction id, from 1.
    transactions: Vec<Transaction>,
    commits: Vec<u32>,
    /// The greatest id of a completed transaction.
    latest_ended: u32,
}

impl Server {
    pub(super) fn new() -> Self {
        Self {
            system: "1".to_owned(),
            lsn: 1000,
            slot: None,
            tables: (A..=SIGNALS).map(|oid| (oid, Table::default())).collect(),
            last_label: 0,
            partition: None,
            hides_pending_commits: false,
            transactions: Vec::new(),
            commits: Vec::new(),
            latest_ended: 0,
        }
    }

    fn transaction(&mut self, xid: u32) -> &mut Transaction {
        &mut self.transactions[xid as usize - 1]
    }

    /// The positions of the row changes that were committed from `start` on.
    pub(super) fn changes_since(&self, start: u64) -> Vec<u64> {
        let committed = self.transactions.iter().filter(|transaction| transaction.commit >= Some(start));
        let records = committed.flat_map(|transaction| &transaction.records);
        let changes =
            records.filter(|record| !matches!(record.write, Write::AddColumn | Write::Signal(..) | Write::Message(_)));
        changes.map(|record| record.lsn).collect()
    }

    /// Writes a WAL record that is not published, and returns its position.
    pub(crate) fn grow_log(&mut self) -> u64 {
        self.lsn += RECORD;
        self.lsn - RECORD
    }

    pub(super) fn begin(&mut self) -> u32 {
        self.transactions.push(Transaction::default());
        self.transactions.len() as u32
    }

    /// Writes, unless a transaction that has not ended holds a lock or the rows don't allow it.
    pub(super) fn write(&mut self, xid: u32, oid: u32, write: Write) {
        let running = self.transactions.iter().filter(|other| !other.is_visible).flat_map(|other| &other.records);
        let is_locked =
            running.filter(|other| other.oid == oid).any(|other| match (other.write.locks(), write.locks()) {
                (Some(held), Some(wanted)) => held.iter().any(|id| wanted.contains(id)),
                _ => true,
            });
        let table = &self.tables[&oid];
        let (existed, is_possible) = match write {
            Write::Put { id, .. } => (table.rows.contains_key(&id), true),
            Write::Move { from, id, .. } => (true, table.rows.contains_key(&from) && !table.rows.contains_key(&id)),
            Write::Delete(id) => (true, table.rows.contains_key(&id)),
            _ => (false, true),
        };
        if is_possible && !is_locked {
            let added = table.added;
            let lsn = self.grow_log();
            self.transaction(xid).records.push(Record { lsn, oid, write, existed, added });
        }
    }

    /// Gives all changes of a transaction one position, as COPY does.
    pub(crate) fn share_position(&mut self, xid: u32) {
        let records = &mut self.transaction(xid).records;
        let first = records.first().map_or(0, |record| record.lsn);
        for record in records {
            record.lsn = first;
        }
    }

    /// Writes the commit into the log. Queries do not see it yet.
    pub(super) fn commit(&mut self, xid: u32) {
        self.transaction(xid).commit = Some(self.grow_log());
        self.commits.push(xid);
    }

    /// Lets queries see a commit.
    pub(crate) fn reveal(&mut self, xid: u32) {
        self.transaction(xid).is_visible = true;
        self.latest_ended = self.latest_ended.max(xid);
        for record in &self.transactions[xid as usize - 1].records {
            let table = self.tables.get_mut(&record.oid).unwrap();
            match record.write {
                Write::Put { id, v, page } => drop(table.rows.insert(id, Row { v, page, xid })),
                Write::Move { from, id, v } => {
                    table.rows.remove(&from);
                    table.rows.insert(id, Row { v, page: 0, xid });
                }
                Write::Delete(id) => drop(table.rows.remove(&id)),
                Write::Truncate => (table.rows, table.file) = (BTreeMap::new(), table.file + 1),
                Write::AddColumn => table.added += 1,
                Write::Signal(..) | Write::Message(_) => {}
            }
        }
    }

    /// A transaction that is in the log and that queries do not see.
    pub(super) fn pending(&mut self, oid: u32, writes: impl IntoIterator<Item = Write>) -> u32 {
        let xid = self.begin();
        writes.into_iter().for_each(|write| self.write(xid, oid, write));
        self.commit(xid);
        xid
    }

    /// A whole transaction.
    pub(super) fn run(&mut self, oid: u32, writes: impl IntoIterator<Item = Write>) {
        let xid = self.pending(oid, writes);
        self.reveal(xid);
    }

    /// A message of `pg_logical_emit_message` that belongs to no transaction.
    pub(super) fn message(&mut self, prefix: &'static str) {
        let xid = self.begin();
        self.write(xid, A, Write::Message(prefix));
        let transaction = self.transaction(xid);
        (transaction.commit, transaction.is_message) = (Some(transaction.records[0].lsn), true);
        self.commits.push(xid);
        self.reveal(xid);
    }

    /// Rewrites a table or one of its partitions as `VACUUM FULL` does: rows get other pages, and keep their transactions.
    pub(super) fn rewrite(&mut self, oid: u32, partition: usize) {
        let table = self.tables.get_mut(&oid).unwrap();
        let (first, pages) = if table.partitions.is_empty() {
            (0, PAGES)
        } else {
            (partition as u64 * PARTITION_PAGES, PARTITION_PAGES)
        };
        *table.partitions.get_mut(partition).unwrap_or(&mut table.file) += 1;
        for row in table.rows.values_mut().filter(|row| (first..first + pages).contains(&row.page)) {
            row.page = first + (row.page + pages / 2) % pages;
        }
    }

    /// Inserts the rows from 1 to `count`, with `v` 0.
    pub(super) fn fill(&mut self, oid: u32, count: i32) {
        self.run(oid, (1..=count).map(|id| put(id, 0)));
    }

    /// A row of the signal table.
    pub(super) fn signal(&mut self, kind: &'static str, data: &str) {
        self.run(SIGNALS, [Write::Signal(kind, data.to_owned())]);
    }

    /// Signals a snapshot of a table, `incremental` or `blocking`.
    pub(super) fn request_snapshot(&mut self, kind: &str, table: &str) {
        self.signal("execute-snapshot", &format!(r#"{{"type": "{kind}", "data-collections": ["public.{table}"]}}"#));
    }

    /// The transactions that queries do not see, and whether each is in the log.
    pub(super) fn running(&self) -> Vec<(u32, bool)> {
        let running = (1..).zip(&self.transactions).filter(|(_, transaction)| !transaction.is_visible);
        running.map(|(xid, transaction)| (xid, transaction.commit.is_some())).collect()
    }

    /// Commits and reveals every transaction.
    pub(crate) fn finish_all(&mut self) {
        for (xid, is_committed) in self.running() {
            if !is_committed {
                self.commit(xid);
            }
            self.reveal(xid);
        }
    }

    /// Recreates the slot. Like PostgreSQL, it waits for running transactions.
    pub(crate) fn create_slot(&mut self) -> u64 {
        self.finish_all();
        *self.slot.insert(self.lsn)
    }

    /// What a query sees now. As in PostgreSQL, the snapshot lists no transaction after the latest completed one.
    pub(super) fn view(&self) -> View {
        let mut next = self.latest_ended + 1;
        let mut running = self.running();
        if self.hides_pending_commits {
            next = self.transactions.len() as u32 + 1;
            running.retain(|(_, is_committed)| !is_committed);
        }
        let running: Vec<_> = running.into_iter().map(|(xid, _)| xid).filter(|xid| *xid < next).collect();
        let xmin = running.first().copied().unwrap_or(next);
        let listed: Vec<_> = running.iter().map(ToString::to_string).collect();
        View { tables: self.tables.clone(), snapshot: format!("{xmin}:{next}:{}", listed.join(",")), xmin: xmin.into() }
    }

    pub(crate) fn load_types(&self, types: &mut TypeRegistry) {
        let labels = Kind::Enum((0..=self.last_label).map(|label| label.to_string()).collect());
        for (oid, name, kind) in [(INT4, "int4", Kind::Base), (TEXT, "text", Kind::Base), (ENUMERATION, "mood", labels)]
        {
            types.insert(oid, TypeInfo { name: name.to_owned(), kind });
        }
    }
}

/// The server's end of a stream.
#[derive(Debug, Default)]
pub(super) struct Sender {
    from: u64,
    /// How many commits it has processed.
    commits: usize,
    /// The added columns with which each table was announced.
    announced: HashMap<u32, usize>,
    messages: VecDeque<(u64, Bytes)>,
}

impl Sender {
    pub(super) fn new(from: u64) -> Self {
        Self { from, ..Self::default() }
    }

    /// The next message of pgoutput, with its position.
    pub(super) fn next(&mut self, server: &Server) -> Option<(u64, Bytes)> {
        while self.messages.is_empty() {
            let xid = *server.commits.get(self.commits)?;
            self.commits += 1;
            let transaction = &server.transactions[xid as usize - 1];
            if let Some(commit) = transaction.commit.filter(|commit| *commit >= self.from) {
                if transaction.is_message {
                    self.push_change(&transaction.records[0], false);
                } else {
                    self.encode(xid, commit, &transaction.records);
                }
            }
        }
        self.messages.pop_front()
    }

    fn encode(&mut self, xid: u32, commit: u64, records: &[Record]) {
        let changes = records.iter().filter(|record| !matches!(record.write, Write::AddColumn));
        let Some(first) = changes.clone().next() else { return };
        let time = (1_700_000_000_000_000 - PG_EPOCH_MICROS).to_be_bytes();
        self.push(first.lsn, [&b"B"[..], &commit.to_be_bytes(), &time, &xid.to_be_bytes()].concat());
        for record in changes {
            self.push_change(record, true);
        }
        let end = commit + RECORD;
        self.push(end, [&b"C\0"[..], &commit.to_be_bytes(), &end.to_be_bytes(), &time].concat());
    }

    fn push_change(&mut self, record: &Record, is_transactional: bool) {
        if let Write::Message(prefix) = record.write {
            // As in PostgreSQL, a message has the position of its record's end.
            let end = record.lsn + RECORD;
            let head = [b'M', u8::from(is_transactional)];
            self.push(end, [&head[..], &end.to_be_bytes(), prefix.as_bytes(), b"\0\0\0\0\x02hi"].concat());
            return;
        }
        if self.announced.insert(record.oid, record.added) != Some(record.added) {
            self.push(0, relation(record.oid, record.added));
        }
        self.push(record.lsn, change(record));
    }

    fn push(&mut self, lsn: u64, message: Vec<u8>) {
        self.messages.push_back((lsn, message.into()));
    }
}

fn relation(oid: u32, added: usize) -> Vec<u8> {
    let mut message = [&b"R"[..], &oid.to_be_bytes(), format!("public\0{}\0d", name(oid)).as_bytes()].concat();
    let columns = columns(oid, added);
    message.put_u16(columns.len() as u16);
    for (name, type_oid) in columns {
        message.put_u8(u8::from(name == "id" && oid != KEYLESS));
        message.put_slice(format!("{name}\0").as_bytes());
        message.put_u32(type_oid);
        message.put_i32(-1);
    }
    message
}

fn change(record: &Record) -> Vec<u8> {
    let added_cell = if matches!(record.write, Write::Put { v: KEEPS_LARGE_VALUES, .. }) { b'u' } else { b'n' };

    let tuple = |kind: u8, texts: &[String]| {
        let mut tuple = vec![kind];
        let count = columns(record.oid, record.added).len();
        tuple.put_u16(count as u16);
        for text in texts {
            tuple.put_u8(b't');
            tuple.put_u32(text.len() as u32);
            tuple.put_slice(text.as_bytes());
        }
        tuple.put_bytes(added_cell, count - texts.len());
        tuple
    };
    let (new, old) =
        (|id: i32, v: i32| tuple(b'N', &[id.to_string(), v.to_string()]), |id: i32| tuple(b'K', &[id.to_string()]));
    let (kind, rows) = match &record.write {
        Write::Put { id, v, .. } => (if record.existed { b'U' } else { b'I' }, new(*id, *v)),
        Write::Move { from, id, v } => (b'U', [old(*from), new(*id, *v)].concat()),
        Write::Delete(id) => (b'D', old(*id)),
        Write::Signal(kind, data) => (b'I', tuple(b'N', &["s".to_owned(), (*kind).to_owned(), data.clone()])),
        Write::Message(_) => unreachable!("a message is no change of a table"),
        Write::Truncate | Write::AddColumn => return [&b"T\0\0\0\x01\0"[..], &record.oid.to_be_bytes()].concat(),
    };
    [&[kind][..], &record.oid.to_be_bytes(), &rows].concat()
}

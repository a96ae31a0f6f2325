//! Parses signals, such as the rows of the signal table.

use levada_table_sync::{
    AnnouncementRequest, ForgetTables, LogRepair, RepairEnd, RestoreSuspicion, SuspicionKind, target::Confirmation,
};
use serde_json::{Value, json};

/// The maximum number of tables that may wait to be read.
const MAX_WAITING_TABLES: usize = 10_000;
/// The maximum bytes of their names and conditions. They are in every offset, which must fit one record.
const MAX_WAITING_BYTES: usize = 512 << 10;

/// A table that a snapshot was requested for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TableRequest {
    /// Table, `schema.table`.
    pub table: String,
    /// Condition that its rows must meet; for a blocking snapshot it may be a whole query too.
    pub filter: Option<String>,
}

impl TableRequest {
    fn bytes(&self) -> usize {
        self.table.len() + self.filter.as_ref().map_or(0, String::len)
    }

    /// The form that is stored in an offset.
    pub fn to_json(&self) -> Value {
        json!({ "table": self.table, "filter": self.filter })
    }

    /// Parses the stored form.
    pub fn from_json(value: &Value) -> Option<Self> {
        let filter = value.get("filter").and_then(Value::as_str).map(str::to_owned);
        Some(Self { table: value.get("table")?.as_str()?.to_owned(), filter })
    }
}

/// Tables that a signal names, and which of their rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// Patterns of `schema.table`.
    pub tables: Vec<String>,
    /// Conditions on rows. The first that matches a table applies to it.
    pub conditions: Vec<Condition>,
    /// Set if a user has confirmed that the rows may replace those of a mirror's copies.
    pub confirmation: Option<Confirmation>,
    /// Whether that user also wants each table in the topic of its present name.
    pub renames_topics: bool,
    /// What the worker's resynchronization has to send to a change log, if it says so.
    pub log_repair: Option<LogRepair>,
}

/// A condition on the rows of tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Pattern of `schema.table`.
    pub table: String,
    /// Condition that the rows must meet; for a blocking snapshot it may be a whole query too.
    pub filter: String,
}

impl Request {
    /// Parses a signal's data.
    fn parse(data: &Value) -> Result<Self, String> {
        let tables = names(data);
        if tables.is_empty() {
            return Err("it names no data-collections".to_owned());
        }
        if tables.len() > MAX_WAITING_TABLES {
            return Err(format!("it names more than {MAX_WAITING_TABLES} data-collections"));
        }
        let mut conditions = Vec::new();
        let many = data.get("additional-conditions").filter(|many| !many.is_null());
        for one in many.map_or(Ok(&Vec::new()), |many| many.as_array().ok_or(CONDITIONS))? {
            let text = |key: &str| one.get(key).and_then(Value::as_str).map(str::trim).filter(|text| !text.is_empty());
            let (table, filter) = text("data-collection").zip(text("filter")).ok_or(CONDITIONS)?;
            conditions.push(Condition { table: table.to_owned(), filter: filter.to_owned() });
        }
        // The older form applies to all tables.
        if let Some(filter) = data.get("additional-condition").filter(|filter| !filter.is_null()) {
            let filter = filter.as_str().ok_or("its additional-condition is not a string")?.trim();
            let of = |table: &String| Condition { table: table.clone(), filter: filter.to_owned() };
            conditions.extend(tables.iter().filter(|_| !filter.is_empty()).map(of));
        }
        for pattern in tables.iter().chain(conditions.iter().map(|condition| &condition.table)) {
            crate::pattern::check_pattern(pattern)?;
        }

        let confirmation = Confirmation::of(data);
        let renames_topics = confirmation.is_some() && data[Confirmation::RENAME_TOPIC] == true;
        Ok(Self { tables, conditions, confirmation, renames_topics, log_repair: LogRepair::of(data) })
    }
}

/// The error message for malformed conditions.
const CONDITIONS: &str = "its additional-conditions are not a list of {\"data-collection\": ..., \"filter\": ...}";

/// `data-collections` of a signal.
fn names(data: &Value) -> Vec<String> {
    let names = data.get("data-collections").and_then(Value::as_array).into_iter().flatten();
    names.filter_map(|name| name.as_str().map(|name| name.trim().to_owned())).collect()
}

/// Collects the tables that a signal requests, within the limits.
#[derive(Debug)]
pub struct Gathering {
    tables: Vec<TableRequest>,
    count: usize,
    bytes: usize,
}

impl Gathering {
    /// Starts with the capacity that the already waiting tables leave.
    pub fn after<'a>(waiting: impl IntoIterator<Item = &'a TableRequest>) -> Self {
        let (count, bytes) =
            waiting.into_iter().fold((0, 0), |(count, bytes), requested| (count + 1, bytes + requested.bytes()));
        Self { tables: Vec::new(), count, bytes }
    }

    /// Adds a table. Fails if it exceeds a limit.
    pub fn push(&mut self, table: &str, filter: Option<&str>) -> Result<(), String> {
        let requested = TableRequest { table: table.to_owned(), filter: filter.map(str::to_owned) };
        self.count += 1;
        self.bytes += requested.bytes();
        if self.count > MAX_WAITING_TABLES || self.bytes > MAX_WAITING_BYTES {
            return Err(format!(
                "more than {MAX_WAITING_TABLES} tables, or {MAX_WAITING_BYTES} bytes of their names and conditions, would wait to \
                 be read; name fewer data-collections, or ask again when those before are read"
            ));
        }
        self.tables.push(requested);
        Ok(())
    }

    /// The added tables.
    pub fn tables(self) -> Vec<TableRequest> {
        self.tables
    }
}

/// Keys of a table that a verification has found to differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// Table, `schema.table`.
    pub table: String,
    /// The text of each key's columns.
    pub keys: Vec<Vec<String>>,
}

impl Repair {
    fn parse(data: &Value) -> Option<Self> {
        let keys: Vec<Vec<String>> = serde_json::from_value(data.get("keys")?.clone()).ok()?;
        let table = data.get("data-collection")?.as_str()?.to_owned();
        (!keys.is_empty()).then_some(Self { table, keys })
    }
}

/// The action of a signal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Read tables while the stream continues.
    Execute(Request),
    /// Read tables while the stream is paused.
    Block(Request),
    /// Stop reading these tables, or all tables if the list is empty.
    Stop(Vec<String>),
    /// Pause the incremental snapshot.
    Pause,
    /// Resume the incremental snapshot.
    Resume,
    /// Log a message.
    Log(String),
    /// Read keys again, and delete those that are absent.
    Repair(Repair),
    /// Scan a mirror's catalog now, unless a scan has begun after this log position.
    Scan(u64),
    /// Record that a table's copies may have the only good rows, or that they are equal again.
    SuspectRestore(RestoreSuspicion),
    /// Write the end marker of a table whose repair has ended.
    EndRepair(RepairEnd),
    /// Announce an empty table again.
    Announce(AnnouncementRequest),
    /// Delete the offsets of dropped tables.
    Forget(ForgetTables),
}

impl Signal {
    /// The JSON of [`Self::Scan`].
    pub fn scan_text(position: u64) -> String {
        serde_json::json!({ "type": "levada-scan", "data": { "position": position } }).to_string()
    }

    /// Parses a signal. Returns `None` for an unknown type, and an error for invalid data.
    pub fn parse(kind: &str, data: Option<&str>) -> Result<Option<Self>, String> {
        let data: Value = match data.map(str::trim).filter(|data| !data.is_empty()) {
            None => Value::Null,
            Some(data) => serde_json::from_str(data).map_err(|_| "its data is not valid JSON".to_owned())?,
        };
        if let Some(kind) = SuspicionKind::of(kind) {
            let suspicion = RestoreSuspicion::of(kind, &data).ok_or("it needs a table and a revision")?;
            return Ok(Some(Self::SuspectRestore(suspicion)));
        }

        let way = data.get("type").and_then(Value::as_str).unwrap_or("incremental");
        let blocks = way.eq_ignore_ascii_case("blocking");
        Ok(Some(match kind {
            "execute-snapshot" => {
                if !blocks && !way.eq_ignore_ascii_case("incremental") {
                    return Err(format!("snapshots of type {way} do not exist; use incremental or blocking"));
                }
                if data.get("surrogate-key").is_some_and(|key| !key.is_null()) {
                    return Err("surrogate keys do not exist yet; use message.key.columns".to_owned());
                }
                let requested = Request::parse(&data)?;
                if blocks { Self::Block(requested) } else { Self::Execute(requested) }
            }
            "stop-snapshot" | "pause-snapshot" | "resume-snapshot" if blocks => {
                return Err(
                    "a blocking snapshot ends by itself; only incremental ones are paused or stopped".to_owned()
                );
            }
            RepairEnd::SIGNAL_TYPE => Self::EndRepair(RepairEnd::of(&data).ok_or("it needs a table and a revision")?),
            AnnouncementRequest::SIGNAL_TYPE => {
                Self::Announce(AnnouncementRequest::of(&data).ok_or("it needs a table and a version")?)
            }
            ForgetTables::SIGNAL_TYPE => Self::Forget(ForgetTables::of(&data).ok_or("it needs a list of topics")?),
            "levada-scan" => Self::Scan(data.get("position").and_then(Value::as_u64).unwrap_or(0)),
            "stop-snapshot" => Self::Stop(names(&data)),
            "repair" => Self::Repair(Repair::parse(&data).ok_or("it needs a data-collection and a list of keys")?),
            "pause-snapshot" => Self::Pause,
            "resume-snapshot" => Self::Resume,
            "log" => Self::Log(data.get("message").and_then(Value::as_str).unwrap_or_default().to_owned()),
            _ => return Ok(None),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_confirmed_request_that_says_so_renames_topics() {
        for (is_confirmed, is_wanted, expected) in [(true, true, true), (true, false, false), (false, true, false)] {
            let mut data = json!({ "data-collections": ["public.t"], "levada_confirmed": is_confirmed });
            data[Confirmation::RENAME_TOPIC] = is_wanted.into();

            assert_eq!(Request::parse(&data).unwrap().renames_topics, expected);
        }
    }

    #[test]
    fn debeziums_signals_are_understood() {
        let data = r#"{"data-collections": ["public.t", "public.u"], "type": "incremental",
            "additional-conditions": [{"data-collection": "public.u", "filter": "id > 5"}]}"#;
        let condition = |table: &str| Condition { table: table.to_owned(), filter: "id > 5".to_owned() };
        let tables = vec!["public.t".to_owned(), "public.u".to_owned()];
        let expected = Signal::Execute(Request {
            tables: tables.clone(),
            conditions: vec![condition("public.u")],
            ..Request::default()
        });
        assert_eq!(Signal::parse("execute-snapshot", Some(data)).unwrap(), Some(expected));
        assert_eq!(Signal::parse("stop-snapshot", Some("{}")).unwrap(), Some(Signal::Stop(Vec::new())));
        assert_eq!(Signal::parse("anything", None).unwrap(), None);
        let data = r#"{"data-collections": ["public.t"], "type": "BLOCKING"}"#;
        let expected = Signal::Block(Request {
            tables: vec!["public.t".to_owned()],
            conditions: Vec::new(),
            ..Request::default()
        });
        assert_eq!(Signal::parse("execute-snapshot", Some(data)).unwrap(), Some(expected));
        assert!(Signal::parse("stop-snapshot", Some(data)).is_err());
        let data = r#"{"data-collections": ["public.t", "public.u"], "additional-condition": "id > 5"}"#;
        let conditions = vec![condition("public.t"), condition("public.u")];
        let expected = Signal::Execute(Request { tables, conditions, ..Request::default() });
        assert_eq!(Signal::parse("execute-snapshot", Some(data)).unwrap(), Some(expected), "the older form");
        for wrong in
            [r#"{"a.b": "id > 5"}"#, r#"[{"data-collection": "a.b"}]"#, r#"[{"data-collection": "(", "filter": "x"}]"#]
        {
            let data = format!(r#"{{"data-collections": ["a.b"], "additional-conditions": {wrong}}}"#);
            assert!(Signal::parse("execute-snapshot", Some(&data)).is_err(), "{wrong}");
        }
        for data in ["", "x", r#"{"data-collections": ["a.b"], "type": "whole"}"#] {
            assert!(Signal::parse("execute-snapshot", Some(data)).is_err(), "{data}");
        }
    }

    #[test]
    fn waiting_tables_are_bounded_by_the_offset_size() {
        let mut waiting = Gathering::after(&[]);
        for number in 0..MAX_WAITING_TABLES {
            waiting.push(&format!("s.t{number}"), None).unwrap();
        }
        assert!(waiting.push("s.more", None).unwrap_err().contains("10000 tables"));
        let mut more = Gathering::after(&waiting.tables());
        assert!(more.push("s.more", None).is_err(), "those before count");
        let filter = "x".repeat(MAX_WAITING_BYTES / 2);
        let mut long = Gathering::after(&[]);
        long.push("a.b", Some(&filter)).unwrap();
        assert!(long.push("a.c", Some(&filter)).is_err());
        let names = vec!["a.b"; MAX_WAITING_TABLES + 1];
        let data = json!({ "data-collections": names }).to_string();
        assert!(Signal::parse("execute-snapshot", Some(&data)).unwrap_err().contains("10000"));
    }
}

//! One diagnostic: its fields, its identity and its rendering.

use super::{
    kind::{DiagnosticKind, Impact},
    remedy::Remedy,
};
use crate::{
    Problem, Severity,
    problem::{MAX_PROBLEMS, truncate},
};
use serde::{Deserialize, Serialize};
use std::{fmt, hash::Hasher};

/// The limits on the remedies of one diagnostic (invariant 9).
const MAX_REMEDIES: usize = 8;
const MAX_REMEDY_BYTES: usize = 16 << 10;
const MAX_KIND_BYTES: usize = 64;

/// A problem of a task or of a configuration. No field may contain a secret (invariant 12).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Diagnostic {
    /// How much of a task's work it blocks. Validation ignores this.
    pub severity: Severity,
    /// What kind of problem it is.
    #[serde(default)]
    pub kind: DiagnosticKind,
    /// The table concerned.
    pub table: Option<String>,
    /// The topic concerned.
    pub topic: Option<String>,
    /// The configuration key concerned.
    pub key: Option<String>,
    /// The task that has reported it. The runtime sets this.
    pub task: Option<usize>,
    /// Distinguishes it from other problems with the same kind and subject, which a user may have dismissed.
    pub occurrence: Option<String>,
    /// Names what it is about, if the table and the topic do not. The worker stores one report for each kind and series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<String>,
    /// Whether its reporter has [seen wrong or missing data](Self::observed).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_observed: bool,
    /// What is wrong, in one line that names the subject.
    pub message: String,
    /// What the user can run.
    #[serde(default)]
    pub remedies: Vec<Remedy>,
}

impl Diagnostic {
    /// A diagnostic without a kind, a subject or a remedy.
    pub fn new(severity: Severity, message: impl Into<String>) -> Self {
        Self {
            severity,
            kind: DiagnosticKind::OTHER,
            table: None,
            topic: None,
            key: None,
            task: None,
            occurrence: None,
            series: None,
            is_observed: false,
            message: message.into(),
            remedies: Vec::new(),
        }
    }

    /// A problem that blocks no records.
    pub fn note(message: impl Into<String>) -> Self {
        Self::new(Severity::Note, message)
    }

    /// A problem that blocks some records.
    pub fn degraded(message: impl Into<String>) -> Self {
        Self::new(Severity::Degraded, message)
    }

    /// A problem that blocks all records.
    pub fn stalled(message: impl Into<String>) -> Self {
        Self::new(Severity::Stalled, message)
    }

    /// Replaces the severity.
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Sets the kind.
    pub fn with_kind(self, kind: DiagnosticKind) -> Self {
        Self { kind, ..self }
    }

    /// Names the table concerned.
    pub fn with_table(self, table: impl Into<String>) -> Self {
        Self { table: Some(table.into()), ..self }
    }

    /// Names the topic concerned.
    pub fn with_topic(self, topic: impl Into<String>) -> Self {
        Self { topic: Some(topic.into()), ..self }
    }

    /// Names the configuration key concerned.
    pub fn with_key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Names the task that has reported it.
    pub fn with_task(self, task: usize) -> Self {
        Self { task: Some(task), ..self }
    }

    /// Sets what distinguishes this occurrence, such as the position of a gap.
    pub fn with_occurrence(self, occurrence: impl Into<String>) -> Self {
        Self { occurrence: Some(occurrence.into()), ..self }
    }

    /// Sets the [series](Self::series), which is not part of the [id](Self::id).
    pub fn with_series(self, series: impl Into<String>) -> Self {
        Self { series: Some(series.into()), ..self }
    }

    /// States that data is wrong or missing, and not merely at risk. The connector is then not healthy (invariant 11).
    ///
    /// A user may accept the damage by dismissing the report. So `occurrence` must stay the same while the same damage
    /// is reported, and differ for the next one. A loss that the user has configured stays a [note](Self::note).
    pub fn observed(self, occurrence: impl Into<String>) -> Self {
        Self { severity: self.severity.max(Severity::Degraded), is_observed: true, ..self.with_occurrence(occurrence) }
    }

    /// Adds a remedy.
    pub fn with_remedy(mut self, remedy: Remedy) -> Self {
        self.remedies.push(remedy);
        self
    }

    /// Whether it puts data or a database at risk.
    pub fn has_impact(&self) -> bool {
        self.kind.impact() != Impact::None
    }

    /// The name by which users dismiss it, which is the same in every process and release. It depends on the kind, the subject and
    /// the occurrence. If these are not specific, it also depends on the message, apart from the numbers in it.
    pub fn id(&self) -> String {
        let mut hasher = fnv::FnvHasher::default();
        let subject = [&self.table, &self.topic, &self.occurrence];
        for part in subject.into_iter().chain([&self.key]) {
            hasher.write(part.as_deref().unwrap_or_default().as_bytes());
            hasher.write(&[0xff]);
        }
        if self.kind == DiagnosticKind::OTHER || subject.iter().all(|part| part.is_none()) {
            let is_number = |word: &&str| !word.contains(char::is_alphabetic);
            self.message.split(' ').filter(|word| !is_number(word)).for_each(|word| hasher.write(word.as_bytes()));
        }
        let hash = hasher.finish();
        format!("{}-{:08x}", self.kind.name(), (hash ^ (hash >> 32)) as u32)
    }

    /// Every string that could hold a secret, so that a runtime can mask it.
    pub fn strings_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let subject = [&mut self.table, &mut self.topic, &mut self.key, &mut self.occurrence, &mut self.series];
        let remedies = self.remedies.iter_mut().flat_map(Remedy::strings_mut);
        subject.into_iter().flatten().chain([&mut self.message]).chain(remedies)
    }

    /// Truncates a list to its limits, keeping the most severe entries. An oversized remedy is dropped, because a part of it
    /// could be harmful to run.
    pub fn bounded(mut all: Vec<Self>) -> Vec<Self> {
        if all.len() > MAX_PROBLEMS {
            all.sort_by_key(|one| std::cmp::Reverse(one.severity));
            all.truncate(MAX_PROBLEMS);
        }
        for one in &mut all {
            let mut remedies = std::mem::take(&mut one.remedies);
            one.strings_mut().for_each(truncate);
            remedies.truncate(MAX_REMEDIES);
            remedies.retain(|remedy| remedy.to_string().len() <= MAX_REMEDY_BYTES);
            one.remedies = remedies;
            if one.kind.name().len() > MAX_KIND_BYTES {
                one.kind = DiagnosticKind::OTHER;
            }
        }
        all
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(task) = self.task {
            write!(f, "task {task}: ")?;
        }
        let mut line = self.message.clone();
        for remedy in &self.remedies {
            if !line.ends_with(['.', ';']) {
                line.push(if remedy.instruction.starts_with(char::is_uppercase) { '.' } else { ';' });
            }
            line.push(' ');
            line.push_str(&remedy.to_string());
        }
        f.write_str(&line)
    }
}

impl From<Problem> for Diagnostic {
    fn from(problem: Problem) -> Self {
        Self::new(problem.severity, problem.text)
    }
}

impl From<Diagnostic> for Problem {
    fn from(diagnostic: Diagnostic) -> Self {
        Self { severity: diagnostic.severity, text: diagnostic.to_string() }
    }
}

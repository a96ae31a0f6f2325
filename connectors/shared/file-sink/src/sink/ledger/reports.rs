//! What a sink reports about its target.

use super::{decision::Mismatch, survey::LastFile};
use crate::{
    kinds::{REPEATED_RECORDS, TARGET_MISMATCH, TARGET_REPLACED, UNCHECKED_TARGET},
    sink::{
        descriptions::History,
        stamp::{Incomplete, TargetRecord},
    },
};
use levada_connector_api::{
    Diagnostic, DiagnosticKind,
    cluster::{Cluster, with_empty_start},
};

/// What the occurrence of an [`unfollowed_column`] begins with.
const UNFOLLOWED_COLUMN: &str = "unfollowed_column:";

pub(super) fn unfollowed_column(topic: &str, history: &History) -> Option<Diagnostic> {
    // No source can read a gone table again.
    let is_gone = history.descriptions.last().is_some_and(|last| last.description.is_gone);
    let position = history.gap.filter(|_| !is_gone)?;

    let report = Diagnostic::degraded(format!(
        "the files of topic {topic} may lack values, because a column cannot keep its name in them; a resynchronization \
         gives all columns their present names"
    ));

    let gap = report.with_kind(DiagnosticKind::INCOMPLETE_FILES).with_topic(topic);
    Some(gap.observed(format!("{UNFOLLOWED_COLUMN}{position}")))
}

pub(super) fn is_unfollowed_column(report: &Diagnostic) -> bool {
    report.occurrence.as_ref().is_some_and(|occurrence| occurrence.starts_with(UNFOLLOWED_COLUMN))
}

pub(super) fn incomplete(topic: &str, record: &TargetRecord) -> Option<Diagnostic> {
    let (reason, cause) = match record.incomplete? {
        Incomplete::LateStart => ("late_start", "the sink began to write them after some of the table's changes"),
        Incomplete::RecreatedTopic => ("recreated_topic", "the topic was recreated or restored"),
        Incomplete::NewTarget => ("new_target", "their folder lacks the sink's earlier files"),
        Incomplete::Restored => ("restored", "they have later changes than the restored cluster"),
        Incomplete::Skipped => ("skipped", "the sink's offset was set past changes that it had not written"),
        Incomplete::UnknownEnd => ("unknown_end", "the end of the earlier files is unknown"),
    };
    let report = Diagnostic::degraded(format!("the files of topic {topic} may lack rows, because {cause}"));
    let occurrence = format!("{reason}:{}:{}", record.id, record.recoveries);
    let gap = report.with_kind(DiagnosticKind::INCOMPLETE_FILES).with_topic(topic).observed(occurrence);

    Some(match record.empty_start {
        Some(offset) => with_empty_start(gap, offset),
        None => gap,
    })
}

/// It names no table, because it usually concerns all of them, and one command resolves it for all.
pub(super) fn mismatch(mismatch: Mismatch, cluster: &Cluster, connector: &str, used_acceptance: u32) -> Diagnostic {
    let message = match mismatch {
        Mismatch::OtherTarget => {
            "the target is not the one that has the sink's earlier files; mount or restore that one, with its \
             directory .levada-target"
        }
        Mismatch::ForeignFiles => {
            "a table's folder has files of another cluster or of an unknown sink, which may be those of another \
             database; give this sink another directory or prefix"
        }
        Mismatch::UnknownEnd => {
            "the sink cannot find where the files of an earlier sink end, so it may write changes twice; give it that \
             sink's offsets, or another directory or prefix"
        }
    };
    let instruction = "To continue here, with a new read of the tables, run";
    let remedy = cluster.accept_remedy(instruction, connector, used_acceptance);
    Diagnostic::stalled(message).with_kind(TARGET_MISMATCH).with_remedy(remedy)
}

/// It cannot be accepted: the earlier files have the same names and higher offsets, so their rows would hide the new ones.
pub(super) fn earlier_files(topic: &str, root: &str, example: &str) -> Diagnostic {
    let message = format!(
        "{root} has files that are not from the present topic {topic}, such as {example}. The topic's source does not \
         know their rows, so these could stay as duplicates or hide newer ones. Move all files out of the topic's \
         folder, or give this sink another directory or prefix. Keep the files if they have rows that the source no \
         longer has"
    );
    Diagnostic::stalled(message).with_kind(TARGET_MISMATCH).with_topic(topic)
}

pub(super) fn empty_disk(root: &str, cluster: &Cluster, connector: &str, used_acceptance: u32) -> Diagnostic {
    let message = format!(
        "directory {root} has lost both its .levada-parts and the sink's last file, as when a volume is not mounted; \
         mount or restore that one"
    );
    let remedy = cluster.accept_remedy("To continue here without the earlier files, run", connector, used_acceptance);
    Diagnostic::stalled(message).with_kind(TARGET_MISMATCH).with_remedy(remedy)
}

pub(super) fn replaced(root: &str, noticed_ms: i64) -> Diagnostic {
    let message = format!(
        "directory {root} had lost both .levada-parts and the sink's last file when the task started, and the sink \
         continues there. If a volume is not mounted, stop the sink, and move the new files to that volume. If the \
         earlier files are lost, reset the sink's offsets"
    );
    Diagnostic::note(message).with_kind(TARGET_REPLACED).with_occurrence(noticed_ms.to_string())
}

/// It names no topic, because it concerns those of the other tasks too. The worker gives each topic a gap of its own.
pub(super) fn bucket_replaced(root: &str) -> Diagnostic {
    let message = format!("its bucket was missing, and {root} now lacks its earlier files");
    let occurrence = uuid::Uuid::new_v4().simple().to_string();
    Diagnostic::degraded(message).with_kind(DiagnosticKind::INCOMPLETE_FILES).observed(occurrence)
}

pub(super) fn unchecked() -> Diagnostic {
    let message = "the sink lacks a permission to list its target, or to read or write .levada-target in it, so it may \
                   write records twice after a restore or under a new name; in a bucket, grant s3:ListBucket, \
                   s3:GetObject and s3:PutObject, or Google's role Storage Object User, or Azure's role Storage Blob \
                   Data Contributor";
    Diagnostic::note(message).with_kind(UNCHECKED_TARGET)
}

pub(super) fn repeated(topic: &str, last: LastFile) -> Diagnostic {
    let message = format!("some records of topic {topic} may be in two files, because a file does not state its end");
    let occurrence = format!("{}+{}", last.base, last.start);
    Diagnostic::note(message).with_kind(REPEATED_RECORDS).with_topic(topic).with_occurrence(occurrence)
}

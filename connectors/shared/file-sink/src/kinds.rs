//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Sinks of files and objects";
    includes = [];

    /// The bucket of a sink with `preset=changes` does not exist. Restore it, or create it again. The report ends when the
    /// sink finds the bucket. If that lacks `.levada-target`, all tables are written again.
    pub(crate) BUCKET_MISSING = "bucket_missing", MissingData, AtDismissal;

    /// A sink may have written some records to two files, because an earlier file does not state its end. Readers
    /// should deduplicate them. An HTTP source reports the same kind when a list has more records
    /// than it remembers, so that unchanged ones are sent again. That report ends when you raise the limit that it
    /// names.
    pub REPEATED_RECORDS = "repeated_records", WrongData, AtDismissal => CannotKnow("which records have arrived before");

    /// With `{{key}}` in `file.name.template`, records of several topics can get the same object name, and then replace
    /// each other. Put `{{topic}}` into the template.
    pub(crate) SHARED_NAME = "shared_object_name", MissingData, WithCondition;

    /// The sink's directory or prefix [is not the one that it has written
    /// to](../guides/file-targets.md#the-folders-of-a-change-log), or has files that the sink cannot continue, such as
    /// those of another cluster. The sink is stalled. Mount the right volume, or choose another place. To continue
    /// there with a new read of the tables, run the command in the report. With `preset=table`, the folder has [the files
    /// of another topic](presets.md#a-target-with-earlier-rows), which you must move away first.
    pub(crate) TARGET_MISMATCH = "target_mismatch", MissingData, WithCondition;

    /// The sink's directory [was found without its earlier files](../guides/file-targets.md#an-empty-disk). With
    /// `path.on.empty=continue`, the sink continues there. If a volume is not mounted, stop the sink and move the new files to that volume. If the
    /// earlier files are lost, reset the sink's offsets.
    pub(crate) TARGET_REPLACED = "target_replaced", MissingData, AtDismissal => TableStops | AcceptedWith("path.on.empty");

    /// The sink may not list its target, or read or write `.levada-target` in it, so it may write records twice after a
    /// restore or under a new name. In a bucket, grant `s3:ListBucket`, `s3:GetObject` and `s3:PutObject`, or
    /// Google's role Storage Object User, or Azure's role Storage Blob Data Contributor.
    pub(crate) UNCHECKED_TARGET = "unchecked_target", WrongData, WithCondition
        => CannotKnow("what a target has that it may not read");
}

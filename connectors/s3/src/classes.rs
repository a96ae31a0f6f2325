//! The connector classes. Each combines a dialect with the keys of one cloud.
//!
//! The library in `plugin/` exports them by their positions.

use crate::config::{
    AivenAzureSink, AivenAzureSource, AivenGcsSink, AivenS3Sink, AivenS3Source, ConfluentAzureSink,
    ConfluentAzureSource, ConfluentGcsSink, ConfluentGcsSource, ConfluentS3Sink, ConfluentS3Source, DataLakeSink,
    SinkClass, SourceClass,
};

pub(crate) static SINKS: [SinkClass; 7] = [
    SinkClass::confluent::<ConfluentS3Sink>(
        "io.confluent.connect.s3.S3SinkConnector",
        &["S3Sink", "s3-sink", "levada.S3Sink"],
    ),
    SinkClass::aiven::<AivenS3Sink>(
        "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector",
        &["AivenKafkaConnectS3SinkConnector", "levada.AivenS3Sink"],
    ),
    SinkClass::confluent::<ConfluentGcsSink>(
        "io.confluent.connect.gcs.GcsSinkConnector",
        &["GcsSink", "gcs-sink", "levada.GcsSink"],
    ),
    SinkClass::aiven::<AivenGcsSink>("io.aiven.kafka.connect.gcs.GcsSinkConnector", &["levada.AivenGcsSink"]),
    SinkClass::confluent::<ConfluentAzureSink>(
        "io.confluent.connect.azure.blob.AzureBlobStorageSinkConnector",
        &["AzureBlobSink", "azure-blob-sink", "levada.AzureBlobSink"],
    ),
    SinkClass::confluent::<DataLakeSink>(
        "io.confluent.connect.azure.datalake.gen2.AzureDataLakeGen2SinkConnector",
        &["levada.AzureDataLakeSink"],
    ),
    SinkClass::aiven::<AivenAzureSink>(
        "io.aiven.kafka.connect.azure.sink.AzureBlobSinkConnector",
        &["levada.AivenAzureBlobSink"],
    ),
];

pub(crate) static SOURCES: [SourceClass; 5] = [
    SourceClass::confluent::<ConfluentS3Source>(
        "io.confluent.connect.s3.source.S3SourceConnector",
        &["S3Source", "s3-source", "levada.S3Source"],
    ),
    SourceClass::aiven::<AivenS3Source>(
        "io.aiven.kafka.connect.s3.source.S3SourceConnector",
        &["levada.AivenS3Source"],
    ),
    SourceClass::confluent::<ConfluentGcsSource>(
        "io.confluent.connect.gcs.GcsSourceConnector",
        &["GcsSource", "gcs-source", "levada.GcsSource"],
    ),
    SourceClass::confluent::<ConfluentAzureSource>(
        "io.confluent.connect.azure.blob.storage.AzureBlobStorageSourceConnector",
        &["AzureBlobSource", "azure-blob-source", "levada.AzureBlobSource"],
    ),
    SourceClass::aiven::<AivenAzureSource>(
        "io.aiven.kafka.connect.azure.source.AzureBlobSourceConnector",
        &["levada.AivenAzureBlobSource"],
    ),
];

// The connectors by system and job. A job lists its classes, the default first; the others differ in their configuration keys.

const simpleName = name => name.split(".").at(-1);

const SPOOL = name => `com.github.jcustenborder.kafka.connect.spooldir.SpoolDir${name}SourceConnector`;
const JDBC_SOURCES = { "io.confluent.connect.jdbc.JdbcSourceConnector": "Confluent", "io.aiven.connect.jdbc.JdbcSourceConnector": "Aiven" };
const JDBC_SINKS = { "io.confluent.connect.jdbc.JdbcSinkConnector": "Confluent", "io.aiven.connect.jdbc.JdbcSinkConnector": "Aiven" };
const DEBEZIUM_SINK = { "io.debezium.connector.jdbc.JdbcSinkConnector": "Debezium" };
const SINK_FORMATS = ["JsonFormat", "AvroFormat", "ParquetFormat", "CsvFormat", "ByteArrayFormat"];
const SOURCE_FORMATS = ["json.JsonFormat", "avro.AvroFormat", "parquet.ParquetFormat", "bytearray.ByteArrayFormat", "string.StringFormat"]
  .map(name => `io.confluent.connect.s3.format.${name}`).concat("CsvFormat");
const PARTITIONERS = ["Default", "Flat", "Field", "TimeBased", "Daily", "Hourly"].map(name => `${name}Partitioner`);
const STORAGE_CHOICES = { preset: ["changes", "table", "json"], "format.class": SINK_FORMATS, "partitioner.class": PARTITIONERS };

/** The databases share their classes: `connection.url` selects one. */
const database = (id, system, url, sinks) => [
  { id: `${id}-query`, system, job: "Query", about: "Polls tables or a query for new and changed rows.", classes: JDBC_SOURCES, url },
  { id: `${id}-sink`, system, job: "Tables", about: "Inserts, upserts and deletes rows; can create tables.", classes: sinks, url },
];

const cdc = (id, system, name) => ({ id: `${id}-cdc`, system, job: "CDC", about: "Takes a snapshot, then streams every insert, update and delete.",
  classes: { [`io.debezium.connector.${id}.${name}`]: "Debezium" } });

const JOBS = [
  cdc("postgresql", "PostgreSQL", "PostgresConnector"),
  ...database("postgresql", "PostgreSQL", "jdbc:postgresql://HOST:5432/DATABASE", { ...DEBEZIUM_SINK, ...JDBC_SINKS }),
  cdc("mysql", "MySQL", "MySqlConnector"),
  ...database("mysql", "MySQL", "jdbc:mysql://HOST:3306/DATABASE", { ...DEBEZIUM_SINK, ...JDBC_SINKS }),
  cdc("mariadb", "MariaDB", "MariaDbConnector"),
  ...database("mariadb", "MariaDB", "jdbc:mariadb://HOST:3306/DATABASE", { ...DEBEZIUM_SINK, ...JDBC_SINKS }),
  ...database("sqlite", "SQLite", "jdbc:sqlite:/PATH/TO/FILE.db", JDBC_SINKS),
  { id: "s3-source", system: "S3", job: "Objects", about: "Reads the objects of a bucket, or restores a backup.",
    classes: { "io.confluent.connect.s3.source.S3SourceConnector": "Confluent", "io.aiven.kafka.connect.s3.source.S3SourceConnector": "Aiven" },
    choices: { "format.class": SOURCE_FORMATS } },
  { id: "s3-sink", system: "S3", job: "Objects", about: "Writes Parquet, Avro, JSON or CSV objects to a bucket.",
    classes: { "io.confluent.connect.s3.S3SinkConnector": "Confluent", "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector": "Aiven" }, choices: STORAGE_CHOICES },
  { id: "gcs-source", system: "Google Cloud Storage", job: "Objects", about: "Reads the objects of a bucket, or restores a backup.",
    classes: { "io.confluent.connect.gcs.GcsSourceConnector": "Confluent" }, choices: { "format.class": SOURCE_FORMATS.map(simpleName) } },
  { id: "gcs-sink", system: "Google Cloud Storage", job: "Objects", about: "Writes Parquet, Avro, JSON or CSV objects to a bucket.",
    classes: { "io.confluent.connect.gcs.GcsSinkConnector": "Confluent", "io.aiven.kafka.connect.gcs.GcsSinkConnector": "Aiven" }, choices: STORAGE_CHOICES },
  { id: "azure-source", system: "Azure", job: "Blobs", about: "Reads the blobs of a container, or restores a backup.",
    classes: { "io.confluent.connect.azure.blob.storage.AzureBlobStorageSourceConnector": "Confluent",
      "io.aiven.kafka.connect.azure.source.AzureBlobSourceConnector": "Aiven" },
    choices: { "format.class": SOURCE_FORMATS.map(simpleName) } },
  { id: "azure-sink", system: "Azure", job: "Blobs", about: "Writes Parquet, Avro, JSON or CSV blobs to a container.",
    classes: { "io.confluent.connect.azure.blob.AzureBlobStorageSinkConnector": "Confluent",
      "io.confluent.connect.azure.datalake.gen2.AzureDataLakeGen2SinkConnector": "Confluent, Data Lake Storage",
      "io.aiven.kafka.connect.azure.sink.AzureBlobSinkConnector": "Aiven" },
    choices: STORAGE_CHOICES },
  { id: "iceberg-sink", system: "Iceberg", job: "Tables", about: "Appends to Apache Iceberg tables, or mirrors a database into them.",
    classes: { "org.apache.iceberg.connect.IcebergSinkConnector": "Apache Iceberg" } },
  { id: "http-source", system: "HTTP", job: "Poll an API", about: "Polls a JSON API and follows its pagination.",
    classes: { HttpSource: "Levada", "io.confluent.connect.http.HttpSourceConnector": "Confluent", "com.github.castorm.kafka.connect.http.HttpSourceConnector": "Castorm" } },
  { id: "webhook", system: "HTTP", job: "Webhook", about: "Receives requests and verifies their signatures.", classes: { WebhookSource: "Levada" } },
  { id: "http-sink", system: "HTTP", job: "Requests", about: "Sends records to an API, singly or in batches.",
    classes: { "io.confluent.connect.http.HttpSinkConnector": "Confluent", "io.aiven.kafka.connect.http.HttpSinkConnector": "Aiven" } },
  { id: "tail", system: "Files", job: "Tail", about: "Follows growing files such as logs, a record per line.",
    classes: { FileSource: "Levada", "org.apache.kafka.connect.file.FileStreamSourceConnector": "Apache Kafka" } },
  { id: "import", system: "Files", job: "Import a directory", about: "Reads CSV, JSON, Avro, Parquet or Excel files as they arrive.", variant: "File format",
    classes: { DirectorySource: "Any, with detected types",
      [SPOOL("Csv")]: "CSV", [SPOOL("Json")]: "JSON with a schema", [SPOOL("SchemaLessJson")]: "JSON without a schema", [SPOOL("Avro")]: "Avro",
      ParquetDirectorySource: "Parquet", ExcelDirectorySource: "Excel", [SPOOL("LineDelimited")]: "Lines", [SPOOL("BinaryFile")]: "Binary" } },
  { id: "directory-sink", system: "Files", job: "Directory", about: "Writes partitioned Parquet, Avro, JSON or CSV files.", classes: { DirectorySink: "Levada" }, choices: STORAGE_CHOICES },
  { id: "file-sink", system: "Files", job: "One file", about: "Appends a line per record.",
    classes: { FileSink: "Levada", "org.apache.kafka.connect.file.FileStreamSinkConnector": "Apache Kafka" } },
];

/** The jobs that `plugins`, the node's, can do. A plugin from a library is a job of its own. */
export function jobs(plugins) {
  const types = new Map(plugins.map(plugin => [plugin.class, plugin.type]));
  const builtIn = JOBS.flatMap(job => {
    const classes = Object.entries(job.classes).filter(([name]) => types.has(name));
    return classes.length ? [{ ...job, classes, type: types.get(classes[0][0]) }] : [];
  });
  const others = plugins.filter(plugin => !JOBS.some(job => Object.hasOwn(job.classes, plugin.class)));
  return [...builtIn, ...others.map(({ class: name, type }) => ({ id: name, system: simpleName(name), job: "Plugin", about: name, classes: [[name, name]], type }))];
}

/** The plugin that a `connector.class` names. */
export function findPlugin(plugins, name) {
  const names = plugin => [plugin.class, ...plugin.aliases, simpleName(plugin.class), simpleName(plugin.class).replace(/Connector$/, "")];
  return plugins.find(plugin => plugin.class === name.trim()) ?? plugins.find(plugin => names(plugin).includes(name.trim()));
}

/** Values for keys whose definition lists none. */
export const choicesOf = name => JOBS.find(job => Object.hasOwn(job.classes, name))?.choices ?? {};

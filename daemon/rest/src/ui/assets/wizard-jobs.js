// The jobs of "New pipeline": the classes that each one offers, their presets, and the keys that connect them.
import { h } from "./dom.js";

const DIRECTORY = { title: "Directory", about: "Parquet files on the node", class: "DirectorySink" };
const BUCKETS = [
  { title: "S3 bucket", about: "Parquet objects, also in compatible stores", class: "S3Sink" },
  { title: "Google Cloud Storage", about: "Parquet objects", class: "GcsSink" },
  { title: "Azure Blob Storage", about: "Parquet blobs, also in Data Lake Storage", class: "AzureBlobSink" },
];

const forLoader = target => ({ ...target, about: `For a loader: ${target.about}` });

/** Both have one class, and `keys` selects what it writes. */
const ICEBERG = [
  {
    title: "Iceberg current tables",
    about: "For queries: each table's current rows, on disk or in a bucket",
    class: "IcebergSink",
    keys: { "iceberg.tables.upsert-mode-enabled": "true" },
  },
  { title: "Iceberg history", about: "For audits: every change of each table", class: "IcebergSink" },
];

/** The databases share a class, and the URL selects one. */
const sqlTable = (title, url) => ({
  title,
  about: "Creates the table with the pipeline's name, and keeps it up to date",
  class: "io.confluent.connect.jdbc.JdbcSinkConnector",
  examples: { "connection.url": url },
});

/** An answer without a value leaves the key to the preset. */
const ON_CHANGE = {
  key: "file.on.change",
  title: "What does a file mean that changes under the same name?",
  answers: [
    { value: null, title: "Not sure", about: "A correction, but you are asked if no row stays. Files that are moved away always add." },
    { value: "replace", title: "A correction", about: "Its rows replace those of the earlier version." },
    { value: "add", title: "New rows", about: "The earlier rows stay, as for a daily export.csv." },
  ],
};

export const JOBS = {
  database: {
    title: "Database to files",
    about: "Writes every row, and then every change, exactly once. The files follow migrations.",
    from: "PostgreSQL, MySQL, MariaDB",
    to: "Directory, S3, GCS, Azure, Iceberg",
    href: "#/new-pipeline/database",
    hasTables: true,
    sources: [
      {
        title: "PostgreSQL",
        about: "Logical replication",
        class: "PostgresConnector",
        hasScript: true,
        footprint: "The database gets a replication slot and a publication. Removing the pipeline drops what it has created.",
      },
      { title: "MySQL", about: "The binary log", class: "MySqlConnector" },
      { title: "MariaDB", about: "The binary log", class: "MariaDbConnector" },
    ],
    targets: [forLoader(DIRECTORY), ...BUCKETS.map(forLoader), ...ICEBERG],
    sourceKeys: name => ({ preset: "changes", "topic.prefix": name, "commit.interval.ms": "1000" }),
    sinkKeys: name => ({ preset: "changes", "topics.regex": `${name}[.].*` }),
  },
  mirror: {
    title: "Mirror a database",
    about: "Keeps a copy equal to its source, also through migrations, and can verify every row.",
    from: "PostgreSQL, MySQL, MariaDB",
    to: "SQL database, Iceberg",
    href: "#/new-mirror",
  },
  folder: {
    title: "Folder to files or a table",
    about: "Imports each file as it arrives, and detects its format and the types of its columns.",
    from: "CSV, xlsx, JSON, Parquet",
    to: "Directory, S3, GCS, Azure, SQL table",
    href: "#/new-pipeline/folder",
    hasTables: false,
    sourceQuestions: [ON_CHANGE],
    sources: [
      { title: "Local folder", about: "Files on the node", class: "DirectorySource" },
      { title: "S3 bucket", about: "Objects below a prefix", class: "S3Source" },
      { title: "Google Cloud Storage", about: "Objects below a prefix", class: "GcsSource" },
      { title: "Azure Blob Storage", about: "Blobs below a prefix", class: "AzureBlobSource" },
    ],
    targets: [
      DIRECTORY,
      ...BUCKETS,
      sqlTable("PostgreSQL", "jdbc:postgresql://HOST:5432/DATABASE"),
      sqlTable("MySQL or MariaDB", "jdbc:mysql://HOST:3306/DATABASE"),
      sqlTable("SQLite", "jdbc:sqlite:/PATH/TO/FILE.db"),
    ],
    sourceKeys: name => ({ preset: "table", topic: name }),
    sinkKeys: name => ({ preset: "table", topics: name }),
  },
};

/** A link to each job. */
export function jobCards() {
  const card = ({ title, about, from, to, href }) => h("li", {}, h("a.card.job", { href },
    h("strong", {}, title), " ",
    h("span.soft", {}, about), " ",
    h("dl.pairs.small", {}, h("dt", {}, "From"), h("dd", {}, from), h("dt", {}, "To"), h("dd", {}, to))));
  return h("ul.jobs.large", { "aria-label": "Jobs" }, Object.values(JOBS).map(card));
}

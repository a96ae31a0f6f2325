//! The key dialects of JDBC sinks (Debezium, Confluent, Aiven), and the key names that error messages use in each.

/// Whose keys a configuration has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Debezium's JDBC sink.
    Debezium,
    /// Confluent's.
    Confluent,
    /// Aiven's.
    Aiven,
}

/// Names of keys, for error texts.
#[derive(Clone, Copy, Debug)]
pub struct KeyNames {
    /// Where key columns come from.
    pub pk_mode: &'static str,
    /// Which they are.
    pub pk_fields: &'static str,
    /// What makes tables.
    pub create: &'static str,
    /// What adds columns.
    pub evolve: &'static str,
    /// What names tables.
    pub table: &'static str,
    /// How often is tried again.
    pub max_retries: &'static str,
    /// The user.
    pub user: &'static str,
}

const JDBC: KeyNames = KeyNames {
    pk_mode: "pk.mode",
    pk_fields: "pk.fields",
    create: "auto.create",
    evolve: "auto.evolve",
    table: "table.name.format",
    max_retries: "max.retries",
    user: "connection.user",
};
const DEBEZIUM: KeyNames = KeyNames {
    pk_mode: "primary.key.mode",
    pk_fields: "primary.key.fields",
    create: "schema.evolution",
    evolve: "schema.evolution",
    table: "collection.name.format",
    max_retries: "flush.max.retries",
    user: "connection.username",
};

impl Dialect {
    /// How its keys are called.
    pub fn key_names(self) -> KeyNames {
        match self {
            Self::Debezium => DEBEZIUM,
            Self::Confluent | Self::Aiven => JDBC,
        }
    }
}

//! `levada users permissions`: lists Kafka users, ACLs and REST users.

use super::binding::COLUMNS;
use crate::cli::{
    CliError,
    output::{Output, Table, painted},
    remote::{Access, Rest, decode},
};
use levada_rest::v1::UserList;
use std::collections::BTreeSet;

/// Runs `levada users permissions`.
pub(in crate::cli) async fn run(access: &Access) -> Result<(), CliError> {
    let data = Rest::new(&access.target()?)?.get(&["v1", "users"]).await?;
    let UserList { kafka_users, acls, rest_users } = decode(&data)?;
    let kafka_names = kafka_users.iter().map(|user| user.name.clone());
    let names: BTreeSet<String> =
        kafka_names.chain(rest_users.iter().flatten().map(|user| user.name.clone())).collect();
    let kafka = table(["KAFKA USER", "MECHANISMS"], kafka_users, |user| [user.name, user.mechanisms.join(", ")]);
    let rest = rest_users.map(|users| table(["REST USER", "ROLE"], users, |user| [user.name, user.role]));
    let acls = acls.map(|acls| {
        let rows = acls.into_iter().map(|acl| {
            [
                acl.principal,
                acl.permission,
                acl.operation,
                acl.resource_type,
                acl.resource_name,
                acl.pattern_type,
                acl.host,
            ]
        });
        table(COLUMNS, rows.collect(), |row| row)
    });
    let text = format!(
        "{kafka}\n{}\n{}",
        acls.as_deref().unwrap_or("authorizer.class.name is not set: every Kafka client has all permissions.\n"),
        rest.as_deref().unwrap_or("rest.users.file is not set: this node's REST API requires no authentication.\n"),
    );
    Output { data, names: names.into_iter().collect(), text }.print(access.output)
}

fn table<T, const N: usize>(headings: [&str; N], entries: Vec<T>, row: fn(T) -> [String; N]) -> String {
    let mut table = Table::new(headings);
    for entry in entries {
        table.row(row(entry).map(Into::into));
    }
    table.render(painted())
}

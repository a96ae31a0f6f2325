//! Every character of every character set decodes as the server converts it.

use super::server::Server;
use crate::{datatype::Charset, flavor::Flavor};
use bytes::Bytes;

pub(super) async fn check(server: &mut Server) {
    let table = if server.flavor == Flavor::MySql { "COLLATIONS" } else { "COLLATION_CHARACTER_SET_APPLICABILITY" };
    let collations = format!("SELECT ID, CHARACTER_SET_NAME FROM information_schema.{table}");
    for row in server.session.query(&collations).await.unwrap() {
        assert_eq!(Some(Charset::of_collation(row.number(0).unwrap()).name()), row.text(1));
    }
    let bytes = (0..256).map(|byte| format!("(X'{byte:02x}')")).collect::<Vec<_>>().join(", ");
    server.run(&format!("CREATE TABLE bytes (b BINARY(1));\nINSERT INTO bytes VALUES {bytes}")).await;
    let sets = "SELECT CHARACTER_SET_NAME, MAXLEN FROM information_schema.CHARACTER_SETS \
        WHERE CHARACTER_SET_NAME NOT REGEXP '^(utf|ucs|binary)'";
    let mut differences = Vec::new();
    for set in server.session.query(sets).await.unwrap() {
        let name = set.text(0).unwrap();
        let pairs =
            |first: &str| format!(" UNION ALL SELECT CONCAT({first}, y.b) FROM bytes x, bytes y WHERE x.b > X'80'");
        let longer = match set.number(1).unwrap() {
            1 => String::new(),
            2 => pairs("x.b"),
            3 => pairs("x.b") + &pairs("X'8F', x.b"),
            _ => ["x.b", "X'8130', x.b", "X'8135', x.b", "X'8235', x.b", "X'8431', x.b", "X'9030', x.b"]
                .map(pairs)
                .concat(),
        };
        let sql = format!(
            "SELECT b, CONVERT(CONVERT(b USING {name}) USING utf8mb4) c FROM (SELECT b FROM bytes{longer}) codes \
             HAVING CHAR_LENGTH(c) = 1 AND HEX(c) <> '3F' AND HEX(CONVERT(b USING {name})) = HEX(b)"
        );
        let rows = server.session.query(&sql).await.unwrap();
        assert!(rows.len() > 120, "{name}");
        for row in rows {
            // The other bytes show that the character's length is right.
            let decoded = Charset::named(name).decode(Bytes::from([b"a", row.bytes(0).unwrap(), b"z"].concat()));
            if *decoded != format!("a{}z", row.text(1).unwrap()) {
                let code =
                    |text: &str| text.chars().map(|c| format!("{:x}", u32::from(c))).collect::<Vec<_>>().join("+");
                let (bytes, ours) = (hex::encode(row.bytes(0).unwrap()), code(&decoded[1..]));
                differences.push(format!("{name} {bytes}: {} but {ours}", code(row.text(1).unwrap())));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

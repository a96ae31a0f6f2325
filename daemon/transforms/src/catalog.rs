//! Finds the built-in transform classes by name.

use super::{Class, aiven, apache, cel, confluent, debezium, iceberg, table_rows::TableRows};

/// Every class, in the order of their names.
pub fn classes() -> Vec<Class> {
    let mut all = apache::classes();
    all.extend(
        [aiven::classes(), cel::classes(), confluent::classes(), debezium::classes(), iceberg::classes()].concat(),
    );
    all.push(Class::whole::<TableRows>("TableRows"));
    all.sort_by_key(|class| class.name);
    all
}

/// The class of a name.
pub fn find(name: &str) -> Option<Class> {
    let mut named = classes();
    named.retain(|class| is_called(class, name));
    match named[..] {
        [only] => Some(only),
        // If several vendors use a simple name, it resolves to Apache's class. Without an Apache class the name is
        // ambiguous, since the vendors' keys differ.
        _ => named.into_iter().find(|class| class.name.starts_with("org.apache.")),
    }
}

/// Whether `name` is the class's full name, the part after its last dot, or a former name.
fn is_called(class: &Class, name: &str) -> bool {
    name == class.name || class.name.rsplit('.').next() == Some(name) || iceberg::is_former_name(name, class.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_found_by_full_and_simple_name() {
        let name = |name: &str| find(name).map(|class| class.name);
        let cast = "org.apache.kafka.connect.transforms.Cast$Value";
        assert_eq!(name(cast), Some(cast));
        assert_eq!(name("Cast$Value"), Some(cast));
        assert_eq!(name("Filter"), Some("org.apache.kafka.connect.transforms.Filter"));
        assert_eq!(name("ExtractNewRecordState"), Some("io.debezium.transforms.ExtractNewRecordState"));
        assert_eq!(name("org.apache.kafka.connect.transforms.Cast"), None);
        assert_eq!(name("TombstoneHandler"), None, "Aiven's or Confluent's");
        assert_eq!(name(""), None);
    }

    #[test]
    fn every_key_has_a_name_and_documentation() {
        for class in classes() {
            for key in class.config_def().keys {
                assert!(!key.documentation.is_empty(), "{} {}", class.name, key.name);
            }
        }
    }
}

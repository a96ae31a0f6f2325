//! Cargo unifies features, so a feature that a public crate turns on changes its users' programs.

use std::process::Command;

#[test]
fn no_public_crate_turns_on_arbitrary_precision() {
    for package in ["levada-client", "levada-connector-api", "levada-streams"] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args([
            "tree",
            "--locked",
            "--offline",
            "--all-features",
            "--edges",
            "normal",
            "--format",
            "{p} {f}",
            "--package",
            package,
        ]);
        let output = cargo.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION").output().unwrap();
        let tree = String::from_utf8_lossy(&output.stdout);
        assert!(tree.starts_with(package), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(!tree.contains("arbitrary_precision"), "it breaks tagged enums with floats:\n{tree}");
        assert!(
            !tree.contains("serde_json ") || tree.contains("float_roundtrip"),
            "floats would lose their last digit:\n{tree}"
        );
    }
}

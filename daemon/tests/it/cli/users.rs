//! `levada users` changes the node that the user means, or fails.

use super::{Fixture, assert_has};
use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
};

#[test]
fn no_other_data_directory_is_used_while_a_node_runs() {
    let mut cli = Fixture::new();
    let listener = format!("--kafka-listen {}", cli.kafka);
    cli.run(&format!("users list {listener}"), 0);
    assert!(!cli.path("levada-data").exists());
    assert_has(&cli.run(&format!("users add early --data-dir data {listener}"), 0).err, "created the data directory");

    cli.start(&["node.data.dir=data"]);
    for command in ["add bob", "remove early", "list"] {
        assert_has(&cli.run(&format!("users {command} {listener}"), 2).err, "--server");
    }
    // Only the variables name the node here.
    cli.run(&format!("users add bob --kafka-listen 127.0.0.1:{}", super::free_port()), 2);
    assert!(!cli.path("levada-data").exists());

    cli.run("users add spare --data-dir levada-data", 0);
    cli.run(&format!("users add bob {listener}"), 2);

    cli.run(&format!("users add bob --data-dir data {listener}"), 0);
    let users = cli.run(&format!("users list --data-dir data {listener}"), 0).out;
    assert_has(&users, "early");
    assert_has(&users, "bob");
}

#[test]
fn changed_files_keep_their_owner() {
    let cli = Fixture::new();
    let owner = |name: &str| fs::metadata(cli.path(name)).map(|file| (file.uid(), file.gid())).unwrap();
    fs::create_dir(cli.path("data")).unwrap();
    // For other users than root, the test shows that their own files stay theirs.
    if rustix::process::geteuid().is_root() {
        chown(cli.path("data"), Some(65534), Some(65534)).unwrap();
    }

    cli.run("users add alice --data-dir data", 0);
    assert_eq!(owner("data/log"), owner("data"));
    for entry in fs::read_dir(cli.path("data/log")).unwrap() {
        assert_eq!(entry.unwrap().metadata().unwrap().uid(), owner("data").0);
    }

    let file = "--data-dir data --set rest.users.file=users";
    cli.run(&format!("users add carol --rest admin --token {file}"), 0);
    fs::set_permissions(cli.path("users"), fs::Permissions::from_mode(0o640)).unwrap();
    cli.run(&format!("users add dan --rest admin --token {file}"), 0);
    cli.run(&format!("users remove dan --rest {file}"), 0);
    assert_eq!(owner("users"), owner("data"));
    assert_eq!(fs::metadata(cli.path("users")).unwrap().mode() & 0o777, 0o640);

    cli.write("users", "typo\n");
    assert_has(&cli.run(&format!("users add dan --rest admin --token {file}"), 2).err, "line 1");
}

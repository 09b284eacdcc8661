//! Tests `mosaik map migrate` and `mosaik queue migrate`.

use {
    crate::{map::Shell, tool::Place},
    std::fs,
};

#[test]
fn untyped_content_gains_types_and_a_secret_only_if_all_of_it_fits() {
    let shell = Shell(Place::new());
    let rule = format!(
        "--keeper-id {}",
        shell.output("id --create --data-dir a")[0]
    );
    let server = shell.start(&format!("server -n shop --data-dir a {rule}"));
    server.wait_said("ready", |line| line.contains("is ready").then_some(()));
    fs::write(shell.0.file("secret"), "a long and random secret").unwrap();
    for (kind, add, key) in [("map", "set", ""), ("queue", "push", "--key ")] {
        let line = |verb: &str, rest: &str| {
            format!("{kind} {verb} -n shop --role client {rule} {kind}s {rest}")
        };
        let holds_entry = |options: &str| {
            let lines = shell.output(&line("ls", options));
            assert!(
                matches!(&lines[..], [it] if it.starts_with("7\t") && it.ends_with(r#"{"n":1}"#)),
                "{lines:?}"
            );
        };
        shell.output(&line(add, &format!(r#"{key}7 {{"n":1}}"#)));
        shell.output(&line(add, &format!(r#"{key}8 {{"n":1,"more":2}}"#)));
        let types = "--key-type u32 --type {n:u8}";
        shell.feed(&line("migrate", types), "", 2);
        let typing = line("migrate", &format!("{types} --yes"));
        shell.fails(&typing, 1, r#"key "8""#);
        shell.output(&line("rm", "8"));
        shell.output(&typing);
        holds_entry(types);
        shell.fails(&typing, 2, "--to-version 2");

        shell.output(&line("migrate", "--yes --collection-secret-file secret"));
        holds_entry("--collection-secret-file secret");
        shell.output(&line(
            "migrate",
            "--yes --old-collection-secret-file secret --to-version 2",
        ));
        holds_entry(types);
    }
}

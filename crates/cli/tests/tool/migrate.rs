//! Tests `mosaik map migrate` and `mosaik queue migrate`.

use {
    crate::{
        map::{Shell, says},
        tool::Place,
    },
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
    fs::write(
        shell.0.file("secret"),
        "a random secret of at least 32 characters",
    )
    .unwrap();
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
        holds_entry("--collection-secret-file secret");
        shell.output(&line(
            "migrate",
            "--yes --old-collection-secret-file secret --without-secret --to-version 3",
        ));
        holds_entry(types);
    }
}

#[test]
fn a_migration_removes_no_protection_unless_it_is_told_to() {
    const OLD: &str = "--old-collection-secret-file secret --old-require-ticket keys=keys --old-require-writer-ticket keys=keys";
    let shell = Shell(Place::new());
    let id = shell.output("id --create --data-dir a").remove(0);
    let own = shell.output("id --create --identity-file own").remove(0);
    fs::write(
        shell.0.file("secret"),
        "a random secret of at least 32 characters",
    )
    .unwrap();
    fs::write(
        shell.0.file("keys"),
        shell.output("ticket key --id first key").concat(),
    )
    .unwrap();
    for (file, peer) in [("ticket", &own), ("servers-ticket", &id)] {
        let ticket = shell.output(&format!("ticket issue --key key --peer {peer}"));
        fs::write(shell.0.file(file), ticket.concat()).unwrap();
    }
    let server = shell.start(&format!(
        "server -n shop --data-dir a --keeper-id {id} --validator keys=keys --ticket servers-ticket"
    ));
    says(&server, "is ready");
    let line = |verb: &str, rest: &str| {
        format!(
            "map {verb} MAP --role client --keeper-id {id} --identity-file own --ticket ticket {rest}"
        )
    };
    let all = "--collection-secret-file secret --require-ticket keys=keys --require-writer-ticket keys=keys";
    shell.output(&line("set", &format!("tea 1 {all}")));

    let contradiction = format!("{OLD} --without-secret --collection-secret-file secret");
    shell.fails(&line("migrate", &contradiction), 2, "contradicts");
    // Without a confirmation, the command only states its plan.
    for (options, protection) in [
        ("--without-secret", "a ticket rule and a rule for writers"),
        ("--without-tickets", "a secret"),
        (
            "--without-tickets --require-ticket keys=keys",
            "a secret and a ticket rule",
        ),
        (
            "--without-secret --without-tickets",
            "no secret or ticket rule",
        ),
    ] {
        let tool = shell.feed(&line("migrate", &format!("{OLD} {options}")), "", 2);
        let plan = says(&tool, "It becomes");
        assert!(plan.ends_with(&format!(", with {protection}")), "{plan}");
    }
    shell.output(&line("migrate", &format!("{OLD} --to-version 2 --yes")));
    assert_eq!(shell.output(&line("get", &format!("tea {all}"))), ["1"]);
}

#[test]
fn no_write_with_an_id_runs_again_after_migrations() {
    let shell = Shell(Place::new());
    let server = shell.start("server -n shop --data-dir a");
    says(&server, "is ready");
    let line = |command: &str, rest: &str| format!("{command} -n shop --role client {rest}");
    shell.output(&line("map set", "totals gone 0 --type u32"));
    let writes = [
        line("map rm", "totals gone --id rm"),
        line("map set", "totals ada 1 --id set"),
        line("map add", "totals ada 250 --id add"),
        line("queue push", "jobs 7 --type u32 --id push"),
    ];
    for write in &writes {
        shell.output(write);
    }
    for version in [1, 2] {
        for (command, name) in [("map migrate", "totals"), ("queue migrate", "jobs")] {
            shell.output(&line(
                command,
                &format!("{name} --type u64 --to-version {version} --yes"),
            ));
        }
        for write in &writes {
            let repeat = write.replace(" --type u32", "");
            says(&shell.start(&repeat), "before the collection was migrated");
        }
        assert_eq!(shell.output(&line("map ls", "totals")), ["ada\t251"]);
        assert_eq!(shell.output(&line("queue ls", "jobs")).len(), 1);
    }
    assert_eq!(
        shell.output(&line("map add", "totals ada 1 --id new")),
        ["252"]
    );
}

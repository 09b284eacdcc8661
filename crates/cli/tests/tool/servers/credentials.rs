//! Tests `mosaik credentials` and `grant`, and every command against every right.

use {
    crate::{
        map::{Shell, says},
        tool::{Place, open},
    },
    std::{fs, thread},
    testkit::{Process, seconds},
};

pub(super) const ADMIN: &str = "-n shop --credentials admin";
pub(super) const SERVICES: [&str; 5] = ["nothing", "read", "write", "work", "manage"];
pub(super) const READ: &str = "read write manage";
pub(super) const ANY: &str = "read write work manage";
pub(super) const WRITE: &str = "write manage";

/// Each command with its arguments, in which `@` is the service's name, and the services that may run it.
const ROWS: [(&str, &str, &str); 48] = [
    ("map get", "@/m a", READ),
    ("map ls", "@/m", READ),
    ("map watch", "@/m", READ),
    ("map set", "@/m b 2", WRITE),
    ("map add", "@/m b 2", WRITE),
    ("map load", "@/m", WRITE),
    ("map rm", "@/m a", WRITE),
    ("map delete", "@/m --yes", WRITE),
    ("map migrate", "@/m --to-version 2 --yes", "manage"),
    ("queue ls", "@/q", ANY),
    ("queue stats", "@/q", ANY),
    ("queue dead", "@/q", ANY),
    ("queue pending", "@/q", ANY),
    ("queue discard", "@/q-delayed dead", WRITE),
    ("queue cancel", "@/q-delayed later", WRITE),
    ("queue retry", "@/q --all-dead", WRITE),
    ("queue rm", "@/q dead", WRITE),
    ("queue push", "@/q job", WRITE),
    ("queue take", "@/q", "work manage"),
    ("queue work", "@/q --until-empty -- true", "work manage"),
    ("queue delete", "@/q --yes", WRITE),
    ("queue migrate", "@/q --to-version 2 --yes", "manage"),
    ("lock", "@/l -- true", WRITE),
    ("lock break", "@/held --yes", WRITE),
    ("topic pub", "@/t item", WRITE),
    ("topic sub", "@/t --from first --until-end", "read manage"),
    (
        "topic work",
        "@/t --group @ --until-empty -- true",
        "work manage",
    ),
    ("topic pending", "@/t --group @", "read work manage"),
    ("topic cancel", "@/t later", WRITE),
    ("topic skip", "@/t --group h 0", "manage"),
    ("topic retry", "@/t --group h --all", "manage"),
    ("topic discard", "@/t --group h --all", "manage"),
    ("topic configure", "@/t --max-age 1d", "manage"),
    ("topic reset", "@/t --group g --to first", "manage"),
    ("topic accept-loss", "@/t --yes", "manage"),
    ("ls", "@/t", ANY),
    ("export", "@.copy @/t", "read manage"),
    ("topic delete", "@/t --yes", "manage"),
    ("drop", "@/t --yes", "manage"),
    ("import", "all.export @/t", "manage"),
    ("cluster status", "", ""),
    ("cluster upgrade", "--yes", ""),
    ("cluster place", "x --anywhere", ""),
    ("purge", "--yes", ""),
    ("grant", "@ --read x", ""),
    ("revoke", "@ --all", ""),
    ("limit", "x --max-objects 1", ""),
    ("credentials revoke", "ffffffffffffffff", ""),
];

/// The commands that use no object of the servers, and the listings, which are checked by their output. A machine needs a
/// server that has its member, so `http/machines.rs` has those rows.
const OTHERS: &str = "demo, pub, sub, call, serve, inspect, top, dashboard, peers, deployments, doctor, dht, beacon, relay, server, gateway, keeper, group, \
    attest, backup, zone, id, key, ticket, completions, map keep, map leave, queue keep, queue leave, credentials init, credentials issue, \
    credentials inspect, credentials rotate, credentials token, grants, topic list, machine";

pub(super) fn save(shell: &Shell, file: &str, line: &str) {
    fs::write(shell.0.file(file), shell.output(line).join("\n")).unwrap();
}

pub(super) fn secured() -> (Shell, Process) {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    save(&shell, "server", "credentials issue root --server");
    save(&shell, "admin", "credentials issue root --admin Ada");
    let server = Process::start(
        shell
            .command("server -n shop --data-dir data")
            .env("MOSAIK_CREDENTIALS_FILE", "server"),
    );
    says(&server, "the server is ready");
    (shell, server)
}

fn commands(shell: &Shell, parent: &str) -> Vec<String> {
    let help = shell.output(format!("{parent} --help").trim());
    let listed = help
        .iter()
        .skip_while(|it| *it != "Commands:")
        .skip(1)
        .take_while(|it| !it.is_empty())
        .filter(|it| !it.starts_with("   "));
    let names = listed
        .filter_map(|it| it.split_whitespace().next())
        .filter(|it| *it != "help");
    names
        .flat_map(|name| match name {
            "map" | "queue" | "topic" | "credentials" | "cluster" => commands(shell, name),
            _ => vec![format!("{parent} {name}").trim().to_owned()],
        })
        .collect()
}

/// Returns the rows that end wrongly for this service.
fn run_rows(shell: &Shell, service: &str) -> Vec<String> {
    let start = |command: &str, arguments: &str| {
        let arguments = arguments.replace('@', service);
        let line = format!("{command} -n shop --credentials {service} {arguments}");
        let entries = open(&shell.0.file("entries"));
        Process::start(shell.command(line.trim()).stdin(entries))
    };
    let mut listing = start("topic list", "--json");
    listing.succeed(seconds(60));
    assert_eq!(listing.lines().len(), usize::from(ANY.contains(service)));
    let mut wrong = Vec::new();
    for (command, arguments, rights) in ROWS {
        let (mut tool, is_allowed) = (start(command, arguments), rights.contains(service));
        if is_allowed && command == "map watch" {
            tool.wait_lines(1);
            continue;
        }
        let (has_run, said) = (tool.wait(seconds(60)).success(), tool.said().concat());
        let is_explained = said.contains(if rights.is_empty() {
            "is no admin"
        } else {
            "`mosaik grant "
        });
        if has_run != is_allowed || !has_run && !is_explained {
            wrong.push(format!("{service}: {command}: {has_run}: {said}"));
        }
    }
    wrong
}

fn run_table(shell: &Shell) {
    fs::write(shell.0.file("entries"), "c\t3\n").unwrap();
    for service in SERVICES {
        save(
            shell,
            service,
            &format!("credentials issue root --service {service}"),
        );
        let grant = if service == "nothing" {
            "--manage elsewhere/*"
        } else {
            "--@ @/*"
        };
        let lines = [
            &*format!("grant % @ {grant}"),
            "map set % @/m a 1",
            "topic pub % @/t item",
            "queue push % @/q --key dead job",
            "queue work % @/q --until-empty --max-attempts 1 -- false",
            "queue push % @/q one two",
            "topic reset % @/t --group @ --to first",
            "topic pub % @/t --id-field . --after 1h later",
            "topic reset % @/t --group h --to first",
            "queue push % @/q-delayed --key dead job",
            "queue work % @/q-delayed --until-empty --max-attempts 1 -- false",
            "queue push % @/q-delayed --key later --after 1h job",
        ];
        for line in lines {
            shell
                .start(&line.replace('%', ADMIN).replace('@', service))
                .wait(seconds(60));
        }
        super::surroundings::hold(shell, &format!("{ADMIN} {service}/held"))
            .0
            .kill();
    }
    shell.output(&format!("export {ADMIN} all.export"));
    let wrong = thread::scope(|scope| {
        let threads: Vec<_> = SERVICES
            .iter()
            .map(|service| scope.spawn(move || run_rows(shell, service)))
            .collect();
        let rows = threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap());
        rows.collect::<Vec<_>>()
    });
    assert!(wrong.is_empty(), "{wrong:#?}");
}

// Guarantees: R5
#[test]
fn every_command_takes_its_right_and_changes_are_logged() {
    let (shell, server) = secured();
    for command in commands(&shell, "") {
        assert!(
            OTHERS
                .split(", ")
                .chain(ROWS.map(|it| it.0))
                .any(|it| it == command),
            "`{command}` has no row"
        );
    }
    run_table(&shell);
    assert!(says(&server, "granted work --work 'work/*'").contains("admin \"ada\""));
    for deed in [
        "configured [max_age_ms",
        "reset the consumer group \"g\"",
        "deleted the topic",
        "dropped the topic",
    ] {
        assert!(says(&server, deed).contains("service \"manage\""));
    }
    assert_eq!(shell.output("grants -n shop --credentials work").len(), 2);
}

#[test]
fn files_and_grants_are_managed_from_the_shell_and_mistakes_fail_closed() {
    let (shell, _server) = secured();
    shell.fails("credentials init root", 1, "exists");
    shell.fails("credentials issue admin --server", 1, "not the root");
    shell.fails(
        "credentials issue root --service a/b",
        2,
        "not a valid name",
    );
    shell.fails("ls -n shop --credentials root", 1, "the root's secret");
    shell.fails("ls -n shop --timeout 3", 124, "--credentials");
    shell.fails(
        "lock -n shop report -- true",
        1,
        "the servers refuse this node",
    );
    shell.fails("grants -n shop", 2, "needs --credentials");
    shell.fails(
        "sub -n shop news --require-service billing",
        2,
        "needs --credentials",
    );
    for (name, value) in [
        ("MOSAIK_CREDENTIALS_FILE", " "),
        ("MOSAIK_CREDENTIALS", "server"),
    ] {
        assert_eq!(
            Process::start(
                shell
                    .command("server -n shop --data-dir open")
                    .env(name, value)
            )
            .wait(seconds(60))
            .code(),
            Some(2)
        );
    }
    shell.output("credentials rotate root");
    save(
        &shell,
        "billing",
        "credentials issue root --service billing",
    );
    assert!(
        shell
            .output("credentials inspect billing")
            .concat()
            .contains("rotating from")
    );

    let work = "topic work -n shop --credentials billing orders --group mail --until-empty -- true";
    shell.output(&format!(
        "grant {ADMIN} billing --work orders --write invoices/*"
    ));
    let refusal = says(&shell.start(work), "lacks the right work");
    shell.output(&format!(
        "{} --credentials admin",
        refusal
            .split('`')
            .nth(1)
            .unwrap()
            .trim_start_matches("mosaik ")
    ));
    shell.output(work);
    shell.fails(
        &format!("grant {ADMIN} billing --read a*b"),
        2,
        "only at its end",
    );
    shell.fails(
        &format!("revoke {ADMIN} billing --write invoices/a"),
        1,
        "still granted",
    );
    shell.output(&format!("revoke {ADMIN} billing --work orders"));
    for limit in ["--max-objects 5", "--max-bytes 1MB"] {
        shell.output(&format!("limit {ADMIN} invoices/* {limit}"));
    }
    let listed = shell.output(&format!("grants {ADMIN} --json")).concat();
    assert!(
        listed.contains(r#""max_objects":5"#)
            && listed.contains(r#""max_bytes":1000000"#)
            && !listed.contains("orders"),
        "{listed}"
    );

    let _handler = shell.start(&format!(
        "serve {ADMIN} echo --require-service billing -- cat"
    ));
    shell.output("call -n shop --credentials billing echo hello");
    shell.fails(&format!("call {ADMIN} echo hello"), 1, "NotAllowed");
    shell.output("map set -n shop --credentials billing invoices/a tea 1");
    let mut watch = shell.start("map watch -n shop --credentials billing invoices/a");
    watch.wait_lines(1);
    shell.output(&format!("credentials revoke {ADMIN} billing"));
    assert_eq!(watch.wait(seconds(60)).code(), Some(1));
    says(&watch, "have been revoked");
    shell.fails(
        "map ls -n shop --credentials billing invoices/a",
        1,
        "have been revoked",
    );
}

// Guarantees: R5
#[test]
fn a_strangers_copy_on_the_servers_machine_blocks_no_name() {
    // Beside a running server that refuses them, the strangers would create nothing.
    let (shell, server) = secured();
    crate::map::stop(server);
    let strangers = ["map", "queue"].map(|kind| {
        let stranger = shell.start(&format!("{kind} keep -n shop stock --data-dir {kind}"));
        says(&stranger, "can be used");
        stranger
    });
    let server = shell.start("server -n shop --data-dir data --credentials server");
    says(&server, "the server is ready");
    shell.output(&format!("map set {ADMIN} stock tea 1"));
    shell.output(&format!("queue push {ADMIN} stock job"));
    assert_eq!(shell.output(&format!("map ls {ADMIN} stock")).len(), 1);
    drop(strangers);
}

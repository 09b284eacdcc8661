//! Tests that no restore brings revoked rights back.

use {
    super::credentials::{ADMIN, save},
    crate::{
        backups::sh,
        map::{Shell, says, stop},
        tool::Place,
    },
    chrono::Utc,
    testkit::{Process, until},
};

const SERVER: &str = "-n shop --credentials server";
const DOUBTED: &str = "may have lost the revocation";

/// Returns a shell with a file for the servers, two admins and three services.
fn with_files() -> Shell {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    for (file, holder) in [
        ("server", "server"),
        ("admin", "admin"),
        ("former", "admin"),
        ("web", "service web"),
        ("stolen", "service web"),
        ("billing", "service billing"),
    ] {
        save(&shell, file, &format!("credentials issue root --{holder}"));
    }
    shell
}

fn start(shell: &Shell, options: &str) -> Process {
    let server = shell.start(format!("server {SERVER} --data-dir a {options}").trim());
    says(&server, "the server is ready");
    server
}

/// Makes a backup in which both services may read the map.
fn fill(shell: &Shell) {
    shell.output(&format!("map set {ADMIN} prices tea 1"));
    for service in ["web", "billing"] {
        shell.output(&format!("grant {ADMIN} {service} --read prices"));
    }
    shell.output("group backup a backup");
}

fn restore(shell: &Shell, server: Process, options: &str) -> Process {
    stop(server);
    sh(shell, "rm -r a");
    shell.output("group restore backup a");
    start(shell, options)
}

fn read(file: &str) -> String {
    format!("map get -n shop --credentials {file} prices tea")
}

fn is_doubted(shell: &Shell) -> bool {
    let listed = shell.output(&format!("grants {SERVER} --json")).concat();
    listed.contains(r#""may_be_rolled_back":true"#)
}

// Guarantees: R5
#[test]
fn after_a_restore_older_files_are_refused_until_a_newer_one_confirms() {
    let shell = with_files();
    let server = start(&shell, "");
    fill(&shell);
    assert!(!is_doubted(&shell));
    let server = restore(&shell, server, "");
    let started = Utc::now().timestamp();
    says(&server, "may have rolled back grants and revocations");
    shell.feed("inspect --check", "", 1);

    for order in [
        "grants --confirm",
        "grants",
        "ls",
        "credentials revoke admin",
        "grant thief --read prices",
        "export copy prices",
        "drop prices --yes",
        "cluster status",
    ] {
        shell.fails(&format!("{order} -n shop --credentials former"), 1, DOUBTED);
    }
    let waiting = shell.start(&read("web"));
    says(&waiting, DOUBTED);
    shell.fails(
        "export -n shop --credentials stolen --timeout 2 copy prices",
        124,
        DOUBTED,
    );

    // A file states its time in seconds.
    until("a new second begins", || Utc::now().timestamp() > started);
    save(&shell, "admin", "credentials issue root --admin");
    for change in [
        "credentials revoke stolen",
        "credentials revoke former",
        "revoke billing --read prices",
        "grant web --write prices",
        "limit prices --max-objects 5",
    ] {
        shell.output(&format!("{change} {ADMIN}"));
    }
    assert!(is_doubted(&shell) && waiting.lines().is_empty());
    shell.output(&format!("grants --confirm {ADMIN}"));
    assert_eq!(waiting.wait_lines(1), ["1"]);
    shell.fails(&read("stolen"), 1, "have been revoked");
    until("the problem ends", || {
        let problems = shell.output("inspect problems").concat();
        !problems.contains("restored grants")
    });
}

// Guarantees: R5
#[test]
fn a_backup_location_keeps_the_revocations_that_a_backup_lacks() {
    const LOCATION: &str = "--backup-to bucket";
    let shell = with_files();
    sh(&shell, "mkdir bucket");
    let server = start(&shell, LOCATION);
    fill(&shell);
    shell.output(&format!("credentials revoke {ADMIN} stolen"));
    shell.output(&format!("revoke {ADMIN} billing --read prices"));
    sh(
        &shell,
        "! grep -r -e billing -e prices -e web bucket/*/revocations",
    );

    let server = restore(&shell, server, LOCATION);
    says(&server, "confirmed the grants");
    assert_eq!(shell.output(&read("web")), ["1"]);
    shell.fails(&read("stolen"), 1, "have been revoked");
    shell.fails(&read("billing"), 1, "lacks the right");

    // A revocation is acknowledged only once the location has it.
    sh(&shell, "mv bucket away");
    let mut revoking = shell.start(&format!("credentials revoke {ADMIN} former"));
    says(&server, "cannot store or read the revocations");
    assert!(!revoking.said().concat().contains("revoked the"));
    sh(&shell, "mv away bucket");
    revoking.succeed(testkit::seconds(60));

    // Nothing tells whether the second epoch was a drill, so its revocation is left to the operator.
    let server = restore(&shell, server, LOCATION);
    says(&server, "may have revocations that this cluster lacks");
    shell.fails(&read("former"), 1, DOUBTED);
    shell.fails(&read("stolen"), 1, "have been revoked");

    sh(&shell, "rm -r bucket/*/revocations");
    let server = restore(&shell, server, LOCATION);
    says(&server, "lacks the latest revocations");
    assert!(is_doubted(&shell));
    shell.output(&format!("grants --confirm {SERVER}"));
    assert_eq!(shell.output(&read("web")), ["1"]);
}

//! Tests the warning about rights that a restore has brought back, and the limits of an import.

use {
    super::{
        credentials::{ADMIN, save},
        server_command,
    },
    crate::{
        map::{Shell, says, stop},
        tool::Place,
    },
    std::fs,
    testkit::{Process, until},
};

fn with_files() -> Shell {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    for (file, holder) in [
        ("server", "server"),
        ("admin", "admin"),
        ("former", "admin"),
    ] {
        save(&shell, file, &format!("credentials issue root --{holder}"));
    }
    shell
}

fn start(shell: &Shell) -> Process {
    let server = Process::start(server_command(shell, "a", 1).args(["--credentials", "server"]));
    says(&server, "the server is ready");
    server
}

#[test]
fn an_import_that_exceeds_its_prefixs_room_at_once_is_refused() {
    let shell = with_files();
    let _server = start(&shell);
    let set = format!("map set prices tea {}", "x".repeat(50_000));
    for command in [
        &set,
        "export copy prices",
        "drop prices --yes",
        "limit prices --max-bytes 10kB",
    ] {
        shell.output(&format!("{command} {ADMIN}"));
    }
    shell.fails(&format!("import copy {ADMIN}"), 1, "mosaik limit");
}

#[test]
fn a_restore_warns_until_an_admin_revokes_something_or_confirms() {
    let shell = with_files();
    let admin = |command: &str| shell.output(&format!("{command} {ADMIN}")).concat();
    let warns = || admin("grants --json").contains(r#""may_be_rolled_back":true"#);
    let is_reported = || {
        shell
            .output("inspect problems")
            .concat()
            .contains("restored grants")
    };
    let mut server = start(&shell);
    assert!(!warns());
    shell.output("group backup a early");
    admin("grant web --write prices");
    shell.output("group backup a late");

    for (backup, remedy) in [
        ("early", "credentials revoke former"),
        ("late", "grants --confirm"),
    ] {
        stop(server);
        fs::remove_dir_all(shell.0.file("a")).unwrap();
        shell.output(&format!("group restore {backup} a"));
        server = start(&shell);
        says(&server, "may have rolled back grants and revocations");
        admin("grant web --write prices");
        admin("limit prices --max-objects 5");
        shell.fails(
            &format!("revoke {ADMIN} web --write typo"),
            1,
            "there is no grant",
        );
        assert!(admin("grants web").contains("write"));
        assert!(warns() && is_reported(), "{backup}");
        shell.feed("inspect --check --strict", "", 1);
        admin(remedy);
        assert!(!warns(), "{remedy}");
        until("the problem ends", || !is_reported());
    }
}

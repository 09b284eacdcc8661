//! Tests the limits of an import.

use {
    super::{
        credentials::{ADMIN, save},
        server_command,
    },
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    testkit::Process,
};

fn with_files() -> Shell {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    for (file, holder) in [("server", "server"), ("admin", "admin")] {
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

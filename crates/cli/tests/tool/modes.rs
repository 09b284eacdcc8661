//! Tests that every kind of secret file is created private, and refused if everybody can reach it.

use {
    crate::{backups::sh, map::Shell, tool::Place},
    std::{
        fs::{self, File, Permissions},
        io,
        os::unix::fs::PermissionsExt,
    },
    testkit::{Process, or_skip, seconds},
};

const REFUSED: &str = "chmod";

fn mode(shell: &Shell, name: &str) -> u32 {
    shell.0.file(name).metadata().unwrap().permissions().mode() & 0o777
}

fn set_mode(shell: &Shell, name: &str, mode: u32) {
    fs::set_permissions(shell.0.file(name), Permissions::from_mode(mode)).unwrap();
}

/// Returns a shell in a directory that everybody can enter.
fn public_shell() -> io::Result<Shell> {
    let shell = Shell(Place::new());
    set_mode(&shell, "", 0o755);
    for directory in shell.0.file("").canonicalize()?.ancestors() {
        if directory.metadata()?.permissions().mode() & 0o001 == 0 {
            let why = format!("{} is private", directory.display());
            return Err(io::Error::other(why));
        }
    }
    Ok(shell)
}

/// Runs `line > name` as a shell with the usual umask does.
fn redirect(shell: &Shell, line: &str, name: &str) {
    let file = File::create(shell.0.file(name)).unwrap();
    set_mode(shell, name, 0o644);
    let output = shell.command(line).stdout(file).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
}

#[test]
fn every_secret_file_is_created_private_and_refused_once_everybody_can_reach_it() {
    let Some(shell) = or_skip("a public temporary directory", public_shell()) else {
        return;
    };
    shell.output("credentials init root");
    redirect(&shell, "credentials issue root --admin", "admin");
    redirect(&shell, "credentials token admin", "token");
    shell.output("backup keygen backup");
    shell.output("ticket key --id first signing");
    let peer = &shell.output("id --create --identity-file identity")[0];
    shell.output("id --create --data-dir data");
    set_mode(&shell, "data", 0o755);
    sh(
        &shell,
        "umask 077; echo a random secret of at least 32 characters > secret",
    );
    assert_eq!(mode(&shell, "token"), 0o600);

    let ticket = format!("ticket issue --key signing --peer {peer}");
    let nobody = "no server was found";
    // Each file, a command that uses it, and how that command ends if the file is private.
    for (file, line, code, text) in [
        ("root", "credentials issue root --server", 0, ""),
        ("root", "credentials rotate root", 0, ""),
        ("admin", "credentials token admin", 0, ""),
        (
            "admin",
            "ls -n shop --timeout 0.1 --credentials admin",
            124,
            nobody,
        ),
        (
            "backup",
            "backup restore . new --key-file backup",
            1,
            "has no backup",
        ),
        ("signing", &ticket, 0, ""),
        ("identity", "id --identity-file identity", 0, ""),
        ("data/identity", "id --data-dir data", 0, ""),
        (
            "secret",
            "ls -n shop --timeout 0.1 --collection-secret-file secret",
            124,
            nobody,
        ),
        (
            "secret",
            "map migrate MAP --role client --old-collection-secret-file secret",
            1,
            nobody,
        ),
        #[cfg(feature = "relay")]
        (
            "secret",
            "relay --listen 127.0.0.1:0 --cert token --key secret",
            1,
            "BEGIN CERTIFICATE",
        ),
        (
            "secret",
            "gateway -n shop --http 0 --http-cert token --http-key secret",
            1,
            "BEGIN CERTIFICATE",
        ),
    ] {
        assert_eq!(mode(&shell, file), 0o600, "{file}");
        let run = || {
            let mut tool = Process::start(&mut shell.command(line));
            let status = tool.wait(seconds(60));
            (status.code(), tool.said().concat(), tool.lines())
        };
        set_mode(&shell, file, 0o644);
        let (status, said, output) = run();
        assert!(
            matches!(status, Some(1 | 2)) && said.contains(REFUSED) && output.is_empty(),
            "{line}: {status:?} {said}"
        );
        set_mode(&shell, file, 0o600);
        let (status, said, _) = run();
        assert!(
            status == Some(code) && said.contains(text),
            "{line}: {status:?} {said}"
        );
    }

    // An operator needs the id of a file that has leaked.
    set_mode(&shell, "admin", 0o644);
    shell.output("credentials inspect admin");
}

//! Runs the sequencer as a process, with the options of `mosaik server`.
#![cfg(unix)]

use {
    std::{
        env, fs,
        io::{Read, Write},
        net::TcpStream,
        os::unix::fs::DirBuilderExt,
        process::Command,
    },
    testkit::{Process, TempDir, piped, poll, seconds, until, until_some, without_proxies},
};

/// A directory whose processes meet only each other.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let directory = TempDir::new("sequencer");
        for name in ["run", "backups"] {
            let mut private = fs::DirBuilder::new();
            private.mode(0o700).create(directory.file(name)).unwrap();
        }
        Self(directory)
    }

    fn start(&self, line: &str) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sequencer"));
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with("MOSAIK_") {
                command.env_remove(name);
            }
        }
        command
            .args(line.split(' '))
            .current_dir(self.0.file(""))
            .env("MOSAIK_PRESET", "local")
            .env("MOSAIK_RUNTIME_DIR", self.0.file("run"))
            .env_remove("RUST_LOG");
        Process::start(piped(without_proxies(&mut command)))
    }

    fn server(&self, directory: &str) -> Process {
        self.start(&format!(
            "server -n l2 --role server:1 --data-dir {directory} --health 127.0.0.1:0 \
             --http 127.0.0.1:0 --backup-to backups --backup-every 1s"
        ))
    }

    fn output(&self, line: &str) -> String {
        let mut run = self.start(line);
        run.succeed(seconds(60));
        run.lines().join("\n")
    }
}

/// Returns the word that follows `text` in each message of the server.
fn words_after(server: &Process, text: &str) -> Vec<String> {
    let word = |line: &String| {
        Some(
            line.split_once(text)?
                .1
                .split([' ', '/'])
                .next()?
                .to_owned(),
        )
    };
    server.said().iter().filter_map(word).collect()
}

/// Sends a request to the address that the server has last announced with `text`.
fn request(server: &Process, text: &str, line: &str, body: &str) -> Option<String> {
    let address = words_after(server, &format!("{text} http://")).pop()?;
    let mut stream = TcpStream::connect(&address).ok()?;
    let length = body.len();
    let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {length}");
    write!(stream, "{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

fn readiness(server: &Process) -> String {
    request(server, "readiness is at", "GET /readyz", "").unwrap_or_default()
}

fn wait_ready(server: &Process) {
    let is_ready = || readiness(server).starts_with("HTTP/1.1 200");
    let ready = poll(seconds(90), 100, || is_ready().then_some(()));
    assert!(
        ready.is_some(),
        "{} {:#?}",
        readiness(server),
        server.said()
    );
}

fn account(server: &Process, name: &str) -> String {
    let (line, body) = ("POST /machines/l2/queries", format!("{name:?}"));
    until_some("the HTTP API answers", || {
        let response = request(server, "the HTTP API is at", line, &body)?;
        response.starts_with("HTTP/1.1 200").then_some(response)
    })
}

#[test]
fn a_programs_own_server_backs_itself_up_and_is_restored_with_its_machine() {
    let site = Site::new();
    let old = site.server("old");
    wait_ready(&old);
    for command in [
        r#"{"Open":"ada"}"#,
        r#"{"Open":"bob"}"#,
        r#"{"Submit":{"from":"ada","to":"bob","amount":5,"nonce":0}}"#,
    ] {
        let outcome = site.output(&format!("machine execute -n l2 l2 {command}"));
        assert!(outcome.contains("Ok"), "{outcome}");
    }
    assert!(account(&old, "bob").contains("1000005"));
    // The next backup may have begun before the transfer.
    let backups = || words_after(&old, "backed up ").len();
    let before = backups();
    until("two backups are made", || backups() >= before + 2);
    let epoch = words_after(&old, "backed up ").remove(0);
    drop(old);
    fs::remove_dir_all(site.0.file("old")).unwrap();

    let new = site.server("new");
    new.wait_said("the advice, with this program's name", |line| {
        line.contains("run `sequencer backup restore").then_some(())
    });
    assert!(readiness(&new).starts_with("HTTP/1.1 503"));
    site.output(&format!("backup restore backups new --backup {epoch}"));
    wait_ready(&new);
    assert!(account(&new, "bob").contains("1000005"));

    // The leader's task runs on the new node too. Each outcome is the height of the next block.
    site.output("machine resume -n l2 l2 --yes");
    let height = || site.output(r#"machine execute -n l2 l2 {"Open":"ada"}"#);
    let restored = height();
    until("another block is sealed", || height() != restored);
}

#[test]
fn the_program_has_its_own_name_and_refuses_a_skip_of_another_machine() {
    let site = Site::new();
    let help = site.output("server --help");
    assert!(help.contains("  sequencer server -n shop"), "{help}");
    assert!(site.output("completions bash").contains("_sequencer()"));
    for (skip, why) in [
        ("bank:7", "no such machine"),
        ("l2/1:7", "has no shards"),
        ("l2", "expected NAME:POSITION"),
    ] {
        let mut server = site.start(&format!("server -n l2 --data-dir data --skip {skip}"));
        assert_eq!(server.wait(seconds(60)).code(), Some(2));
        assert!(server.said().concat().contains(why), "{:?}", server.said());
    }
    assert!(!site.0.file("data").exists());
}

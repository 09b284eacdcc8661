//! Tests how the tool reads times, sizes and paths, and `mosaik lock break`.

use {
    super::{
        CLIENT,
        credentials::{ADMIN, save, secured},
        program, server, succeeds,
    },
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::collections::Locks,
    std::fs,
    testkit::{Process, seconds},
    tokio::runtime::Runtime,
};

/// Holds a lock with a lease of a year, and returns the holder and its token.
pub(super) fn hold(shell: &Shell, lock: &str) -> (Process, u64) {
    let holder = shell.start(&format!(
        "lock {lock} --lease 365d -- sh -c | echo $MOSAIK_LOCK_TOKEN; exec sleep 600"
    ));
    let token = holder.wait_lines(1)[0].parse().unwrap();
    (holder, token)
}

#[test]
fn a_broken_lock_goes_to_the_next_holder_with_a_higher_token() {
    let (shell, _server) = secured();
    let lock = format!("{ADMIN} nightly");
    save(&shell, "old", "credentials issue root --service old");
    shell.output(&format!("grant {ADMIN} old --write nightly"));
    let (mut revoked, first) = hold(&shell, "-n shop --credentials old nightly");
    shell.output(&format!("credentials revoke {ADMIN} old"));
    revoked.kill();
    shell.fails(&format!("lock break {lock}"), 2, "--yes");
    shell.fails(&format!("lock {lock} --nonblock -- true"), 4, "is held");
    shell.output(&format!("lock break {lock} --yes"));

    let (mut running, second) = hold(&shell, &lock);
    assert!(second > first);
    shell.output(&format!("lock break {lock} --yes"));
    assert_eq!(running.wait(seconds(60)).code(), Some(3));
    shell.fails(&format!("lock break {lock} --yes"), 4, "is not held");
    assert_eq!(
        shell.output(&format!("lock break {ADMIN} -- echo ran")),
        ["ran"]
    );
}

#[test]
fn one_key_of_a_set_of_locks_can_be_broken() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let server = server(&shell, "a", 1);
    let (_entered, node) = (runtime.enter(), program(&runtime, &server));
    let locks = Locks::client(&node, "users").with_lease(seconds(600));
    let _held = ["ada", "bob"].map(|key| succeeds(&runtime, locks.acquire(key)));
    shell.output("lock break -n shop users --key ada --yes");
    shell.fails(&format!("lock break {CLIENT} users --yes"), 4, "--key");
    let are_free = ["ada", "bob"].map(|key| succeeds(&runtime, locks.try_acquire(key)).is_some());
    assert_eq!(are_free, [true, false]);
}

#[test]
fn ambiguous_durations_get_a_warning_and_sizes_take_units() {
    let shell = Shell(Place::new());
    for (line, is_ambiguous) in [
        ("topic configure --max-age 6M", true),
        ("topic configure --max-age 6m", false),
        ("topic sub --from 6M", true),
        ("topic pub --after 1h30", true),
        ("topic pub --after 1h30m", false),
        ("queue push --after 3M", true),
        ("queue push --after 30s", false),
        ("-q credentials token --expires-in 6M", true),
        ("lock --lease 5000MS", false),
        ("pub --frames=64KiB", false),
        #[cfg(feature = "relay")]
        ("relay --rate 5MB --rate-per-network 1GiB", false),
    ] {
        // The values are read before the help is printed.
        let mut tool = shell.start(&format!("{line} --help"));
        tool.succeed(seconds(60));
        assert_eq!(
            tool.said().concat().contains("warning:"),
            is_ambiguous,
            "{line}"
        );
    }
    shell.fails("pub --frames=17MiB --help", 2, "at most");
}

#[test]
fn times_are_read_as_programs_print_them() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    let day = (chrono::Utc::now() + chrono::Days::new(2)).date_naive();
    let times = [
        "T08:00:00.000Z",
        " 08:00:00 UTC",
        "T09:00:00+0100",
        " 09:00:00+01",
        "t08:00z",
    ];
    for time in times {
        shell.output(&format!("topic pub {CLIENT} later item --at | {day}{time}"));
    }
    shell.output(&format!(
        "topic reset {CLIENT} later --group mail --to | 2001-01-01 08:00:00 UTC"
    ));
    let items = shell
        .output(&format!("topic pending {CLIENT} later --group mail --json"))
        .concat();
    assert_eq!(
        items.matches(&format!("{day}T08:00:00.000Z")).count(),
        times.len(),
        "{items}"
    );
    for wrong in [
        "2026-01-31 08:00:00",
        "31-01-26 08:00Z",
        "2026-01-31 08:00 UTC+1",
    ] {
        shell.fails(
            &format!("queue push {CLIENT} jobs job --at | {wrong}"),
            2,
            "a zone",
        );
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_terminal_is_asked_before_an_ambiguous_age_removes_items() {
    if !testkit::programs::has("script") {
        return;
    }
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    shell.output(&format!("topic pub {CLIENT} orders item"));
    let configure = format!("topic configure {CLIENT} orders --max-age 0.02M");
    testkit::until("the item is old enough", || {
        shell
            .output(&format!("{configure} --dry-run"))
            .concat()
            .contains("1 item")
    });
    for (answer, outcome) in [("no\n", "Nothing was changed"), ("yes\n", "removed 1 item")] {
        let mut command = std::process::Command::new("script");
        command
            .args([
                "-qc",
                &format!("\"$MOSAIK\" {configure} --preset local"),
                "/dev/null",
            ])
            .env("MOSAIK", env!("CARGO_BIN_EXE_mosaik"))
            .env("MOSAIK_RUNTIME_DIR", shell.0.file("run"));
        let mut terminal =
            Process::start(testkit::piped(&mut command).stdin(std::process::Stdio::piped()));
        assert!(terminal.write(answer));
        terminal.wait(seconds(60));
        let shown = terminal.lines().concat();
        assert!(shown.contains(outcome), "{shown}");
    }
}

#[test]
fn a_secret_in_place_of_a_path_is_not_printed() {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    save(&shell, "file", "credentials issue root --service billing");
    save(&shell, "token", "credentials token file");
    shell.output("id --create --identity-file identity");
    let read = |name| fs::read_to_string(shell.0.file(name)).unwrap();
    let base64 = "MC4CAQAwBQYDK2VwBCIEI/Nq3vXh8LmT0aZr5KpWc+Jd7YfB1sGuE9oRi2HxVt4A";
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{base64}\n-----END PRIVATE KEY-----");
    for secret in ["root", "file", "token", "identity"]
        .map(read)
        .into_iter()
        .chain([base64.to_owned(), pem])
    {
        let options = [
            "credentials token",
            "credentials inspect",
            "credentials issue --server",
            "ls -n shop --credentials",
            "ls -n shop --ticket",
            "ls -n shop --identity-file",
            "map ls -n shop prices --collection-secret-file",
            "gateway -n shop --http 127.0.0.1:0 --http-cert file --http-key",
        ]
        .map(|line| {
            let mut command = shell.command(line);
            command.arg(&secret);
            command
        });
        let variables = ["MOSAIK_CREDENTIALS_FILE", "MOSAIK_IDENTITY_FILE"].map(|variable| {
            let mut command = shell.command("ls -n shop");
            command.env(variable, &secret);
            command
        });
        for mut command in options.into_iter().chain(variables) {
            let mut tool = Process::start(&mut command);
            assert!(!tool.wait(seconds(60)).success());
            says(&tool, "its secret content");
            let said = tool.said().concat();
            let mut long_words = secret.split_whitespace().filter(|word| word.len() > 32);
            assert!(!long_words.any(|word| said.contains(word)), "{said}");
        }
    }
    for path in [
        "mosaik_billing.creds",
        "/run/secrets/Billing/service-account-2/credentials",
    ] {
        shell.fails(&format!("credentials inspect {path}"), 1, path);
    }
}

//! Scheduled backups, to a directory and to a real S3 server. The tool's unit tests vary what a location holds.

mod bucket;
mod stores;

use {
    super::{CLIENT, churn::wait_ready, get, steering::exports, wait_kept},
    crate::{
        backups::sh,
        map::{Shell, says},
        tool::{Place, launch},
    },
    chrono::DateTime,
    std::{env, fs, net::TcpListener, process::Command, thread::sleep, time::Duration},
    testkit::{Namespace, Process, or_skip, piped, programs, seconds, until, until_some},
};

const READY: &str = "the server is ready";

fn shell() -> Shell {
    let shell = Shell(Place::new());
    fs::create_dir(shell.0.file("bucket")).unwrap();
    shell
}

/// No test may use the developer's account, or ask the platform for one.
fn command(shell: &Shell, line: &str) -> Command {
    let mut command = shell.command(line.trim());
    for (name, _) in env::vars_os() {
        if ["AWS_", "MOSAIK_BACKUP_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            command.env_remove(name);
        }
    }
    command
}

fn server(shell: &Shell, name: &str, copies: u32, options: &str) -> Process {
    Process::start(&mut command(
        shell,
        &format!(
            "server -n shop --role server:{copies} --data-dir {name} --node-name {name} --health 127.0.0.1:0 --backup-to bucket --backup-every 2s {options}"
        ),
    ))
}

/// Waits for a backup that began after this call, and returns its epoch.
fn next_backup(servers: &[Process]) -> String {
    let epochs = || -> Vec<String> {
        let lines = servers.iter().flat_map(Process::said);
        lines
            .filter_map(|line| {
                Some(
                    line.split_once("backed up ")?
                        .1
                        .split_once('/')?
                        .0
                        .to_owned(),
                )
            })
            .collect()
    };
    let before = epochs().len();
    until("two backups are made", || epochs().len() >= before + 2);
    epochs().remove(0)
}

/// Returns the first run of a deletion for which its epoch no longer counts as running.
fn once_ended(delete: impl Fn() -> Process) -> Process {
    until_some("the epoch has ended", || {
        let mut run = delete();
        run.wait(seconds(60));
        let is_running = run.said().iter().any(|line| line.contains("is running"));
        sleep(Duration::from_millis(200));
        (!is_running).then_some(run)
    })
}

fn wait_unready(server: &Process, why: &str) {
    until(why, || get(server, "/readyz").contains(why));
}

#[test]
fn one_command_restores_a_cluster_whose_servers_were_all_destroyed() {
    let shell = shell();
    let options = format!(
        "--backup-keep 2 --backup-public-key {}",
        shell.output("backup keygen key")[0]
    );
    let old = ["a", "b", "c"].map(|name| server(&shell, name, 3, &options));
    shell.output(&format!("map set {CLIENT} prices tea confidential"));
    shell.feed("topic pub -n shop orders", "confidential\n", 0);
    // The restored server must replace the others all the same.
    shell.output("keeper pause 2h");
    let epoch = next_backup(&old);
    shell.fails(
        "backup restore bucket a --key-file key",
        1,
        "has a node's data",
    );
    // An election makes a backup doubtful, and a restore then asks which one to take.
    until("the newest backup is one cut", || {
        let mut listed = shell.output("backup list bucket --json");
        listed
            .pop()
            .is_some_and(|line| line.contains(r#""doubtful":false"#))
    });
    let delete = format!("backup delete bucket {epoch} --yes");
    shell.fails(&delete, 1, "is running");
    drop(old);
    sh(&shell, "rm -r a b c; ! grep -r confidential bucket");
    sh(&shell, "rm -f bucket/*/manifests/*-doubtful");
    let refusal = once_ended(|| shell.start(&delete));
    says(&refusal, "has the newest backup");

    let new = ["d", "e", "f"].map(|name| server(&shell, name, 3, &options));
    for server in &new {
        says(server, "run `mosaik backup restore");
    }
    shell.fails("ls -n shop --timeout 3", 124, "run `mosaik backup restore");
    shell.fails("backup restore bucket d", 1, "it is encrypted");
    shell.output("backup restore bucket d --key-file key");
    wait_kept(&shell, &new, 4);
    let cluster = fs::read_to_string(shell.0.file("bucket/cluster")).unwrap();
    assert!(
        shell.output(&format!(
            "map get {CLIENT} --cluster {} prices tea",
            cluster.trim()
        ))[0]
            .contains("confidential")
    );
    assert_eq!(
        shell.output("topic sub -n shop orders --until-end"),
        ["confidential"]
    );

    let later = next_backup(&new);
    shell.fails("drop -n shop orders --yes", 0, &format!("bucket {epoch}`"));
    shell.fails(
        "purge -n shop --yes",
        0,
        &format!("(epoch {later}; pruned after 2 more)"),
    );
    shell.output(&delete);
    until("only the newest backups are left", || {
        shell.output("backup list bucket --json").len() == 2
    });
}

#[test]
fn a_cluster_serves_only_after_its_claim_and_the_loser_joins_the_winner() {
    let shell = shell();
    let winner = server(&shell, "a", 1, "");
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    drop(winner);
    // The link hides the winner's claim from reads, but not from the conditional write.
    sh(
        &shell,
        "mv bucket hidden; mkdir bucket; ln -s ../shown/cluster bucket/cluster",
    );
    for is_restarted in [false, true] {
        let loser = server(
            &shell,
            "b",
            1,
            if is_restarted { "" } else { "--new-cluster" },
        );
        wait_unready(&loser, "cluster is damaged or missing");
        shell.fails(
            "ls -n shop --timeout 3",
            124,
            "cannot start without its backup location",
        );
        if is_restarted {
            sh(&shell, "mv hidden shown");
            says(&loser, "discarding the empty cluster");
            wait_unready(&loser, "waits for cluster");
            let _winner = server(&shell, "a", 1, "");
            says(&loser, READY);
            assert_eq!(shell.output(&format!("map get {CLIENT} prices tea")), ["1"]);
        }
    }
}

/// A partition, or volumes that fail to mount, can hide the whole cluster from as many blank servers.
#[test]
fn three_blank_servers_wait_for_the_locations_cluster_and_become_its_spares() {
    let shell = shell();
    let start = |name| server(&shell, name, 3, "");
    let old = ["a", "b", "c"].map(start);
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    wait_kept(&shell, &old, 2);
    drop(old);
    let blank = ["d", "e", "f"].map(start);
    for server in &blank {
        says(server, "run `mosaik backup restore");
        wait_unready(server, "waits for cluster");
    }
    let _old = ["a", "b", "c"].map(start);
    blank.iter().for_each(wait_ready);
    assert_eq!(shell.output(&format!("map get {CLIENT} prices tea")), ["1"]);
}

#[test]
fn with_a_location_a_first_start_may_include_spares() {
    let shell = Shell(Place::new());
    let servers = ["a", "b", "c"].map(|name| server(&shell, name, 2, ""));
    for server in &servers {
        says(server, "a new cluster cannot start");
    }
    sh(&shell, "mkdir bucket");
    wait_kept(&shell, &servers, 1);
    let list = shell.output("keeper list");
    assert_eq!(
        list.iter()
            .filter(|line| line.starts_with("keeper "))
            .count(),
        2,
        "{list:#?}"
    );
}

/// The fixture is a location with one encrypted backup of three servers, and its key.
#[test]
fn the_first_format_of_a_location_stays_readable() {
    let shell = shell();
    sh(&shell, r#"tar xzf "$FIXTURES/location-0.8.0.tgz""#);
    shell.fails(
        "backup restore bucket a --key-file key",
        0,
        "restored cluster 102e806edfca4224",
    );
    shell.fails(
        "export -n shop --from-backup a export m1-1",
        0,
        "exported the map",
    );
}

#[test]
fn a_server_finishes_an_interrupted_restore_and_removes_what_one_has_left() {
    let shell = shell();
    let first = server(&shell, "a", 1, "");
    shell.feed("topic pub -n shop orders", "tea\n", 0);
    next_backup(&[first]);
    shell.output("backup restore bucket b");
    sh(
        &shell,
        "mkdir b/backup.restored; mv b/groups.redb b/backup.restored",
    );
    shell.fails("backup restore bucket b", 1, "was interrupted");
    says(&server(&shell, "b", 1, ""), READY);

    sh(&shell, "mkdir b/backup.incoming; cp -r a b/backup.restored");
    let second = server(&shell, "b", 1, "");
    says(&second, READY);
    assert_eq!(
        shell.output("topic sub -n shop orders --until-end"),
        ["tea"]
    );
    sh(
        &shell,
        "test ! -e b/backup.incoming -a ! -e b/backup.restored",
    );
}

#[test]
fn a_bad_location_is_a_problem_that_stops_only_a_first_start() {
    let shell = Shell(Place::new());
    let mut first = server(&shell, "a", 1, "");
    wait_unready(&first, "the directory does not exist");
    sh(&shell, "mkdir bucket");
    says(&first, "backed up");
    let problems = || shell.output("inspect --json").concat();
    for (damage, cause, repair) in [
        (
            "echo text > bucket/cluster",
            "cluster is damaged",
            "rm bucket/cluster",
        ),
        (
            "echo 00000000000000aa > bucket/cluster",
            "belongs to cluster 00000000000000aa",
            "rm bucket/cluster",
        ),
        ("mv bucket away", "does not exist", "mv away bucket"),
    ] {
        first.kill();
        sh(&shell, damage);
        first = server(&shell, "a", 1, "");
        says(&first, READY);
        shell.output(&format!("map set {CLIENT} prices tea 1"));
        until(cause, || problems().contains(cause));
        assert!(get(&first, "/readyz").starts_with("HTTP/1.1 200"));
        sh(&shell, repair);
        says(&first, "backed up");
        until("the problem ends", || {
            !problems().contains("overdue backup")
        });
    }
    sh(&shell, "mv bucket away");
    says(&server(&shell, "b", 1, ""), READY);
    until("the backup is late", || {
        problems().contains("has had no backup of all groups since")
    });
}

#[test]
fn metrics_show_the_last_backups_time_and_that_backups_fail() {
    let shell = shell();
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
    let address = address.unwrap().to_string();
    let server = server(&shell, "a", 1, &format!("--metrics {address}"));
    says(&server, "backed up");
    until("the gauge has a listed backup's time", || {
        shell
            .output("backup list bucket --json")
            .iter()
            .any(|line| {
                let backup: serde_json::Value = serde_json::from_str(line).unwrap();
                let time = DateTime::parse_from_rfc3339(backup["time"].as_str().unwrap());
                exports(
                    &address,
                    "mosaik_backups_time",
                    &format!(" {}", time.unwrap().timestamp()),
                )
            })
    });
    sh(&shell, "mv bucket away");
    until("the alert's series is set", || {
        exports(
            &address,
            "mosaik_problems",
            r#"kind="overdue_backup",severity="warning"} 1"#,
        )
    });
}

#[test]
fn a_server_without_the_key_adds_no_plain_backup_to_encrypted_ones() {
    let shell = shell();
    let options = format!(
        "--backup-public-key {}",
        shell.output("backup keygen key")[0]
    );
    says(&server(&shell, "a", 1, &options), "backed up");
    says(
        &server(&shell, "a", 1, ""),
        "this server has no --backup-public-key",
    );
}

#[test]
fn wrong_backup_options_are_refused_before_the_server_starts() {
    let shell = shell();
    for (options, why) in [
        ("--backup-keep 3", "need --backup-to"),
        ("--backup-unencrypted", "need --backup-to"),
        (
            "--backup-to . --backup-unencrypted --backup-public-key key",
            "cannot be used with",
        ),
        ("--backup-to ftp://127.0.0.1/shop", "a directory or s3://"),
        ("--backup-to s3://", "expected s3://BUCKET/PREFIX"),
        ("--backup-to bucket", "outside the data directory"),
        ("--backup-to bucket/new", "outside the data directory"),
        #[cfg(target_os = "linux")]
        ("--backup-to /proc", "is a mount point"),
        ("--backup-to . --backup-every 0", "at least 1s"),
        ("--backup-to . --backup-public-key key", "no public key"),
    ] {
        shell.fails(
            &format!("server -n shop --data-dir bucket {options}"),
            2,
            why,
        );
    }
}

#[test]
fn a_bucket_needs_a_key_or_an_explicit_waiver() {
    let shell = shell();
    let key = shell.output("backup keygen key").remove(0);
    // The listener stands in for the bucket, and never answers.
    let bucket = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", bucket.local_addr().unwrap());
    let start = |options: &str, (name, value): (&str, &str)| {
        let line = format!("server -n shop --data-dir a {options}");
        let variables = [
            ("AWS_ACCESS_KEY_ID", "user"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_ENDPOINT_URL", &endpoint),
            ("AWS_METADATA_ENDPOINT", &endpoint),
            ("MOSAIK_BACKUP_TO", "s3://backups/shop"),
            (name, value),
        ];
        Process::start(command(&shell, &line).envs(variables))
    };
    let waiver = |value| ("MOSAIK_BACKUP_UNENCRYPTED", value);
    for (options, variable) in [
        ("", waiver("")),
        ("", waiver("0")),
        ("--backup-to S3://other", waiver("")),
        ("", ("MOSAIK_BACKUP_PUBLIC_KEY", "")),
    ] {
        let mut server = start(options, variable);
        assert_eq!(server.wait(seconds(60)).code(), Some(2), "{variable:?}");
        says(&server, "--backup-public-key");
    }
    bucket.set_nonblocking(true).unwrap();
    assert!(bucket.accept().is_err(), "a refused server sends nothing");
    for (options, variable) in [
        ("--backup-unencrypted", waiver("")),
        ("", waiver("1")),
        ("", ("MOSAIK_BACKUP_PUBLIC_KEY", &key)),
    ] {
        let _server = start(options, variable);
        until("the server asks the bucket", || bucket.accept().is_ok());
    }
}

/// `weed` puts sockets with fixed names into `/tmp`, so it gets its own.
const WEED: &str = r#"exec 3<"$0"; mount --bind . /tmp; exec /proc/self/fd/3 server -dir=/tmp -ip=127.0.0.1 -master.telemetry=false \
    -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0 -s3 -s3.config=users.json"#;
const USERS: &str = r#"{"identities": [
    {"name": "writer", "credentials": [{"accessKey": "writer", "secretKey": "secret"}], "actions": ["Read", "List", "Write"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": "secret"}], "actions": ["Read", "List"]}
]}"#;

#[test]
fn a_server_comes_back_from_s3_and_outlasts_a_read_only_or_unreachable_bucket() {
    const URL: &str = "s3://backups/shop";
    let setup = programs::find("weed").and_then(|weed| Ok((weed, Namespace::hub()?)));
    let Some((weed, host)) = or_skip("SeaweedFS in a network namespace", setup) else {
        return;
    };
    let shell = shell();
    host.ip("link set lo up").unwrap();
    fs::write(shell.0.file("bucket/users.json"), USERS).unwrap();
    let s3 = Process::start(piped(
        host.enter()
            .args(["unshare", "--mount", "sh", "-ec", WEED])
            .arg(&weed)
            .current_dir(shell.0.file("bucket")),
    ));
    says(&s3, "Start Seaweed S3 API Server");
    host.run(
        &[
            weed.to_str().unwrap(),
            "shell",
            "-master=127.0.0.1:9333",
            "-filer=127.0.0.1:8888",
        ],
        "s3.bucket.create -name backups\n",
    )
    .unwrap();
    let start = |user: &str, line: &str| {
        let variables = [
            ("AWS_ACCESS_KEY_ID", user),
            ("AWS_SECRET_ACCESS_KEY", "secret\r\n"),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:8333"),
            // Even a tool that wrongly looks for an instance's credentials asks only this test's server.
            ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:8333"),
        ];
        launch(&mut host.enter(), command(&shell, line).envs(variables))
    };
    let output = |line: &str| {
        let mut tool = start("writer", line);
        tool.succeed(seconds(60));
        tool.lines()
    };
    // A node that starts again within its process must get its ports back.
    let serve = |user, name| {
        start(
            user,
            &format!(
                "server -n shop --data-dir {name} --port 4000 --metrics 127.0.0.1:4001 --http 4002 --backup-to {URL} --backup-unencrypted --backup-every 2s --backup-keep 1"
            ),
        )
    };
    says(&serve("", "a"), "S3 needs AWS_ACCESS_KEY_ID");
    says(
        &start("writer", "backup list s3://absent"),
        "s3://absent: The specified bucket does not exist (NoSuchBucket)",
    );

    for stray in [" # production", "'", "-$STAGE"] {
        let line =
            format!("server -n shop --data-dir a --backup-unencrypted --backup-to | {URL}{stray}");
        let mut server = start("writer", &line);
        assert_eq!(server.wait(seconds(60)).code(), Some(2));
        says(&server, "remove any comment");
    }

    let first = serve("writer", "a");
    output(&format!("map set {CLIENT} prices tea 1"));
    let epoch = next_backup(&[first]);
    let reader = serve("reader", "a");
    assert!(says(&reader, "cannot write to s3://").contains("AccessDenied"));
    output(&format!("map set {CLIENT} prices tea 2"));
    drop(reader);

    let second = serve("writer", "b");
    says(&second, "join with");
    output(&format!("backup restore {URL} b"));
    says(&second, "backed up");
    let deletion = once_ended(|| start("writer", &format!("backup delete {URL} {epoch} --yes")));
    says(&deletion, "deleted");
    says(
        &start("writer", &format!("backup delete {URL} {epoch} --yes")),
        "has no epoch",
    );
    until("one backup is left", || {
        output(&format!("backup list {URL} --json")).len() == 1
    });
    drop(s3);
    until("the cause is shown", || {
        output("inspect --json")
            .concat()
            .contains("Connection refused")
    });
    assert_eq!(output(&format!("map get {CLIENT} prices tea")), ["1"]);
}

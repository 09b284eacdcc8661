//! The data, credentials and token of a secured cluster of 0.7.0, through the tool and the HTTP API.
//!
//! That version wrote `fixtures/secured-a4585e67.tgz` with `fixtures/write-secured.sh`. Its keys are
//! public, and only for tests. Its delays ended in 2025, and its topics have no `max_age`. The credentials
//! and the token expire in March 2056, because the tool accepts no longer lifetime.

use {
    super::{super::credentials::save, Api},
    crate::{
        map::{Shell, says, stop},
        released::{reserve, unpack},
        repairs::objects,
    },
    serde_json::{Value, json},
    std::fs,
    testkit::Process,
};

const ARCHIVE: &str = "secured-a4585e67";
const SERVER: &str = "-n shop --credentials test-only-keys/server";
const ADMIN: &str = "-n shop --credentials test-only-keys/admin";
const BILLING: &str = "-n shop --credentials test-only-keys/billing";
/// The objects under both have the same history. The data directory has it as snapshots, or as commands.
const PREFIXES: [&str; 2] = ["saved", "logged"];
const DUE: &str = "2025-01-01T00:00:00.000Z";
const ERROR: &str = "the command failed (exit status: 7)";

fn serve(shell: &Shell, directory: &str) -> Process {
    let server = shell.start(&format!(
        "server -n shop --credentials test-only-keys/server --data-dir {directory} --http 127.0.0.1:0"
    ));
    says(&server, "the server is ready");
    server
}

/// Returns the fields at these JSON pointers for each row, so that later versions can print more.
fn select(rows: &[Value], pointers: &str) -> Value {
    let fields = |row: &Value| -> Value {
        pointers
            .split(' ')
            .map(|pointer| json!(row.pointer(pointer)))
            .collect()
    };
    rows.iter().map(fields).collect()
}

/// Compares the objects with those that 0.7.0 listed. Returns the cluster's id then, and now.
fn check_listing(shell: &Shell) -> [Value; 2] {
    let stored = fs::read(shell.0.file("listing.json")).unwrap();
    let listings = [
        serde_json::from_slice(&stored).unwrap(),
        objects(shell, &format!("ls {ADMIN} --json")).remove(0),
    ];
    let [then, now] = listings.each_ref().map(|listing| {
        select(
            listing["objects"].as_array().unwrap(),
            "/name /kind /id /type /entries /state",
        )
    });
    assert_eq!(now, then);
    assert_eq!(shell.output(&format!("map ls {ADMIN} early")), ["tea\t1"]);
    listings.map(|listing| listing["cluster"].clone())
}

fn check_access(shell: &Shell, api: &Api, prefix: &str) {
    assert_eq!(
        shell.output(&format!("map ls {BILLING} {prefix}/prices")),
        ["tea\t1"]
    );
    shell.fails(
        &format!("map set {BILLING} {prefix}/prices tea 2"),
        1,
        "lacks the right write",
    );
    shell.fails(
        &format!("map set {ADMIN} {prefix}/more tea 2"),
        1,
        "its limit of 4 objects",
    );
    shell.fails(
        &format!("map ls -n shop --credentials test-only-keys/revoked-{prefix} {prefix}/prices"),
        1,
        "have been revoked",
    );

    let token = fs::read_to_string(shell.0.file("test-only-keys/token")).unwrap();
    let billing = api.with(&format!("Authorization: Bearer {}", token.trim()));
    let entry = format!("/maps/{prefix}%2Fprices/entries/tea");
    assert_eq!(billing.ask(&format!("GET {entry}")).ok(), 1);
    billing
        .send(&format!("PUT {entry}"), 2)
        .refused(403, "lacks the right write");
    assert_eq!(api.ask(&format!("GET {entry}")).status, 401);
}

/// Checks the topic's items and dead letters, and finishes its work with the options in `worker`.
fn finish_topic(shell: &Shell, worker: &str, prefix: &str) {
    let topic = format!("{prefix}/orders");
    let read = |name: &str| {
        objects(
            shell,
            &format!("topic sub {ADMIN} {name} --until-end --details"),
        )
    };
    assert_eq!(
        select(&read(&topic), "/offset /key /value /headers/trace /due"),
        json!([
            [0, "eu/a", "dead", "first", null],
            [1, "eu/a", "retried", "first", null],
            [2, "eu/a", "discarded", "first", null],
            [3, "eu/a", "delayed", "second", DUE],
            [4, "eu/a", "cancelled", null, DUE],
            [5, "us/a", "filtered", null, null],
            [6, "eu/a", "open", null, null],
        ])
    );
    assert_eq!(
        select(
            &read(&format!("{topic}.dead")),
            "/value /headers/trace /dead_letter/group /dead_letter/reason"
        ),
        json!(["dead", "retried", "discarded"].map(|value| [value, "first", "billing", ERROR]))
    );
    let work = format!(
        "topic work {worker} {topic} --group billing --until-empty -- sh -c | echo $(cat) $MOSAIK_JOB_HEADERS"
    );
    // The group's filter still passes over this key.
    assert_eq!(
        shell.output(&format!("topic pub {ADMIN} {topic} --key us/a new")),
        ["7"]
    );
    // The delayed item follows the one that was published before it became due.
    assert_eq!(
        shell.output(&work),
        [
            r#"retried {"trace":"first"}"#,
            "open {}",
            r#"delayed {"trace":"second"}"#
        ]
    );
    shell.output(&format!(
        "topic retry {ADMIN} {topic} --group billing --all"
    ));
    assert_eq!(shell.output(&work), [r#"dead {"trace":"first"}"#]);
}

/// Checks the queue's jobs, and finishes them.
fn finish_queue(shell: &Shell, prefix: &str) {
    let pending = objects(
        shell,
        &format!("queue pending {BILLING} {prefix}/jobs --json"),
    );
    assert_eq!(
        select(&pending[..1], "/key /state /attempts /error"),
        json!([["dead", "dead", 1, ERROR]])
    );
    shell.output(&format!("queue retry {ADMIN} {prefix}/jobs --all"));
    // Copied data withholds its jobs for one lease. So that is short, and a slow machine may repeat a job.
    let mut done = shell.output(&format!(
        "queue work {BILLING} {prefix}/jobs --lease 2s --until-empty -- sh -c | echo $(cat)"
    ));
    done.sort();
    done.dedup();
    assert_eq!(done, ["dead", "delayed", "open"]);
}

// Guarantees: G6, R5
#[test]
fn a_released_secured_server_and_its_backup_keep_their_data_and_their_rules() {
    let (_reserved, shell) = (reserve(ARCHIVE), &unpack(ARCHIVE));
    shell.output("group verify backup");
    shell.output("group restore backup restored");
    for directory in ["data", "restored"] {
        let server = serve(shell, directory);
        // A revocation of nothing must not confirm the grants.
        shell.fails(&format!("revoke {SERVER} nobody --all"), 1, "has no grants");
        // Any copy begins a new epoch, and the grants are from the one before.
        let grants = objects(shell, &format!("grants {SERVER} --json"));
        assert_eq!(grants[0]["may_be_rolled_back"], true);
        let token = fs::read_to_string(shell.0.file("test-only-keys/token")).unwrap();
        let billing = Api::of(&server).with(&format!("Authorization: Bearer {}", token.trim()));
        assert_eq!(
            billing.ask("GET /maps/saved%2Fprices/entries/tea").status,
            503
        );
        shell.output(&format!("grants {SERVER} --confirm"));
        let [then, now] = check_listing(shell);
        assert_eq!(now, then, "the cluster's id");
        for prefix in PREFIXES {
            check_access(shell, &Api::of(&server), prefix);
            finish_topic(shell, BILLING, prefix);
            finish_queue(shell, prefix);
        }
        stop(server);
    }

    // The directory opens again with this version's writes, and the root issues files that it accepts.
    let server = serve(shell, "data");
    save(
        shell,
        "new",
        "credentials issue test-only-keys/root --service billing",
    );
    for prefix in PREFIXES {
        let pending = format!(
            "topic pending -n shop --credentials new {prefix}/orders --group billing --json"
        );
        assert_eq!(objects(shell, &pending), [] as [Value; 0]);
    }

    // The released token can be revoked, because the server has raised the level.
    shell.output(&format!("credentials revoke {ADMIN} test-only-keys/token"));
    let token = fs::read_to_string(shell.0.file("test-only-keys/token")).unwrap();
    let billing = Api::of(&server).with(&format!("Authorization: Bearer {}", token.trim()));
    assert_eq!(
        billing.ask("GET /maps/saved%2Fprices/entries/tea").status,
        401
    );
}

#[test]
fn a_released_export_imports_whole_after_its_delayed_items_have_become_due() {
    let shell = &unpack(ARCHIVE);
    let _server = serve(shell, "empty");
    shell.output(&format!("import {ADMIN} export"));
    check_listing(shell);
    for prefix in PREFIXES {
        assert_eq!(
            shell.output(&format!("map ls {ADMIN} {prefix}/prices")),
            ["tea\t1"]
        );
        finish_topic(shell, ADMIN, prefix);
        // A job's remaining delay runs again from the import.
        let queue = format!("{ADMIN} {prefix}/jobs");
        assert_eq!(
            select(
                &objects(shell, &format!("queue pending {queue} --json")),
                "/key /state /attempts"
            ),
            json!([
                ["dead", "dead", 1],
                ["delayed", "delayed", 0],
                ["open", "ready", 0]
            ])
        );
        assert_eq!(
            shell.output(&format!(
                "queue work {queue} --until-empty -- sh -c | echo $(cat)"
            )),
            ["open"]
        );
    }
}

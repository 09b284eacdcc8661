//! Tests the commands that show, repair and schedule the work of topics and queues.

use {
    crate::{
        map::{Shell, says, stop},
        servers::server,
        tool::Place,
    },
    serde_json::Value,
    std::thread,
    testkit::{seconds, until},
};

pub(crate) fn objects(shell: &Shell, line: &str) -> Vec<Value> {
    let lines = shell.output(line);
    lines
        .iter()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

/// Runs one script for a topic or a queue. The jobs `0`, `1` and `2` have their values as keys, ids and offsets.
fn see_repair_and_schedule(shell: &Shell, kind: &str) {
    let (group, push) = match kind {
        "topic" => (" --group mail", "pub -n shop topic --id"),
        _ => ("", "push -n shop --role client queue --key"),
    };
    let line = |verb: &str, rest: &str| {
        format!("{kind} {verb} -n shop {kind}{group} {rest}")
            .trim()
            .to_owned()
    };
    let pending = || objects(shell, &line("pending", "--json"));
    for job in 0..2 {
        shell.output(&format!("{kind} {push} {job} {job}"));
    }
    shell.output(&format!("{kind} {push} 2 --after 1h 2"));
    shell.fails(&format!("{kind} {push} 3 --after 367d 3"), 2, "366 days");
    shell.output(&line(
        "work",
        "--until-empty --max-attempts 1 -- sh -c | exit 7",
    ));
    let found = pending();
    assert_eq!(
        found.iter().map(|it| &it["state"]).collect::<Vec<_>>(),
        ["dead", "dead", "delayed"]
    );
    assert!(
        found[0]["error"].as_str().unwrap().contains('7') && found[0]["worker"].is_string(),
        "{found:?}"
    );

    shell.fails(&line("discard", "2"), 1, "dead letter");
    shell.output(&line("discard", "1"));
    says(
        &shell.feed(&line("retry", "--all"), "", 0),
        "retried 1 dead letter",
    );
    let worker = shell.start(&line("work", "--backoff 10m -- false"));
    until("the job has failed", || {
        pending()
            .iter()
            .any(|it| it["state"] == "delayed" && it["attempts"] == 1)
    });
    stop(worker);
    let table = shell.output(&line("pending", "")).join("\n");
    assert!(
        ["ATTEMPTS", "WORKER", "NEXT TRY", "ERROR"]
            .iter()
            .all(|it| table.contains(it)),
        "{table}"
    );
    shell.output(&line("retry", "0"));
    assert_eq!(
        shell.output(&line("work", "--until-empty -- sh -c | echo $(cat)")),
        ["0"]
    );

    let cancel = format!("{kind} cancel -n shop {kind} 2");
    shell.output(&cancel);
    shell.fails(&cancel, 1, "delayed");
    shell.output(&format!("{kind} {push} 3 3"));
    shell.output(&line("skip", "3"));
    assert_eq!(pending(), [] as [Value; 0]);
}

#[test]
fn topics_and_queues_are_repaired_and_scheduled_with_the_same_words() {
    let shell = &Shell(Place::new());
    let _server = server(shell, "a", 1);
    thread::scope(|scope| {
        for kind in ["topic", "queue"] {
            scope.spawn(move || see_repair_and_schedule(shell, kind));
        }
    });
}

// Guarantees: I1
#[test]
fn errors_stay_text_and_reports_only_lead_to_them() {
    const HOSTILE: &str = "secret\u{1b}]0;owned\u{7}\n<b>";
    let (shell, runtime) = (
        Shell(Place::keyed()),
        tokio::runtime::Runtime::new().unwrap(),
    );
    let server = server(&shell, "a", 1);
    let (_entered, node) = (runtime.enter(), crate::servers::program(&runtime, &server));
    let topic = mosaik::topics::Topic::<u8>::new(&node, "t");
    crate::servers::succeeds(&runtime, async {
        topic.publisher().publish(1).key(HOSTILE).await?;
        let job = topic.worker("g").with_key(HOSTILE).next().await?.unwrap();
        job.with_error(HOSTILE).retry_after(seconds(3_600)).await
    });
    assert_eq!(
        objects(&shell, "topic pending -n shop t --json")[0]["error"],
        HOSTILE
    );
    let table = shell.output("topic pending -n shop t");
    assert!(
        table.len() == 2 && table[1].contains("secret") && !table[1].contains(char::is_control),
        "{table:?}"
    );
    let report = shell.output("inspect --json").concat();
    assert!(
        report.contains("mosaik topic pending") && !report.contains("secret"),
        "{report}"
    );
}

#[test]
fn scripts_use_headers_filters_and_batches() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    assert_eq!(
        shell.output("topic pub -n shop t --expect-end 0 --key a/1 -H trace=x=y 1 2"),
        ["0", "1"]
    );
    shell.fails("topic pub -n shop t --expect-end 0 3", 4, "offset 2");
    says(
        &shell.feed("topic pub -n shop t --atomic", b"3\n\xff\n", 2),
        "line 2",
    );
    shell.fails(
        &format!("topic pub -n shop t -H a={} 3", "x".repeat(5_000)),
        2,
        "4096",
    );
    assert_eq!(shell.output("topic pub -n shop t --key b 4"), ["2"]);
    assert_eq!(
        shell.output("topic sub -n shop t --until-end --key b"),
        ["4"]
    );
    assert_eq!(
        objects(&shell, "topic sub -n shop t --count 1 --details")[0]["headers"]["trace"],
        "x=y"
    );
    let work = |filter| {
        format!(
            "topic work -n shop t --group g --until-empty {filter} -- printenv MOSAIK_JOB_HEADERS"
        )
    };
    assert_eq!(
        shell.output(&work("--key-prefix a/")),
        [r#"{"trace":"x=y"}"#; 2]
    );
    shell.fails(&work("--key b"), 2, "the key prefix \"a/\"");

    shell.feed("topic pub -n shop t", "item\n".repeat(99), 0);
    shell.fails(
        "topic configure -n shop typo --max-bytes 1KiB --dry-run",
        1,
        "does not exist",
    );
    let removes = "topic configure -n shop t --max-bytes 1KiB";
    assert_eq!(
        shell.output(&format!("{removes} --dry-run")),
        ["the limits would remove 102 items"]
    );
    says(&shell.feed(removes, "", 0), "have removed 102 items");
}

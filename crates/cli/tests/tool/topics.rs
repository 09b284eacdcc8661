//! Tests `mosaik topic`.

use {
    crate::{
        map::{Shell, says, stop},
        servers::{leader, program, server, succeeds, wait_kept},
        tool::Place,
    },
    serde::{Deserialize, Serialize},
    serde_json::Value,
    std::{fs, process::Stdio},
    testkit::{Process, seconds},
    tokio::runtime::Runtime,
};

// Guarantees: L1
#[test]
fn every_number_is_stored_once_and_in_order_although_the_leader_is_killed() {
    let shell = Shell(Place::new());
    let mut servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    shell.output("topic configure -n shop numbers --max-bytes 1GB");
    wait_kept(&shell, &servers, 3);
    let leader = leader(&shell, |group| group["topic"]["name"] == "numbers");

    let numbers: Vec<_> = (0..100_000).map(|it| it.to_string()).collect();
    let live = shell.start("topic sub -n shop numbers");
    let mut publisher = Process::start(
        shell
            .command("topic pub -n shop numbers")
            .stdin(Stdio::piped()),
    );
    std::thread::scope(|scope| {
        scope.spawn(|| publisher.write(&numbers.join("\n")));
        live.wait_lines(1);
        servers[leader].kill();
    });
    publisher.close_input();
    publisher.succeed(seconds(120));
    assert_eq!(
        shell.output("topic sub -n shop numbers --from first --until-end"),
        numbers
    );
    assert_eq!(live.wait_lines(numbers.len()), numbers);
    stop(live);
}

#[test]
fn scripts_publish_work_and_manage() {
    let shell = Shell(Place::new());
    shell.fails("topic pub -n shop t 1 --timeout 1", 124, "mosaik server");
    let _server = server(&shell, "a", 1);
    shell.fails("topic sub -n shop t --until-end", 1, "does not exist");
    let refused = shell.feed(
        "topic pub -n shop t",
        b"\xef\xbb\xbf1.10\r\n\r\n[INFO] \x1b\n{\"a\": 1}\n\xff\nnever",
        2,
    );
    says(&refused, "line 5: it is not UTF-8");
    says(&refused, "acknowledged: 3");
    for _ in 0..2 {
        assert_eq!(
            shell.output("topic pub -n shop t --id-field . --key k 7 8"),
            ["3", "4"]
        );
    }
    shell.fails(
        "topic pub -n shop t --id 7 --key k 9",
        1,
        "item 1: the id belongs to item 3, which has another key or value. If this is a retry",
    );
    shell.fails(
        "topic pub -n shop t --id-field id {\"id\":null}",
        2,
        "missing or empty",
    );
    for pretty in ["{\n \"a\": 1\n}", "[\n1\n]", "[{\"a\": 1},"] {
        says(
            &shell.feed("topic pub -n shop t --json", pretty, 2),
            "line 1",
        );
    }
    let read = |options| shell.output(&format!("topic sub -n shop {options}"));
    assert_eq!(
        read("t --until-end"),
        ["1.10", r#""[INFO] \u001b""#, r#"{"a":1}"#, "7", "8"]
    );
    assert_eq!(read("t --from 1h --count 1 --where .>7"), ["8"]);

    let work = "topic work -n shop t --group g --from 3 --until-empty --max-attempts 2 --backoff 10ms --at-once 2 -- sh -c | \
                read n; echo $MOSAIK_JOB_OFFSET $MOSAIK_JOB_KEY $MOSAIK_JOB_ATTEMPT; [ $n = 8 ]";
    assert_eq!(shell.output(work), ["3 k 1", "3 k 2", "4 k 1"]);
    let letter: Value =
        serde_json::from_str(&read("t.dead --until-end --details").concat()).unwrap();
    assert!(
        letter["value"] == 7 && letter["dead_letter"]["offset"] == 3,
        "{letter}"
    );
    shell.output("topic reset -n shop t --group g --to 1");
    for view in ["topic list -n shop", "inspect topics", "inspect"] {
        let text = shell
            .output(view)
            .join(" ")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(
            text.contains(" t 5 ") && text.contains("1.1 GB g 4 0"),
            "{text}"
        );
    }

    shell.output("topic configure -n shop t --max-bytes 1KiB");
    says(
        &shell.feed("topic pub -n shop t", "item\n".repeat(99), 1),
        "consumer group \"g\"",
    );
    assert!(!shell.start("inspect --check").wait(seconds(60)).success());
    shell.fails("topic delete -n shop t", 2, "--yes");
    shell.output("topic delete -n shop t --group g --yes");
    shell.fails("topic pub -n shop t item", 1, "no consumer group");
    shell.output("topic configure -n shop t --when-full drop-oldest");
    shell.output("topic pub -n shop t item");
    shell.fails(
        "topic sub -n shop t --from 0 --until-end",
        3,
        "5 items before offset 5 have been removed",
    );

    shell.output("topic delete -n shop t --yes");
    assert_eq!(shell.output("topic list -n shop --json").len(), 1);
}

#[test]
fn a_programs_items_are_json() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        cents: u32,
    }
    mosaik::topic!(Orders = Order, "orders");

    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let server = server(&shell, "a", 1);
    let (_entered, node) = (runtime.enter(), program(&runtime, &server));
    succeeds(
        &runtime,
        Orders::publisher(&node).publish(Order { cents: 1 }).send(),
    );
    shell.fails(
        r#"topic pub -n shop orders {"cents":2} {"cents":-3} {"cents":4}"#,
        2,
        "item 2: wrong type",
    );
    shell.fails("topic pub -n shop orders {cents", 2, "invalid JSON");
    assert_eq!(
        shell.output("topic sub -n shop orders --until-end"),
        [r#"{"cents":1}"#, r#"{"cents":2}"#]
    );
    let mut reader = Orders::reader(&node, mosaik::topics::Start::Offset(1));
    assert_eq!(
        *succeeds(&runtime, reader.next()).unwrap(),
        Order { cents: 2 }
    );
}

#[test]
fn a_missing_seal_is_added_without_a_restart() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    shell.output("topic configure -n shop t --max-bytes 1KiB");
    shell.output("topic pub -n shop t one two");
    let (file, sealed) = testkit::until_some("a seal", || {
        let topic = fs::read_dir(shell.0.file("a/topics")).ok()?.next()?.ok()?;
        let file = topic.path().join("0".repeat(20));
        let bytes = fs::read(&file).ok()?;
        bytes.ends_with(b"sealed\x01").then_some((file, bytes))
    });
    let cut = fs::File::options().write(true).open(&file).unwrap();
    cut.set_len(sealed.len() as u64 - 16).unwrap();
    testkit::until("the seal is back", || fs::read(&file).unwrap() == sealed);
}

// Guarantees: L4
#[test]
fn the_only_keeper_can_be_replaced() {
    let shell = Shell(Place::new());
    let mut old = server(&shell, "a", 1);
    let lines: Vec<_> = (0..200).map(|it| format!("{it:x<60000}")).collect();
    shell.feed("topic pub -n shop t", lines.join("\n"), 0);
    let new = server(&shell, "b", 1);
    says(&new, "not one of the 1 keepers");
    shell.output("keeper replace a b");
    wait_kept(&shell, &[], 3);
    old.kill();
    assert_eq!(shell.output("topic sub -n shop t --until-end"), lines);
}

#[test]
fn a_refusal_names_the_claim_that_the_operation_needs() {
    let shell = Shell(Place::new());
    let save = |file: &str, command: &str| {
        fs::write(shell.0.file(file), shell.output(command).concat()).unwrap();
    };
    save("ca.jwks", "ticket key --id k ca.key");
    let keeper = shell.output("id --create --data-dir data").concat();
    let [admin, guest] = [
        ("admin", " --claim api=true --claim worker=true"),
        ("guest", ""),
    ]
    .map(|(name, claims)| {
        let id = shell
            .output(&format!("id --create --identity-file {name}.id"))
            .concat();
        save(
            name,
            &format!("ticket issue --key ca.key --peer {id}{claims}"),
        );
        format!(
            "t -n shop --role client --keeper-id {keeper} --identity-file {name}.id --ticket {name}"
        )
    });
    let [api, worker] = ["api", "worker"].map(|it| format!("keys=ca.jwks,claim={it}=true"));
    let _server = shell.start(&format!(
        "server -n shop --role keeper:1 --data-dir data --keeper-id {keeper} --validator {api} --validator {worker}"
    ));
    shell.output(&format!(
        "topic configure {admin} --require-publisher-ticket {api} --require-reader-ticket {worker}"
    ));
    for (command, purpose, claim) in [("pub", "to publish", "api"), ("sub", "to read", "worker")] {
        let refusal = says(
            &shell.feed(&format!("topic {command} {guest}"), "x", 1),
            purpose,
        );
        assert!(
            refusal
                .split(';')
                .any(|it| it.contains(purpose) && it.contains(claim)),
            "{refusal}"
        );
    }
}

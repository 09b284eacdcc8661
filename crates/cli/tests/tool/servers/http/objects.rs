//! Types, names, conditions, leases and repetitions, alike for every kind of object.

use {
    super::{
        Api, Order, Shop, gateway, order, order_json, program, shared::Shared, single, succeeds,
    },
    mosaik::{
        collections::{Lock, Map, PriorityQueue},
        functions::handler::ClaimedCalls,
        topics::{Start, Topic},
    },
    serde_json::{Value, json},
    std::{
        fmt::Write,
        sync::{
            Arc,
            atomic::{AtomicU32, Ordering},
        },
        thread,
        time::Duration,
    },
    testkit::{seconds, until, until_some},
    tokio::runtime::Runtime,
};

const WRITES: [&str; 4] = [
    "PUT /maps/orders/entries/18446744073709551615",
    "PUT /queues/orders/jobs/18446744073709551615",
    "POST /topics/orders/items",
    "POST /functions/orders/calls",
];

pub(super) fn values_keep_their_types_and_digits_and_a_misfit_names_its_field(shared: &Shared) {
    let Shared { server, api, .. } = shared;
    let Shop {
        runtime, network, ..
    } = &Shop::start(server);
    api.wait_for_function("orders");
    let (large, mut wrong) = (order_json(u64::MAX.to_string()), order_json(1));
    wrong["lines"][0]["count"] = json!(256);
    for line in WRITES {
        assert_eq!(
            api.send(line, &wrong).refused(422, "out of range for u8")["field"],
            "lines[0].count"
        );
        assert_eq!(
            api.send(line, json!({ "id": 1, "line": [] }))
                .refused(422, "unknown field")["field"],
            "line"
        );
        // Other languages write such an integer as a number.
        api.send(line, order_json(u64::MAX)).ok();
        api.send(line, &large).ok();
    }
    api.send("PUT /maps/orders/entries/tea", &large)
        .refused(422, "the key does not fit");
    api.send("PUT /queues/orders/jobs/1?priority=256", &large)
        .refused(422, "priority");
    let received = succeeds(runtime, async {
        let mut worker = Topic::<Order>::new(network, "orders").worker("rust");
        worker.next().await?.unwrap().done().await?;
        Ok::<_, Box<dyn std::error::Error>>([
            worker.next().await?.map(|it| it.value().clone()),
            Map::<u64, Order>::client(network, "orders")
                .get(&u64::MAX)
                .await?,
            PriorityQueue::<u8, u64, Order>::client(network, "orders")
                .get(&u64::MAX)
                .await?,
        ])
    });
    assert_eq!(received, [(); 3].map(|()| Some(order(u64::MAX))));
    for (line, pointer) in [
        ("GET /maps/orders/entries/18446744073709551615", ""),
        ("GET /maps/orders/entries?after=0", "/entries/0/value"),
        ("GET /queues/orders/jobs/18446744073709551615", ""),
        ("POST /queues/orders/claims", "/value"),
        ("GET /topics/orders/items?from=1", "/items/0/value"),
    ] {
        assert_eq!(api.ask(line).ok().pointer(pointer), Some(&large), "{line}");
    }
    for (id, shown) in [
        ((1_u64 << 53) - 1, json!((1_u64 << 53) - 1)),
        (1 << 53, json!("9007199254740992")),
    ] {
        assert_eq!(api.send(WRITES[3], order_json(id)).ok()["id"], shown);
    }
    wrong["lines"][0]["count"] = json!(0);
    let failed = api.send(WRITES[3], &wrong);
    assert_eq!(
        (
            failed.status,
            &failed.json["has_run"],
            &failed.json["error"]
        ),
        (422, &json!(true), &wrong["lines"][0])
    );
}

pub(super) fn a_value_that_is_written_back_keeps_its_integers_and_its_strings_where_the_type_tells_neither(
    shared: &Shared,
) {
    #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Made { id: u64, name: String },
    }
    let Shared { server, api, .. } = shared;
    let runtime = Runtime::new().unwrap();
    let (network, digits) = (program(&runtime, server), u64::MAX.to_string());
    let made = Event::Made {
        id: u64::MAX,
        name: digits.clone(),
    };
    let events = succeeds(&runtime, async {
        let events = Map::<u8, Event>::client(&network, "events");
        events.insert(1, made.clone()).await.map(|_| events)
    });
    let read = api.ask("GET /maps/events/entries/1").ok();
    assert_eq!(
        read,
        json!({ "type": "Made", "id": { "$integer": digits }, "name": digits })
    );
    for line in [
        "PUT /maps/events/entries/2",
        "PUT /maps/untyped/entries/2",
        "POST /topics/untyped/items",
    ] {
        api.send(line, &read).ok();
    }
    assert_eq!(api.ask("GET /maps/untyped/entries/2").ok(), read);
    assert_eq!(succeeds(&runtime, events.get(&2)), Some(made.clone()));
    let item = succeeds(&runtime, async {
        Topic::<Event>::new(&network, "untyped")
            .reader(Start::First)
            .next()
            .await
    });
    assert_eq!(item.unwrap().into_value(), made);
}

#[test]
fn a_name_that_a_program_takes_drops_or_migrates_is_looked_up_again() {
    let (shell, server, api) = single();
    assert_eq!(api.ask("POST /queues/orders/claims").status, 204);
    api.ask("GET /maps/orders/entries").refused(404, "no map");
    let _shop = Shop::start(&server);
    // The program's queue is empty, so an untyped write would take its name.
    api.send("PUT /queues/orders/jobs/x", 1)
        .refused(422, "does not fit");
    assert_eq!(
        shell.output("ls -n shop orders --kind queue --json").len(),
        1
    );
    api.send("PUT /queues/orders/jobs/1", order_json(1)).ok();
    assert_eq!(
        api.ask("POST /queues/orders/claims").ok()["value"],
        order_json(1)
    );

    for (kind, write, read) in [
        (
            "map",
            "PUT /maps/orders/entries/1",
            "GET /maps/orders/entries/1",
        ),
        (
            "queue",
            "PUT /queues/orders/jobs/1",
            "GET /queues/orders/jobs/1",
        ),
        (
            "topic",
            "POST /topics/orders/items",
            "GET /topics/orders/items",
        ),
    ] {
        api.send(write, order_json(1)).ok();
        api.ask(read).ok();
        shell.output(&format!("drop -n shop orders --kind {kind} --yes"));
        api.ask(read).refused(404, "");
        until("the old type is forgotten", || {
            api.send(write, "\"plain\"").status < 300
        });
        assert!(api.ask(read).ok().to_string().contains("plain"));
    }
    shell.output("map migrate -n shop --role client orders --to-version 2 --yes");
    api.send("PUT /maps/orders/entries/2", 2).ok();
    assert_eq!(shell.output("map ls -n shop --role client orders").len(), 2);
}

#[test]
fn names_and_keys_address_exactly_their_object() {
    let (shell, _server, api) = single();
    let names = [
        "a/b", "a%2Fb", "a b", "a+b", ".", "..", "a.b", ";a", "a", "A", "名前", "e\u{301}",
        "\u{e9}", "a?b#c", "events",
    ];
    let segment = |name: &str| {
        name.bytes().fold(";".to_owned(), |mut all, it| {
            write!(all, "%{it:02X}").unwrap();
            all
        })
    };
    for name in names {
        let at = segment(name);
        for line in [
            format!("PUT /maps/{at}/entries/k"),
            format!("PUT /maps/keys/entries/{at}"),
            format!("PUT /queues/{at}/jobs/{at}"),
            format!("POST /topics/{at}/items"),
        ] {
            api.send(&line, json!(name)).ok();
        }
        api.ask(&format!("POST /locks/{at}/claims")).ok();
        api.ask(&format!("POST /locks/set/claims?key={}", &at[1..]))
            .ok();
    }
    let paths = api.ask("GET /openapi.json").ok()["paths"].take();
    for name in names {
        let at = segment(name);
        assert_eq!(api.ask(&format!("GET /maps/{at}/entries/k")).ok(), name);
        assert_eq!(api.ask(&format!("GET /maps/keys/entries/{at}")).ok(), name);
        assert_eq!(
            api.ask(&format!("POST /queues/{at}/claims")).ok()["key"],
            name
        );
        assert_eq!(
            api.ask(&format!("POST /topics/{at}/groups/{at}/claims"))
                .ok()["value"],
            name
        );
    }
    let typed = paths
        .as_object()
        .unwrap()
        .keys()
        .filter(|it| it.starts_with("/topics/") && it.ends_with("/items") && !it.contains('{'));
    let mut found: Vec<_> = typed
        .map(|path| api.ask(&format!("GET {path}")).ok()["items"][0]["value"].to_string())
        .collect();
    let mut expected = names.map(|it| json!(it).to_string());
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
    assert_eq!(
        shell.output("map get -n shop --role client a/b k"),
        ["\"a/b\""]
    );
    api.send("PUT /maps/keys/entries/;", 0).ok();
    assert_eq!(
        api.ask("GET /maps/keys/entries?limit=1").ok(),
        json!({ "entries": [{ "key": "", "value": 0 }], "next": "" })
    );
    api.send("PUT /maps/a/b/entries/k", 0).refused(404, "%2F");
    for line in [
        "PUT /maps/@/entries/k",
        "PUT /queues/@/jobs/k",
        "POST /topics/@/items",
    ] {
        api.send(&line.replace('@', "a%0D"), 1)
            .refused(404, "control characters");
    }
    api.ask("GET /maps/50%/entries").refused(400, "%25");
    api.ask("GET /maps/%FF/entries").refused(400, "UTF-8");
}

pub(super) fn conditions_lose_no_update_and_pages_no_entry(shared: &Shared) {
    let Shared {
        shell, api: first, ..
    } = shared;
    let (_gateway, second) = gateway(shell, "");
    let (put, absent) = ("PUT /maps/counts/entries/n", first.with("If-None-Match: *"));
    first
        .with("If-Match: *")
        .send(put, 0)
        .refused(412, "absent");
    absent.send(put, 0).ok();
    absent.send(put, 9).refused(412, "exists");
    thread::scope(|scope| {
        for api in [first, &second, first, &second] {
            scope.spawn(move || {
                for _ in 0..10 {
                    until("an increment wins", || {
                        let read = api.ask("GET /maps/counts/entries/n");
                        let condition = format!("If-Match: {}", read.header("etag").unwrap());
                        api.with(&condition)
                            .send(put, read.ok().as_u64().unwrap() + 1)
                            .status
                            == 204
                    });
                }
            });
        }
    });
    assert_eq!(first.ask("GET /maps/counts/entries/n").ok(), 40);
    first
        .with("If-Match: \"old\"")
        .ask("DELETE /maps/counts/entries/n")
        .refused(412, "ETag");
    first.ask("DELETE /maps/counts/entries/n").ok();
    first
        .ask("DELETE /maps/counts/entries/n")
        .refused(404, "no key");
    first
        .send("PUT /maps/counts/entries/brief?ttl_ms=50", 1)
        .ok();
    until("the entry expires", || {
        first.ask("GET /maps/counts/entries/brief").status == 404
    });
    absent.send("PUT /queues/jobs/jobs/a", 1).ok();
    absent
        .send("PUT /queues/jobs/jobs/a", 2)
        .refused(412, "has a job");

    // Some values are large, so that pages also end by their size.
    let mut keys: Vec<_> = (0..40).map(|it| format!("{}/{}", it % 2, it * 7)).collect();
    for (key, nth) in keys.iter().zip(0..) {
        let value = json!("x".repeat(if nth % 8 == 0 { 600_000 } else { 1 }));
        first
            .send(
                &format!("PUT /maps/counts/entries/{}", key.replace('/', "%2F")),
                &value,
            )
            .ok();
        first
            .send(
                &format!("POST /topics/counts/items?key={}", nth % 2),
                &value,
            )
            .ok();
    }
    keys.sort();
    for (filter, count) in [("", 40), ("0", 20)] {
        let (mut listed, mut after) = (Vec::new(), Some(String::new()));
        for api in [first, &second].into_iter().cycle() {
            let Some(key) = after else { break };
            let page = api
                .ask(&format!(
                    "GET /maps/counts/entries?limit=15&prefix={filter}&after={key}"
                ))
                .ok();
            listed.extend(
                page["entries"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| it["key"].clone()),
            );
            after = page["next"].as_str().map(str::to_owned);
        }
        assert_eq!(listed, keys[..count]);

        let (mut offsets, mut page) = (Vec::new(), json!({ "next": "first", "is_last": false }));
        for api in [first, &second].into_iter().cycle() {
            if page["is_last"] == true {
                break;
            }
            page = api
                .ask(&format!(
                    "GET /topics/counts/items?limit=15&key={filter}&from={}",
                    page["next"].as_str().unwrap()
                ))
                .ok();
            offsets.extend(
                page["items"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| it["offset"].clone()),
            );
        }
        assert_eq!(offsets, (0..40).step_by(40 / count).collect::<Vec<_>>());
    }
}

/// How each kind is filled and claimed.
const LEASED: [(&str, &str); 4] = [
    (
        "POST /topics/jobs/items",
        "POST /topics/jobs/groups/g/claims?",
    ),
    ("PUT /queues/jobs/jobs/k", "POST /queues/jobs/claims?"),
    ("", "POST /locks/jobs/claims?"),
    ("", "POST /locks/jobs/claims?key=k&"),
];

// Guarantees: W1
#[test]
fn a_lease_outlives_its_gateway_and_ends_once() {
    let (shell, server, second) = single();
    let (mut dying, first) = gateway(&shell, "");
    let jobs = LEASED.map(|(fill, claim)| {
        if !fill.is_empty() {
            first.send(fill, 1).ok();
        }
        first.ask(&format!("{claim}lease_ms=600000")).ok()
    });
    dying.kill();
    let runtime = Runtime::new().unwrap();
    let network = program(&runtime, &server);
    assert!(
        succeeds(&runtime, async {
            Lock::client(&network, "jobs").try_acquire().await
        })
        .is_none()
    );
    for ((fill, claim), job) in LEASED.into_iter().zip(jobs) {
        assert_eq!(
            second.ask(claim).status,
            if fill.is_empty() { 409 } else { 204 }
        );
        assert!(
            second.settle("renew", &job).ok()["expires_in_ms"]
                .as_u64()
                .unwrap()
                > 400_000
        );
        second.settle("release", &job).ok();
        second
            .settle("renew", &job)
            .refused(409, "lease has expired");

        let expiring = second
            .ask(&format!("{claim}lease_ms=3000&wait_ms=60000"))
            .ok();
        let next = second
            .ask(&format!("{claim}lease_ms=600000&wait_ms=60000"))
            .ok();
        second
            .settle("done", &expiring)
            .refused(409, "lease has expired");
        if !fill.contains("topics") {
            let fenced = |job: &Value| {
                second
                    .with(&format!("Mosaik-Fence: {}", job["lease"].as_str().unwrap()))
                    .send("PUT /maps/m/entries/k", 1)
            };
            fenced(&next).ok();
            fenced(&expiring).refused(409, "later holder");
        }
        if fill.is_empty() {
            second
                .settle("retry", &next)
                .refused(409, "only be renewed or released");
            continue;
        }
        assert_eq!([&expiring["attempt"], &next["attempt"]], [1, 2]);
        second
            .send(
                "POST /leases/retry",
                json!({ "lease": next["lease"], "error": "no stock", "delay_ms": 0 }),
            )
            .ok();
        let last = second.ask(&format!("{claim}wait_ms=60000")).ok();
        second
            .send(
                "POST /leases/reject",
                json!({ "lease": last["lease"], "error": "no such item" }),
            )
            .ok();
        let kind = if fill.contains("topics") {
            "topic pending --group g"
        } else {
            "queue pending"
        };
        until("the job is a dead letter", || {
            shell
                .output(&format!("{kind} -n shop --role client jobs"))
                .concat()
                .contains("no such item")
        });

        second.send(&fill.replace("/k", "/l"), 2).ok();
        let job = second.ask(&format!("{claim}wait_ms=60000")).ok();
        let damaged = job["lease"].as_str().unwrap().replacen('A', "B", 1);
        second
            .settle("done", &json!({ "lease": damaged }))
            .refused(404, "malformed");
        second.settle("done", &job).ok();
        second.settle("done", &job).refused(409, "settled");
        assert_eq!(second.ask(claim).status, 204);
    }
}

#[test]
fn a_lease_does_not_settle_the_job_of_a_later_object_with_its_name() {
    let (shell, _server, api) = single();
    for (&(fill, claim), kind) in LEASED.iter().zip(["topic", "queue"]) {
        let take = || {
            api.send(fill, 1).ok();
            api.ask(&format!("{claim}wait_ms=60000")).ok()
        };
        let old = take();
        shell.output(&format!("drop -n shop jobs --kind {kind} --yes"));
        api.settle("renew", &old).refused(409, "dropped");
        let new = take();
        api.settle("done", &old).refused(409, "");
        api.settle("done", &new).ok();
    }
}

// Guarantees: W1
#[test]
fn an_idempotency_key_holds_across_gateways_and_is_refused_where_it_would_not() {
    let (shell, server, first) = single();
    let (_gateway, second) = gateway(&shell, "");
    let (runtime, runs) = (Runtime::new().unwrap(), Arc::new(AtomicU32::new(0)));
    let start_handler = || {
        let (network, runs) = (program(&runtime, &server), Arc::clone(&runs));
        let handler = succeeds(&runtime, async {
            let calls = ClaimedCalls::writer(&network, "calls");
            calls.when().online().await;
            let handler = network
                .functions()
                .handler::<u32, u32, ()>()
                .with_function_id("charge");
            handler
                .share_keys(calls, Duration::from_hours(1))
                .serve(move |cents, _| {
                    let run = runs.fetch_add(1, Ordering::Relaxed);
                    async move { Ok(cents + run) }
                })
        });
        (handler, network)
    };
    let handler = start_handler();
    let keyed = [
        first.with("Idempotency-Key: \"order 17\""),
        second.with("Idempotency-Key: order 17"),
    ];
    let charge = |nth: usize, cents: u32| {
        until_some("a handler answers", || {
            let response = keyed[nth].send("POST /functions/charge/calls", cents);
            (![404, 503, 504].contains(&response.status)).then_some(response)
        })
    };
    assert_eq!(charge(0, 100).ok(), 100);
    runtime.block_on(handler.1.close());
    let _other = start_handler();
    assert_eq!(charge(1, 100).ok(), 100);
    charge(1, 200).refused(409, "another argument");
    assert_eq!(runs.load(Ordering::Relaxed), 1);

    for api in &keyed {
        assert_eq!(
            api.with("Mosaik-Header-Shop: Zürich")
                .send("POST /topics/t/items", 1)
                .ok()["offset"],
            0
        );
        api.ask("POST /machines/m/queries")
            .refused(400, "does not honour Idempotency-Key");
    }
    first
        .with("Idempotency-Key: \"\"")
        .send("POST /topics/t/items", 1)
        .refused(400, "empty");
    let items = first.ask("GET /topics/t/items").ok()["items"].take();
    assert_eq!(
        (items.as_array().unwrap().len(), &items[0]["headers"]),
        (1, &json!({ "shop": "Zürich" }))
    );
    repeated_writes_undo_no_later_ones(&first, &second);
}

fn repeated_writes_undo_no_later_ones(first: &Api, second: &Api) {
    for (path, query) in [
        ("/maps/m/entries/a", ""),
        ("/maps/m/entries/b", "?ttl_ms=3600000"),
        ("/queues/q/jobs/a", ""),
        ("/queues/q/jobs/b", "?delay_ms=3600000"),
    ] {
        let keyed = |api: &Api, line: &str| api.with(&format!("Idempotency-Key: {line}"));
        let (put, get, delete) = (
            format!("PUT {path}{query}"),
            format!("GET {path}"),
            format!("DELETE {path}"),
        );
        keyed(first, &put).send(&put, 1).ok();
        keyed(first, &delete).ask(&delete).ok();
        keyed(second, &put).send(&put, 1).ok();
        keyed(second, &put)
            .send(&put, 2)
            .refused(409, "a different write");
        first.ask(&get).refused(404, "");
        first.send(&put, 3).ok();
        keyed(second, &delete).ask(&delete).ok();
        assert_eq!(first.ask(&get).ok(), 3, "{path}");
    }
    let conditional = first.with("Idempotency-Key: c").with("If-None-Match: *");
    for _ in 0..2 {
        conditional.send("PUT /queues/q/jobs/c", 1).ok();
    }
    conditional_writes_to_a_map_are_repeated(first, second);
}

fn conditional_writes_to_a_map_are_repeated(first: &Api, second: &Api) {
    let cases = [
        ("PUT", "If-None-Match: *", ""),
        ("PUT", "If-None-Match: *", "?ttl_ms=3600000"),
        ("PUT", "If-Match: TAG", ""),
        ("PUT", "If-Match: TAG", "?ttl_ms=3600000"),
        ("PUT", "If-Match: *", ""),
        ("DELETE", "If-Match: TAG", ""),
        ("DELETE", "If-Match: *", ""),
    ];
    for (nth, (method, condition, query)) in cases.into_iter().enumerate() {
        let path = format!("/maps/m/entries/conditional{nth}");
        let (line, body) = (
            format!("{method} {path}{query}"),
            if method == "PUT" { "1" } else { "" },
        );
        let (put, get) = (format!("PUT {path}"), format!("GET {path}"));
        if condition.starts_with("If-Match") {
            first.send(&put, 0).ok();
        }
        let condition =
            condition.replace("TAG", first.ask(&get).header("etag").unwrap_or_default());
        let keyed = |api: &Api, key: &str| {
            api.with(&condition)
                .with(&format!("Idempotency-Key: {key}{nth}"))
        };
        for api in [first, second] {
            keyed(api, "own").send(&line, body).ok();
        }
        first.send(&put, 2).ok();
        keyed(second, "own").send(&line, body).ok();
        keyed(second, "own")
            .send(&put, 3)
            .refused(409, "different write");
        if condition != "If-Match: *" {
            keyed(second, "other").send(&line, body).refused(412, "");
        }
        assert_eq!(first.ask(&get).ok(), 2, "{line} with {condition}");
    }
    let missing = first.with("Idempotency-Key: missing").with("If-Match: *");
    missing
        .send("PUT /maps/missing/entries/k", 1)
        .refused(412, "absent");
    first
        .ask("GET /maps/missing/entries")
        .refused(404, "no map");
}

// Guarantees: W1
#[test]
fn without_servers_nothing_looks_empty_and_no_write_looks_refused_if_it_may_have_run() {
    let (shell, server, _) = single();
    let (_gateway, api) = gateway(&shell, "");
    let writes = [
        "PUT /maps/a/entries/k",
        "PUT /queues/a/jobs/k",
        "POST /topics/a/items",
    ];
    let others = [
        "GET /maps/a/entries/x",
        "GET /maps/a/entries",
        "GET /maps/new/entries",
        "GET /topics/a/items",
        "GET /queues/a/jobs/x",
        "GET /openapi.json",
        "POST /queues/b/claims?wait_ms=1000",
        "POST /topics/a/groups/g/claims?wait_ms=1000",
        "POST /locks/a/claims?wait_ms=1000",
    ];
    for line in writes {
        api.send(line, 1).ok();
    }
    server.signal("STOP");
    let (written, failed) = thread::scope(|scope| {
        let api = &api;
        let written = writes.map(|line| scope.spawn(move || api.send(line, 2)));
        let failed = others.map(|line| scope.spawn(move || api.ask(line)));
        (
            written.map(|it| it.join().unwrap()),
            failed.map(|it| it.join().unwrap()),
        )
    });
    server.signal("CONT");
    for response in written.iter().chain(&failed) {
        let has_run = &response.json["has_run"];
        assert!(
            response.status == 503 && has_run == false
                || response.status == 504 && has_run.is_null(),
            "{response:?}"
        );
    }
    for (response, read) in written.iter().zip([
        "GET /maps/a/entries/k",
        "GET /queues/a/jobs/k",
        "GET /topics/a/items?from=1",
    ]) {
        let now = testkit::poll(seconds(60), 20, || {
            Some(api.ask(read)).filter(|it| it.status == 200)
        })
        .unwrap()
        .json;
        assert!(
            response.status == 504 || now == 1 || now["items"] == json!([]),
            "{read}: {now}"
        );
    }
}

#[test]
fn a_waiting_claim_undoes_no_removal() {
    const TOPIC: [&str; 2] = ["POST /topics/@/items", "POST /topics/@/groups/g/claims"];
    const QUEUE: [&str; 2] = ["PUT /queues/@/jobs/k", "POST /queues/@/claims"];
    let (shell, _server, api) = single();
    for (name, lines, removal, status) in [
        ("a", TOPIC, "drop -n shop a --yes", 404),
        (
            "b",
            TOPIC,
            "topic delete -n shop --role client b --yes",
            404,
        ),
        (
            "c",
            TOPIC,
            "topic delete -n shop --role client c --group g --yes",
            404,
        ),
        ("d", QUEUE, "drop -n shop d --yes", 204),
    ] {
        let [add, claim] = lines.map(|line| line.replace('@', name));
        let waiting = format!("{claim}?wait_ms={}", seconds(6).as_millis());
        api.send(&add, 1).ok();
        api.settle("done", &api.ask(&waiting).ok()).ok();
        shell.output(&format!("export -n shop {name}.export {name}"));
        let pending = api.begin(&waiting, b"");
        // This claim starts later, so the first is waiting when it has ended.
        api.ask(&format!("{claim}?wait_ms=500")).ok();
        api.ask(&claim).ok();
        shell.output(removal);
        assert_eq!(super::Response::read(pending).status, status, "{removal}");
        if removal.starts_with("drop") {
            shell.output(&format!("import -n shop {name}.export"));
        }
        // A later claim creates what it needs, although the gateway still has a worker from before.
        api.ask(&claim).ok();
    }
}

pub(super) fn a_publish_with_a_key_says_whether_it_is_a_repeat(shared: &Shared) {
    let Shared { api, .. } = shared;
    for is_repeat in [false, true] {
        let response = api
            .with("Idempotency-Key: cart 17")
            .send("POST /topics/t/items", 1);
        assert_eq!(
            response.ok(),
            json!({ "offset": 0, "is_repeat": is_repeat })
        );
    }
    api.with("Idempotency-Key: cart 17")
        .send("POST /topics/t/items", 2)
        .refused(409, "belongs to item 0");
}

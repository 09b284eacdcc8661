//! Watches and readers: resuming at another gateway, gaps, outages, and readers that stop.

use {
    super::{Api, Events, gateway, server, single},
    crate::map::{says, stop},
    serde_json::{Value, json},
    std::{fs, io::Read, thread},
    testkit::until,
};

/// A kind of stream: its path, how to write number `@`, its event, and where that has the number.
struct Kind(&'static str, &'static str, &'static str, &'static str);

const MAP: Kind = Kind(
    "/maps/m/events",
    "PUT /maps/m/entries/@",
    "change",
    "/changes/0/value/0",
);
const TOPIC: Kind = Kind(
    "/topics/t/events",
    "POST /topics/t/items",
    "item",
    "/value/0",
);

impl Kind {
    fn write(&self, api: &Api, number: u32, padding: usize) {
        let (line, value) = (
            self.1.replace('@', &(number % 8).to_string()),
            json!([number, "x".repeat(padding)]),
        );
        api.send(&line, value).ok();
    }

    /// Follows from now on.
    fn follow(&self, api: &Api) -> Events {
        let mut events = api.follow(self.0);
        events.expect("ready");
        while events.id.is_empty() {
            events.try_next().unwrap();
        }
        events
    }

    fn resume(&self, api: &Api, id: &str) -> Events {
        api.with(&format!("Last-Event-ID: {id}")).follow(self.0)
    }

    fn next(&self, events: &mut Events) -> Value {
        events.news(self.2).pointer(self.3).unwrap().clone()
    }
}

#[test]
fn a_watch_waits_for_its_map_and_sends_the_content_and_every_kind_of_change() {
    let (shell, _server, api) = single();
    let (mut map, mut topic) = (
        api.follow("/maps/m/events?prefix=a"),
        api.follow("/topics/t/events?key=a"),
    );
    for events in [&mut map, &mut topic] {
        assert_eq!(events.expect("problem")["status"], 404);
    }
    let forged = "x\n\nevent: gap\ndata: {}\r\u{2028}";
    for key in ["b", "a"] {
        api.send(&format!("POST /topics/t/items?key={key}"), json!(forged))
            .ok();
    }
    let item = topic.news("item");
    assert_eq!(
        (&item["offset"], &item["value"]),
        (&json!(1), &json!(forged))
    );

    shell.feed("map load -n shop --role client m", "a\t1\nb\t2\n", 0);
    assert_eq!(map.news("reset"), json!({ "missed": false }));
    // The watch may have begun before the first write.
    while !map
        .try_next()
        .unwrap()
        .1
        .to_string()
        .contains(r#""key":"a""#)
    {}
    api.send("PUT /maps/m/entries/b", 3).ok();
    api.send("PUT /maps/m/entries/a", 3).ok();
    let mut changes = core::iter::from_fn(|| map.try_next())
        .filter(|it| it.0 == "change")
        .map(|it| it.1["changes"].clone());
    assert_eq!(
        changes.next().unwrap(),
        json!([{ "op": "put", "key": "a", "value": 3 }])
    );
    api.ask("DELETE /maps/m/entries/a").ok();
    assert_eq!(
        changes.next().unwrap(),
        json!([{ "op": "delete", "key": "a" }])
    );
    api.send("PUT /maps/m/entries/ab?ttl_ms=1", 4).ok();
    assert_eq!(
        changes.nth(1).unwrap(),
        json!([{ "op": "expire", "key": "ab" }])
    );

    let mut brief = api.follow("/maps/m/events?for_ms=1");
    while brief.try_next().is_some() {}
    api.ask("GET /topics/t/events?from=3x")
        .refused(400, "from takes");
    api.with("Last-Event-ID: 7")
        .ask("GET /maps/m/events")
        .refused(400, "not the id");
}

// Guarantees: W1
#[test]
fn readers_that_keep_changing_gateways_get_every_event_once_and_in_order() {
    const COUNT: u32 = 150;
    let (shell, _server, first) = single();
    let (_gateway, second) = gateway(&shell, "");
    let apis = [first, second];
    for kind in &[MAP, TOPIC] {
        kind.write(&apis[0], 0, 0);
        let readers: Vec<_> = (0..6).map(|nth| kind.follow(&apis[nth % 2])).collect();
        thread::scope(|scope| {
            for (mut events, seed) in readers.into_iter().zip(1..) {
                let (apis, mut random) = (&apis, mosaik_primitives::prng::Prng::new(seed));
                scope.spawn(move || {
                    for number in 1..=COUNT {
                        assert_eq!(kind.next(&mut events), number, "seed {seed}");
                        if random.below(4 * seed as usize) == 0 {
                            events = kind.resume(&apis[random.below(2)], &events.id);
                        }
                    }
                });
            }
            // The large ones push slower readers out of their feeds.
            for number in 1..=COUNT {
                kind.write(&apis[0], number, if number % 10 == 0 { 100_000 } else { 0 });
            }
        });
    }
}

// Guarantees: W1
#[test]
fn readers_hear_of_an_outage_and_of_a_restore_that_reuses_their_positions() {
    let (shell, first, _) = single();
    let (_gateway, api) = gateway(&shell, "");
    let mut readers = [MAP, TOPIC].map(|kind| {
        kind.write(&api, 1, 0);
        kind.follow(&api)
    });
    shell.output("group backup a backup");
    for (kind, events) in [MAP, TOPIC].iter().zip(&mut readers) {
        kind.write(&api, 2, 0);
        assert_eq!(kind.next(events), 2);
    }
    let job = api
        .ask("POST /topics/t/groups/g/claims?lease_ms=600000")
        .ok();
    api.send("PUT /maps/late/entries/k", 1).ok();
    stop(first);
    let ids = readers.each_mut().map(|events| {
        assert_eq!(events.expect("problem")["status"], 503);
        events.id.clone()
    });
    fs::remove_dir_all(shell.0.file("a")).unwrap();
    shell.output("group restore backup a");
    let (restored, own) = server(&shell, "a", 1, "");
    says(&restored, "the server is ready");
    for number in 3..9 {
        MAP.write(&own, number, 0);
        TOPIC.write(&own, number, 0);
    }
    let [mut map, mut topic] = [MAP.resume(&own, &ids[0]), TOPIC.resume(&own, &ids[1])];
    let [running_map, running_topic] = &mut readers;
    for events in [&mut map, running_map] {
        assert_eq!(events.news("reset"), json!({ "missed": true }));
    }
    let content = map.expect("entries")["entries"].to_string();
    assert!(
        content.contains("[8,") && !content.contains("[2,"),
        "{content}"
    );
    for events in [&mut topic, running_topic] {
        assert_eq!(
            events.news("gap"),
            json!({ "missed": null, "next_offset": 1 })
        );
        assert_eq!(TOPIC.next(events), 3);
    }
    let page = own
        .ask(&format!("GET /topics/t/items?from={}", ids[1]))
        .ok();
    assert_eq!(
        (&page["gap"]["next_offset"], &page["items"][0]["offset"]),
        (&json!(1), &json!(1))
    );
    api.ask("GET /maps/late/entries").refused(404, "late");
    own.ask("POST /topics/t/groups/g/claims").ok();
    own.settle("done", &job).refused(409, "restored");
}

// Guarantees: W1
#[test]
fn a_reader_that_reconnects_before_it_has_reached_its_topic_misses_nothing() {
    let (shell, first, _) = single();
    let (_gateway, api) = gateway(&shell, "");
    let id_at = |status: u16| {
        let mut events = api.follow(&format!("{}?for_ms=1", TOPIC.0));
        (events.expect("problem")["status"] == status).then_some(events.id)
    };
    let resumes = |api: &Api, id: &str, number| {
        assert!(!id.is_empty());
        TOPIC.write(api, number, 0);
        assert_eq!(TOPIC.next(&mut TOPIC.resume(api, id)), number);
    };
    until("the gateway has reached the server", || {
        id_at(404).is_some()
    });
    resumes(&api, &id_at(404).unwrap(), 1);

    stop(first);
    let id = id_at(503).unwrap();
    let (restarted, own) = server(&shell, "a", 1, "");
    says(&restarted, "the server is ready");
    resumes(&own, &id, 2);
}

#[test]
fn a_reader_hears_how_many_items_retention_has_removed() {
    let (shell, _server, api) = single();
    TOPIC.write(&api, 0, 0);
    let id = TOPIC.follow(&api).id;
    shell
        .output("topic configure -n shop --role client t --max-bytes 1MiB --when-full drop-oldest");
    for number in 1..=12 {
        TOPIC.write(&api, number, 300_000);
    }
    until("items are removed", || {
        api.ask("GET /topics/t/items?from=1&limit=1").ok()["gap"].is_object()
    });
    let mut events = TOPIC.resume(&api, &id);
    let gap = events.news("gap");
    assert_eq!(gap["missed"].as_u64().unwrap() + 1, gap["next_offset"]);
    assert_eq!(TOPIC.next(&mut events), gap["next_offset"]);
}

#[test]
fn a_reader_that_stops_reading_is_disconnected_and_holds_up_no_other() {
    let (_shell, _server, api) = single();
    thread::scope(|scope| {
        for kind in &[MAP, TOPIC] {
            let api = &api;
            scope.spawn(move || {
                kind.write(api, 0, 0);
                let mut stopped = api.begin(&format!("GET {}", kind.0), b"");
                stopped.read_exact(&mut [0]).unwrap();
                let mut events = kind.follow(api);
                // More than the kernel's buffers hold.
                for number in 1..=40 {
                    kind.write(api, number, 500_000);
                    assert_eq!(kind.next(&mut events), number);
                }
                // Once the gateway has closed its end, it answers data with a reset.
                until("the reader is disconnected", || {
                    std::io::Write::write(&mut stopped, b"\n").is_err()
                });
            });
        }
    });
}

//! A value means the same to a program, the tool and the API.

use {
    super::{program, shared::Shared, succeeds},
    mosaik::{
        collections::{Map, PriorityQueue},
        topics::{Start, Topic},
    },
    serde::{Deserialize, Serialize},
    serde_json::json,
    tokio::runtime::Runtime,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Metric {
    Counter { value: u32 },
    Gauge { value: i32 },
}

pub(super) fn similar_variants_keep_their_numbers(shared: &Shared) {
    let Shared { shell, server, api } = shared;
    let runtime = Runtime::new().unwrap();
    let (network, gauge) = (program(&runtime, server), Metric::Gauge { value: -5 });
    let (map, queue, topic) = succeeds(&runtime, async {
        let map = Map::<u8, Metric>::client(&network, "m");
        let queue = PriorityQueue::<u8, u8, Metric>::client(&network, "m");
        let topic = Topic::<Metric>::new(&network, "m");
        map.insert(1, gauge.clone()).await?;
        queue.insert(1, 1, gauge.clone()).await?;
        topic.publisher().publish(gauge.clone()).await?;
        Ok::<_, Box<dyn std::error::Error>>((map, queue, topic))
    });
    let shown = json!({ "Gauge": { "value": -5 } });
    assert_eq!(
        shell.output("map get -n shop --role client m 1"),
        [shown.to_string()]
    );
    for (read, pointer, write) in [
        ("GET /maps/m/entries/1", "", "PUT /maps/m/entries/2"),
        ("GET /queues/m/jobs/1", "", "PUT /queues/m/jobs/2"),
        (
            "GET /topics/m/items?from=0",
            "/items/0/value",
            "POST /topics/m/items",
        ),
    ] {
        assert_eq!(api.ask(read).ok().pointer(pointer), Some(&shown), "{read}");
        api.send(write, &shown).ok();
        api.send(write, json!({ "Counter": { "value": -5 } }))
            .refused(422, "out of range");
    }
    let written = succeeds(&runtime, async {
        let mut reader = topic.reader(Start::First);
        reader.next().await?;
        let item = reader.next().await?.map(mosaik::topics::Item::into_value);
        Ok::<_, Box<dyn std::error::Error>>([map.get(&2).await?, queue.get(&2).await?, item])
    });
    assert_eq!(written, [(); 3].map(|()| Some(gauge.clone())));
    assert!(
        api.ask("GET /openapi.json")
            .ok()
            .to_string()
            .contains(&i32::MIN.to_string())
    );
}

pub(super) fn the_api_refuses_the_numbers_that_the_tool_refuses_and_knows_a_seeded_type(
    shared: &Shared,
) {
    let Shared { shell, api, .. } = shared;
    let writes = [
        "PUT /maps/any/entries/a",
        "PUT /queues/any/jobs/a",
        "POST /topics/any/items",
    ];
    for (writes, number) in [
        (&writes[..], "1.000000000000000001"),
        (&writes, &"9".repeat(40)),
        (&writes[..2], "18446744073709551616"),
    ] {
        for write in writes {
            api.send(write, format!("[{number}]"))
                .refused(422, "too many digits");
        }
    }
    for (seed, write) in [
        ("map set stock a", "PUT /maps/stock/entries/b"),
        ("queue push stock --key a", "PUT /queues/stock/jobs/b"),
    ] {
        shell.output(&format!(
            r#"{seed} {{"kg":1}} --type {{kg:f64}} -n shop --role client"#
        ));
        api.send(write, r#"{"kg": 1.000000000000000001}"#).ok();
        api.send(write, json!({ "kg": "two" }))
            .refused(422, "expected f64");
    }
}

//! Tests of `mosaik deployments`.

use {
    crate::tool::Place,
    mosaik::{
        Bytes, Digest, Network, SecretKey,
        deployments::{Configuration, Deployment, Instance, Successor},
        network::Preset,
    },
    serde_json::{Value, json},
    testkit::seconds,
};

#[derive(Configuration)]
struct Config {
    #[intent]
    instance: Instance,
    #[content(1)]
    size: u8,
}

mosaik::deployment!(Shop for Config, "shop", schema: 1;);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployments_are_listed_with_their_status_and_printable_names() {
    let builder = Network::builder(mosaik::unique_id!("mosaik.universe"));
    let builder = builder.with_network_key(testkit::NETWORK_KEY);
    let network = builder.with_preset(Preset::Isolated).build().await.unwrap();
    let key = SecretKey::generate();
    let owned = Instance::new("acme").with_operator(*key.public().as_bytes());
    let odd = Instance::new("z\x1b[2J\u{9b}\n");
    let configs = [
        (owned.clone(), 1),
        (owned.with_epoch(1), 1),
        (odd.clone(), 1),
        (odd, 2),
    ];
    let configs = configs.map(|(instance, size)| Config { instance, size });
    let servers = configs
        .each_ref()
        .map(|it| Shop::serve(&network, it).unwrap());
    let [old, new, ..] = configs.each_ref().map(Shop::fingerprint);
    let record = Successor::sign(&key, &old, &new, Digest::zero(), Bytes::new());
    servers[1].advertise_successor(record.unwrap()).unwrap();

    let (place, id) = (Place::keyed(), network.local().id());
    let address = *network.local().addr().ip_addrs().next().unwrap();
    let peer = format!("--peer={id}@{address}");
    let wait = format!("--wait={}", seconds(2).as_secs_f64());
    let args = [
        "deployments",
        "-n",
        "mosaik.universe",
        "--preset=isolated",
        &peer,
        &wait,
    ];
    let tools = [
        place.run(&args),
        place.run(&[&args[..], &["--json"]].concat()),
    ];
    let outputs = tokio::task::spawn_blocking(move || {
        tools.map(|mut tool| {
            tool.succeed(seconds(30));
            tool.lines()
        })
    });
    let [text, json] = outputs.await.unwrap();

    assert_eq!((text.len(), json.len()), (4, 4), "{text:#?}");
    assert!(
        !text
            .iter()
            .chain(&json)
            .any(|line| line.contains(char::is_control))
    );
    let (old, new, operator) = (old.id(), new.id(), key.public());
    assert_eq!(
        text[0],
        format!(
            "shop  acme  epoch 0  {old}  superseded  servers 1  operator {operator}  successor {new}"
        )
    );
    let marked = text.iter().map(|line| line.contains("several deployments"));
    assert!(marked.eq([false, false, true, true]), "{text:#?}");
    assert_eq!(
        serde_json::from_str::<Value>(&json[1]).unwrap(),
        json!({
            "service": "shop", "name": "acme", "operator": operator.to_string(), "epoch": 1,
            "id": new, "status": "active", "servers": [id.to_string()], "successors": [],
            "shares_name": false,
        })
    );
    network.close().await;
}

//! A deployment's id is a fixed, injective function of its configuration.

use {
    super::{Config, Desk, FRONT, clerks},
    crate::support::{network_id, node},
    mosaik::deployments::{Access, Canonical, Deployment, Instance},
    proptest::prelude::*,
    std::{borrow::Cow, collections::HashSet, time::Duration},
};

/// The values were computed by another program, from the description in the documentation.
// Guarantees: P1
#[tokio::test]
async fn ids_have_golden_values() {
    let mut config = Config {
        instance: Instance::new("front").with_operator([7; 32]).with_epoch(3),
        clients: clerks(),
        ..FRONT
    };
    config.attempts += 1;
    let fingerprint = Desk::fingerprint(&config);
    let network = node(network_id()).await;
    let server = Desk::serve(&network, &config).unwrap();
    let ids = [
        fingerprint.instance_id(),
        fingerprint.id(),
        server.handles().double().config().function_id,
        server.id("committee"),
    ];
    assert_eq!(
        ids.map(|id| id.to_string()),
        [
            "d9927e2cc4099e79277c9710932619e24e001d4375d8e6231872749375cd488c",
            "dbeb9df8b42487fdafb6e8a7172bfc77632a015d3cf9a387fb5c4509170606ff",
            "94a3ba586b69b9c0905b89ad126a0f3b3b1d476dc0108866735549f070ab19b7",
            "b7925f5a853ff2bd8e06c491947827dda97b188c8c80551598c302123f8b84a9",
        ]
    );
    network.close().await;
}

#[test]
fn every_encoded_field_changes_the_id_and_no_other_does() {
    let changes: [fn(&mut Config); 12] = [
        |_| {},
        |config| config.instance = Instance::new("back"),
        |config| config.instance = Instance::new("front").with_epoch(1),
        |config| config.instance = Instance::new("front").with_operator([0; 32]),
        |config| config.window.period += Duration::from_nanos(1),
        |config| config.window.slots += 1,
        |config| config.labels = Cow::Borrowed(&["ab", "c"]),
        |config| config.labels = Cow::Borrowed(&["a", "bc", ""]),
        |config| config.clients = clerks(),
        |config| config.clients = clerks().and(&clerks()),
        |config| config.servers = clerks(),
        |config| (config.clients, config.servers) = (clerks(), clerks()),
    ];
    let ids = changes.map(|change| {
        let mut config = FRONT;
        change(&mut config);
        Desk::deployment_id(&config)
    });
    assert_eq!(HashSet::from(ids).len(), ids.len());

    let same = Config {
        instance: Instance::named("front".to_owned()),
        labels: Cow::Owned(vec!["a", "bc"]),
        clients: Access::default(),
        attempts: 9,
        ..FRONT
    };
    assert_eq!(Desk::fingerprint(&same), Desk::fingerprint(&FRONT));
}

#[test]
fn the_rules_of_the_surface_are_part_of_the_id() {
    mosaik::deployment!(Open for Config, "s", schema: 1; function f = () -> (););
    mosaik::deployment!(Users for Config, "s", schema: 1; function f = () -> (), users: |_| clerks(););
    mosaik::deployment!(Operators for Config, "s", schema: 1; function f = () -> (), operators: |_| clerks(););
    mosaik::deployment!(Empty for Config, "s", schema: 1;);
    let ids = [
        Open::deployment_id(&FRONT),
        Users::deployment_id(&FRONT),
        Operators::deployment_id(&FRONT),
        Empty::deployment_id(&FRONT),
    ];
    assert_eq!(HashSet::from(ids).len(), ids.len());
}

type Value = (
    Vec<String>,
    Option<Vec<Option<u8>>>,
    Vec<Vec<bool>>,
    Duration,
);

/// Draws from few values, so that two results are often nearly the same.
fn values() -> impl Strategy<Value = Value> {
    use proptest::{collection::vec, option};
    let times = [0, 1, 1 << 55].map(Duration::from_secs).to_vec();
    // A plain `&str` would be parsed again for every value.
    let texts = proptest::string::string_regex("[\\x00\\x01]{0,2}").unwrap();
    (
        vec(texts, 0..3),
        option::of(vec(option::of(0..2u8), 0..3)),
        vec(vec(any::<bool>(), 0..2), 0..3),
        proptest::sample::select(times),
    )
}

proptest! {
    #[test]
    fn no_encoding_starts_with_that_of_another_value(values in proptest::collection::btree_set(values(), 64)) {
        let encode = |value: &Value| {
            let mut out = Vec::new();
            value.encode(&mut out);
            out
        };
        let mut encodings: Vec<_> = values.iter().map(encode).collect();
        encodings.sort();
        prop_assert!(encodings.windows(2).all(|pair| !pair[1].starts_with(&pair[0])));
    }
}

#[test]
fn the_guide_shows_the_whole_example() {
    let guide = include_str!("../../../../docs/build-your-own-service.md");
    let blocks = guide.split("```rust\n").skip(1);
    let blocks: Vec<_> = blocks.filter_map(|it| it.split("```").next()).collect();
    let example = include_str!("../../../../examples/invoices.rs");
    let shown = blocks.join("\n");
    let difference = shown.lines().zip(example.lines()).find(|(a, b)| a != b);
    assert_eq!((difference, shown.len()), (None, example.len()));
}

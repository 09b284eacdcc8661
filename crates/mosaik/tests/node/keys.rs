//! Checks network keys, and the settings that need one. The tool's `closed` tests try every protocol with real processes.

use {
    crate::support::{
        begins, isolated, knowing, lossless_producer, network_id,
        raw::{self, DISCOVERY, FUNCTION, GOSSIP, GROUPS, MOSAIK, STREAM},
        start_node, succeeds, until, within,
    },
    futures::{SinkExt, future::join_all},
    mosaik::{
        Digest, Network, SecretKey,
        collections::{Lock, Map},
        discovery::Config,
        iroh::{EndpointAddr, RelayMode, endpoint::ConnectionError},
        keepers::Role,
        network::{Audience, Error, NetworkBuilder, Preset},
        primitives::Limits,
        streams::{Consumer, Producer},
        tickets::{Hs256, Jwt},
    },
    std::{io::Write, path::Path},
    testkit::TempDir,
};

const KIND: &str = "other key";
const OLD: &str = "an-old-key-of-more-than-32-characters";
const NEW: &str = "the-new-key-of-more-than-32-characters";

type Setting = fn(NetworkBuilder) -> NetworkBuilder;

fn keyed(builder: NetworkBuilder, key: Option<&str>) -> NetworkBuilder {
    key.into_iter()
        .fold(builder, NetworkBuilder::with_network_key)
}

fn write_keys(path: &Path, keys: &[&str]) {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap()).unwrap();
    file.write_all(keys.join("\n").as_bytes()).unwrap();
    file.persist(path).unwrap();
}

/// Returns the node's own problem with a peer's key, and whether it is an error.
async fn reported(node: &Network) -> (String, bool) {
    begins(node, KIND).await;
    let report = node.inspect();
    let mut problems = report.problems.iter();
    let own = problems.find(|problem| problem.kind == KIND && problem.subject == report.network);
    let own = own.expect("the node's own problem");
    (format!("{}. {}", own.detail, own.remedy), own.is_error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_key_is_named_on_both_sides_and_founds_nothing() {
    let (another, lacks, requires) = (
        "another network key",
        "has no network key",
        "requires a network key",
    );
    let check = async |(seed_key, own_key, seed_says, node_says)| {
        let id = network_id();
        let seed = start_node(keyed(isolated(id), seed_key)).await;
        let node = start_node(keyed(knowing(id, seed.local().addr()), own_key)).await;
        for (one, other, cause, is_error) in [
            (&seed, &node, seed_says, false),
            (&node, &seed, node_says, true),
        ] {
            let (text, severity) = reported(one).await;
            assert!(
                text.contains(cause) && text.contains(&other.local().id().fmt_short().to_string()),
                "{text}"
            );
            assert_eq!(severity, is_error, "{text}");
            assert_eq!(one.discovery().catalog().peers_count(), 0);
            let shown = format!("{one:?} {:?}", one.inspect());
            assert!(!shown.contains(OLD) && !shown.contains(NEW));
        }
        let (map, lock) = (
            Map::<u8, u8>::writer(&node, "map"),
            Lock::new(&node, "lock"),
        );
        let opened = async { map.when().unusable().await.to_string() };
        let locked = async { lock.acquire().await.expect_err("refused").to_string() };
        // For the seed, the node is a stranger, which must not block anything.
        let own = Map::<u8, u8>::writer(&seed, "map");
        let inserted = async {
            own.when().online().await;
            own.insert(1, 1).await
        };
        let all = async { tokio::join!(opened, locked, inserted) };
        let (opened, locked, inserted) = within("the outcomes", Box::pin(all)).await;
        inserted.expect("the seed founds its map");
        for error in [opened, locked] {
            assert!(
                error.contains(node_says) && error.contains("MOSAIK_NETWORK_KEY_FILE"),
                "{error}"
            );
        }
        assert_eq!([map.status().leader, lock.status().leader], [None; 2]);
    };
    let cases = [
        (Some(OLD), Some(NEW), another, another),
        (Some(OLD), None, lacks, requires),
        (None, Some(OLD), requires, lacks),
    ];
    join_all(cases.map(check)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_founds_its_cluster_only_once_the_wrong_key_is_corrected() {
    let (id, directory) = (network_id(), TempDir::new("server"));
    let seed = start_node(isolated(id).with_network_key(OLD)).await;
    let file = directory.file("key");
    write_keys(&file, &[NEW]);
    let builder = knowing(id, seed.local().addr()).with_network_key_file(&file);
    let builder = builder.with_data_dir(directory.file("data"));
    let server = start_node(builder.with_role(Role::Keeper { of: 1 })).await;
    let has_leader = || {
        server
            .inspect()
            .groups
            .iter()
            .any(|group| group.leader.is_some())
    };
    until("the registry's problem", || {
        let report = server.inspect();
        let mut problems = report.problems.iter();
        problems.any(|problem| problem.kind == KIND && problem.subject != report.network)
    })
    .await;
    assert!(!has_leader());
    write_keys(&file, &[OLD]);
    until("the cluster", has_leader).await;
    assert!(
        server
            .inspect()
            .problems
            .iter()
            .all(|problem| problem.kind != KIND)
    );
}

async fn flows(producer: &mut Producer<u64>, consumer: &mut Consumer<u64>, item: u64) {
    succeeds("send", producer.send(item)).await;
    assert_eq!(within("recv", consumer.recv()).await, Some(item));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_keeps_streams_flowing_and_disconnects_the_old_key() {
    let (id, directory) = (network_id(), TempDir::new("rotation"));
    let files = ["first", "second"].map(|name| directory.file(name));
    for file in &files {
        write_keys(file, &[OLD]);
    }
    let first = start_node(isolated(id).with_network_key_file(&files[0])).await;
    let second =
        start_node(knowing(id, first.local().addr()).with_network_key_file(&files[1])).await;
    let leaver = start_node(knowing(id, first.local().addr()).with_network_key(OLD)).await;
    let mut producer = lossless_producer::<u64>(&first);
    let (mut staying, leaving) = (
        second.streams().consume::<u64>(),
        leaver.streams().consume::<u64>(),
    );
    within("subscribed", producer.when().subscribed().minimum_of(2)).await;
    let knows = |node: &Network, peer: &Network| {
        node.discovery()
            .catalog()
            .get_signed(&peer.local().id())
            .is_some()
    };

    for (file, node) in files.iter().zip([&first, &second]) {
        write_keys(file, &[OLD, NEW]);
        let newcomer = start_node(knowing(id, node.local().addr()).with_network_key(NEW)).await;
        until("the new key is accepted", || knows(&newcomer, node)).await;
        flows(&mut producer, &mut staying, 1).await;
        newcomer.close().await;
    }
    let subscribed = || staying.producers().count();
    for file in &files {
        write_keys(file, &[NEW]);
    }
    within("the old key is cut off", leaving.when().offline()).await;
    assert!(reported(&leaver).await.0.contains("another network key"));
    assert_eq!(subscribed(), 1);
    flows(&mut producer, &mut staying, 2).await;

    // Discovery goes on, although the gossip connections were replaced.
    let late = start_node(knowing(id, first.local().addr()).with_network_key(NEW)).await;
    until("the second node learns of a new one", || {
        knows(&second, &late)
    })
    .await;
    assert!(!knows(&leaver, &late));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_proves_nothing_gets_no_byte_on_any_protocol() {
    let mut limits = Limits::default();
    // This also limits the QUIC handshake, which must succeed.
    limits.handshake_timeout = testkit::seconds(3);
    let check = async |key| {
        let id = network_id();
        let node = start_node(keyed(isolated(id), key).with_limits(limits.clone())).await;
        let stranger = raw::stranger().await;
        let link = raw::connect(&stranger, node.local().addr(), MOSAIK).await;
        let gossip = raw::connect(&stranger, node.local().addr(), GOSSIP).await;
        let asks = async |protocol| {
            let (mut send, mut answer) = raw::open(&link).await.ok()?;
            send.write_all(&raw::bare_header(protocol, id, b"\x02"))
                .await
                .ok()?;
            answer.read_exact(&mut [0]).await.ok()
        };
        let asked = join_all([DISCOVERY, STREAM, GROUPS, FUNCTION, 5, 6].map(asks));
        assert!(node.status().peers.is_empty());
        assert_eq!(within("the end", asked).await, [None; 6]);
        for connection in [link, gossip] {
            let closed = within("closed", connection.closed()).await;
            let is_late = matches!(&closed, ConnectionError::ApplicationClosed(close) if close.reason == "HandshakeTimeout");
            assert!(is_late, "{closed}");
            assert_eq!(connection.stats().frame_rx.datagram, 0);
        }
    };
    join_all([None, Some(OLD)].map(check)).await;
}

#[tokio::test]
async fn settings_that_lead_to_other_machines_need_a_choice() {
    let settings: [(Setting, &str); 8] = [
        (|node| node.with_preset(Preset::Lan), "`lan`"),
        (|node| node.with_preset(Preset::Internet), "`internet`"),
        (
            |node| {
                node.with_preset(Preset::Lan)
                    .with_addresses(["127.0.0.1:0".parse().unwrap()])
            },
            "`lan`",
        ),
        (
            |node| node.with_addresses(["0.0.0.0:0".parse().unwrap()]),
            "0.0.0.0:0",
        ),
        (
            |node| node.with_external_address("192.0.2.1:1".parse().unwrap()),
            "192.0.2.1:1",
        ),
        (
            |node| {
                node.with_relay_mode(RelayMode::custom(["https://relay.invalid"
                    .parse()
                    .unwrap()]))
            },
            "a relay",
        ),
        (
            |node| node.with_seed("shop.invalid:4433".parse().unwrap()),
            "shop.invalid",
        ),
        (
            |node| {
                let peer = EndpointAddr::new(SecretKey::generate().public());
                let peer = peer.with_ip_addr("192.0.2.1:1".parse().unwrap());
                node.with_discovery(Config::builder().with_bootstrap(peer))
            },
            "bootstrap peer",
        ),
    ];
    for (setting, cause) in settings {
        let error = Box::pin(setting(isolated(network_id())).build())
            .await
            .unwrap_err();
        let text = error.to_string();
        assert!(matches!(error, Error::Exposed(_)), "{text}");
        for part in [cause, "mosaik key create", "MOSAIK_NETWORK_KEY_FILE"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[tokio::test]
async fn keys_and_rules_outrank_open() {
    let rule: Setting = |node| node.require_ticket(Jwt::with_key(Hs256::new([1; 32])));
    let key: Setting = |node| node.with_network_key(OLD);
    let cases: [(&[Setting], _); 6] = [
        (&[], Audience::ThisUser),
        (&[NetworkBuilder::open], Audience::Everybody),
        (&[key], Audience::KeyHolders),
        (&[NetworkBuilder::open, rule], Audience::TicketHolders),
        (&[NetworkBuilder::open, key], Audience::KeyHolders),
        (&[rule, key], Audience::KeyHolders),
    ];
    for (settings, audience) in cases {
        let builder = settings
            .iter()
            .fold(isolated(network_id()), |builder, setting| setting(builder));
        assert!(!format!("{builder:?}").contains(OLD));
        assert_eq!(builder.audience().unwrap(), audience);
        let node = start_node(builder).await;
        assert_eq!(node.audience(), audience);
        node.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_opens_under_any_key() {
    let (id, directory): (Digest, _) = (network_id(), TempDir::new("rekeyed"));
    for (start, key) in (0u8..).zip([None, Some(OLD), Some(NEW)]) {
        let node = start_node(keyed(isolated(id), key).with_data_dir(directory.path())).await;
        let map = Map::<u8, u8>::writer(&node, "map");
        within("online", map.when().online()).await;
        succeeds("insert", map.insert(start, start)).await;
        until("all entries", || map.len() == usize::from(start) + 1).await;
        drop(map);
        node.close().await;
    }
}

//! Checks what a node does beside one with another wire version. `cargo xtask release mixed` repeats this with a real one.

use {
    crate::support::{
        begins, data_dirs, isolated, lock_fixture, network_id, node, nodes_on_disk,
        raw::{self, DISCOVERY, MOSAIK, VERSION},
        start_node, succeeds, unpacked, until, within,
    },
    futures::future::join_all,
    mosaik::{
        Digest, Network, SecretKey,
        collections::{CollectionConfig, Lock, Map},
        iroh::{
            Endpoint,
            endpoint::{ConnectionError, VarInt},
        },
        keepers::Role,
        network::NetworkBuilder,
    },
    mosaik_storage::DiskStore,
    std::path::Path,
    testkit::TempDir,
};

const KIND: &str = "other release";
const EARLIER: &str = "mosaik 0.8.0 or earlier";
const LATER: &str = "a later release of mosaik";
const REMEDY: &str = "Stop every node of this network";

/// How a node of another release refuses this one.
#[derive(Clone, Copy, Debug)]
enum Refusal {
    /// The TLS handshake fails, as up to `e3556a92`.
    Alpn,
    /// The header is a protocol violation, as up to 0.8.0.
    Header,
    /// The connection is closed with `DifferentVersion`.
    Connection,
}

async fn other_release(refusal: Refusal) -> Endpoint {
    other_release_with(refusal, SecretKey::generate()).await
}

async fn other_release_with(refusal: Refusal, key: SecretKey) -> Endpoint {
    let alpn: &[u8] = match refusal {
        Refusal::Alpn => b"/mosaik/1",
        Refusal::Header | Refusal::Connection => MOSAIK,
    };
    let endpoint =
        raw::stranger_with(|builder| builder.secret_key(key).alpns(vec![alpn.to_vec()])).await;
    let serve = move |incoming: mosaik::iroh::endpoint::Incoming| async move {
        let connection = incoming.await.ok()?;
        loop {
            let (mut answer, _header) = raw::accept(&connection).await.ok()?;
            if matches!(refusal, Refusal::Connection) {
                connection.close(VarInt::from_u32(104), b"DifferentVersion");
                return Some(());
            }
            let violation = [0, 0, 0, 5, 1, 0, 0, 1, 144];
            answer.write_all(&violation).await.ok()?;
        }
    };
    let listener = endpoint.clone();
    tokio::spawn(async move {
        while let Some(incoming) = listener.accept().await {
            tokio::spawn(serve(incoming));
        }
    });
    endpoint
}

/// Returns a builder whose seed is `other`, given with or without its id.
fn seeded(network: Digest, other: &Endpoint, has_id: bool) -> NetworkBuilder {
    let id = has_id.then(|| format!("{}@", other.id()));
    let seed = format!("{}{}", id.unwrap_or_default(), other.bound_sockets()[0]);
    isolated(network).with_seed(seed.parse().expect("a seed"))
}

fn assert_names(text: &str, other: &Endpoint, release: &str) {
    for part in [&other.id().fmt_short().to_string(), release, REMEDY] {
        assert!(text.contains(part), "{part:?} is not in {text:?}");
    }
}

/// Returns whether the node's own problem with `other` is an error.
async fn reported(node: &Network, other: &Endpoint, release: &str) -> bool {
    begins(node, KIND).await;
    let report = node.inspect();
    let mut problems = report.problems.iter();
    let own = problems.find(|problem| problem.kind == KIND && problem.subject == report.network);
    let problem = own.expect("the node's own problem");
    let text = format!("{}. {}", problem.detail, problem.remedy);
    assert_names(&text, other, release);
    problem.is_error
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_founded_beside_a_seed_of_another_release() {
    let check = async |(refusal, has_id, release)| {
        let other = other_release(refusal).await;
        let node = start_node(seeded(network_id(), &other, has_id)).await;
        assert!(reported(&node, &other, release).await, "{refusal:?}");
        let (map, lock) = (
            Map::<u8, u8>::writer(&node, "map"),
            Lock::new(&node, "lock"),
        );
        let opened = async { map.when().unusable().await.to_string() };
        let locked = async { lock.acquire().await.expect_err("refused").to_string() };
        let errors = within("the errors", async { tokio::join!(opened, locked) }).await;
        for error in <[_; 2]>::from(errors) {
            assert_names(&error, &other, release);
        }
        assert_eq!([map.status().leader, lock.status().leader], [None; 2]);
        other.close().await;
    };
    let cases = [
        (Refusal::Alpn, true, EARLIER),
        (Refusal::Alpn, false, EARLIER),
        (Refusal::Header, true, EARLIER),
        (Refusal::Header, false, EARLIER),
        (Refusal::Connection, true, LATER),
    ];
    join_all(cases.map(check)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_founds_no_cluster_beside_a_seed_of_another_release() {
    let (other, directory) = (other_release(Refusal::Header).await, TempDir::new("server"));
    let builder = seeded(network_id(), &other, true).with_data_dir(directory.path());
    let server = start_node(builder.with_role(Role::Keeper { of: 1 })).await;
    until("the registry's problem", || {
        let report = server.inspect();
        let mut problems = report.problems.iter();
        problems.any(|problem| problem.kind == KIND && problem.subject != report.network)
    })
    .await;
    let groups = server.inspect().groups;
    assert!(groups.iter().all(|group| group.leader.is_none()));
    other.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stall_names_the_voters_of_another_release_instead_of_advising_a_recovery() {
    let (id, directories) = (network_id(), data_dirs::<3>());
    let nodes = nodes_on_disk(id, &directories).await;
    let config = CollectionConfig::default().with_voters(3, 3);
    let open = |node: &Network| Map::<u8, u8>::writer_with_config(node, "map", config.clone());
    let maps: Vec<_> = nodes.iter().map(open).collect();
    until("three voters", || {
        maps.iter().all(|map| map.status().can_lose == Some(1))
    })
    .await;
    let key = nodes[1].local().secret_key().clone();
    join_all(nodes.into_iter().map(Network::close)).await;

    let other = other_release_with(Refusal::Header, key).await;
    let upgraded = start_node(seeded(id, &other, true).with_data_dir(directories[0].path())).await;
    let map = open(&upgraded);
    let stall = within("a stall", map.when().stalled()).await.to_string();
    assert_names(&stall, &other, EARLIER);
    assert!(!stall.contains("mosaik group recover"), "{stall}");
    #[cfg(unix)]
    {
        let group = upgraded.inspect().groups[0].group.id;
        let target = mosaik::network::control::Target::Directory(directories[0].path().into());
        // At first, the node refuses a recovery because the voters have not been missing for long.
        let refusal = within("the refusal", async {
            loop {
                let refusal = target
                    .recover(group)
                    .await
                    .expect_err("refused")
                    .to_string();
                if refusal.contains(EARLIER) {
                    break refusal;
                }
                tokio::time::sleep(core::time::Duration::from_millis(100)).await;
            }
        });
        assert_names(&refusal.await, &other, EARLIER);
    }
    other.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_of_another_release_is_named_but_blocks_nothing() {
    let check = async |(version, release)| {
        let (id, stranger) = (network_id(), raw::stranger().await);
        let node = node(id).await;
        let connection = raw::connect(&stranger, node.local().addr(), MOSAIK).await;
        let mut header = raw::bare_header(DISCOVERY, id, b"");
        header[6] = version;
        let _answer = raw::say(&connection, &header).await;
        let closed = within("the refusal", connection.closed()).await;
        let ConnectionError::ApplicationClosed(close) = closed else {
            panic!("{closed}")
        };
        assert_eq!(&close.reason[..], b"DifferentVersion");
        assert!(!reported(&node, &stranger, release).await);
        let map = Map::<u8, u8>::writer(&node, "map");
        within("online", map.when().online()).await;
        succeeds("a write", map.insert(1, 1)).await;
    };
    join_all([(VERSION - 1, EARLIER), (VERSION + 1, LATER)].map(check)).await;
}

fn has_earlier_format(directory: &Path) -> bool {
    let store = DiskStore::open_read_only(directory).expect("a store");
    store.has_earlier_format().expect("a format")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_node_without_another_release_beside_it_raises_the_format() {
    let (id, released) = (network_id(), unpacked("format-1.tgz"));
    let (other, copies) = (other_release(Refusal::Header).await, TempDir::new("copies"));
    let (directory, backup) = (copies.file("restored"), copies.file("backup"));
    // No two copies of the fixture's store may run at once.
    let _turn = lock_fixture();
    DiskStore::restore_with(released.path(), &directory, &["identity"]).expect("restored");
    drop(DiskStore::open(&directory).expect("opened"));
    assert!(has_earlier_format(&directory), "offline commands");

    let node = start_node(seeded(id, &other, true).with_data_dir(&directory)).await;
    reported(&node, &other, EARLIER).await;
    node.close().await;
    assert!(has_earlier_format(&directory), "beside the other release");

    let node = start_node(isolated(id).with_data_dir(&directory)).await;
    node.close().await;
    assert!(!has_earlier_format(&directory));
    DiskStore::restore(&directory, &backup).expect("copied");
    assert!(!has_earlier_format(&backup));
    other.close().await;
}

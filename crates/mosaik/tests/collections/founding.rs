//! No kind of group is founded while it may exist, and each is used as soon as it appears.

use {
    super::config,
    crate::support::{
        self,
        groups::{Counter, join_with, quick},
        knowing, network_id, start_node, succeeds, until, within,
    },
    mosaik::{
        Digest, Group, Network,
        collections::{CollectionConfig, Error, Lock, Locks, Map, Set},
        discovery,
        groups::ConsensusConfig,
        network::{NetworkBuilder, Preset},
    },
    std::collections::BTreeSet,
    testkit::{Namespace, Process, TempDir, or_skip, piped, seconds, test_command},
};

struct All {
    map: Map<String, u32>,
    set: Set<u32>,
    locks: Locks,
    group: Group<Counter>,
}

impl All {
    fn open(node: &Network, consensus: &ConsensusConfig) -> Self {
        let config = || config(consensus.clone());
        Self {
            map: Map::writer_with_config(node, "map", config()),
            set: Set::writer_with_config(node, "set", config()),
            locks: Locks::new_with_config(node, "locks", config()),
            group: join_with(node, consensus.clone()),
        }
    }

    async fn online(&self) {
        within("the map", self.map.when().online()).await;
        within("the set", self.set.when().online()).await;
        within("the locks", self.locks.when().online()).await;
        within("the group", self.group.when().online()).await;
    }

    async fn write(&self) {
        self.online().await;
        succeeds("an insert", self.map.insert("apple".to_owned(), 45)).await;
        succeeds("an insert", self.set.insert(45)).await;
        let guard = succeeds("the lock", self.locks.acquire("door")).await;
        succeeds("a release", guard.release()).await;
        succeeds("a command", self.group.execute(45)).await;
    }

    async fn assert_barred(&self, node: &Network, kind: &str, text: &str) {
        until(kind, || {
            let problems = node.inspect().problems.into_iter();
            problems.filter(|problem| problem.kind == kind).count() == 4
        })
        .await;
        for refusal in [
            within("the map", self.map.when().unusable()).await,
            within("the set", self.set.when().unusable()).await,
            within("the locks", self.locks.acquire("door"))
                .await
                .unwrap_err(),
        ] {
            assert!(
                matches!(&refusal, Error::NotKept((), why) if why.contains(text)),
                "{refusal}"
            );
        }
        let written = within("a write", self.map.insert("pear".to_owned(), 7)).await;
        assert!(matches!(written, Err(Error::NotKept(..))), "{written:?}");
        assert_eq!(self.group.status().lineage, None);
    }

    async fn assert_has_content(&self, node: &Network) {
        self.online().await;
        assert_eq!(
            succeeds("a read", self.map.get_strong("apple")).await,
            Some(45)
        );
        until("the problems end", || {
            node.inspect()
                .problems
                .iter()
                .all(|problem| !problem.is_error)
        })
        .await;
    }
}

fn local(id: Digest) -> NetworkBuilder {
    Network::builder(id).with_preset(Preset::Local)
}

/// Returns the directory of a stopped node that has written to each kind.
async fn stored(builder: NetworkBuilder) -> TempDir {
    let directory = TempDir::new("service");
    let service = start_node(builder.with_data_dir(directory.path())).await;
    All::open(&service, &quick()).write().await;
    service.close().await;
    directory
}

fn changed() -> ConsensusConfig {
    ConsensusConfig {
        max_voters: 3,
        ..quick()
    }
}

// Guarantees: H5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_waits_for_a_stopped_service_whatever_its_settings() {
    let id = network_id();
    let directory = stored(local(id)).await;
    let name = directory.path().file_name().unwrap().to_str().unwrap();
    let (script, other) = (start_node(local(id)).await, start_node(local(id)).await);
    let (same, differing) = (All::open(&script, &quick()), All::open(&other, &changed()));
    same.assert_barred(&script, "stored elsewhere", name).await;
    differing
        .assert_barred(&other, "stored elsewhere", "other types or settings")
        .await;
    other.close().await;

    let service = start_node(local(id).with_data_dir(directory.path())).await;
    let _returned = All::open(&service, &quick());
    same.assert_has_content(&script).await;
}

// Guarantees: H5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_bars_nothing_once_it_is_gone_forgotten_or_another_networks() {
    let remove = async |_, directory: &TempDir| std::fs::remove_dir_all(directory.path()).unwrap();
    let forget = async |id, _: &TempDir| {
        assert!(mosaik::groups::forget_notes(&|noted| noted == id).unwrap());
    };
    let reuse = async |_, directory: &TempDir| {
        std::fs::remove_dir_all(directory.path()).unwrap();
        start_node(local(network_id()).with_data_dir(directory.path()))
            .await
            .close()
            .await;
    };
    tokio::join!(
        founds_after(remove),
        founds_after(forget),
        founds_after(reuse)
    );
}

async fn founds_after(change: impl AsyncFnOnce(Digest, &TempDir)) {
    let id = network_id();
    let directory = stored(local(id)).await;
    change(id, &directory).await;
    All::open(&start_node(local(id)).await, &quick())
        .write()
        .await;
}

// Guarantees: H5, K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_types_or_settings_open_nothing_empty_beside_the_nodes_own_data() {
    let id = network_id();
    let directory = stored(support::isolated(id)).await;
    let node = support::on_disk(id, directory.path(), None).await;
    let wider = Map::<String, u64>::writer_with_config(&node, "map", config(quick()));
    let secret = config(quick()).with_secret("a secret that has more than 32 characters");
    let protected = Set::<u32>::writer_with_config(&node, "set", secret);
    for (when, text) in [(wider.when(), "u32"), (protected.when(), "another secret")] {
        let why = within("a refusal", when.not_kept()).await;
        assert!(why.contains(text), "{why}");
    }
    drop((wider, protected));
    let differing = All::open(&node, &changed());
    differing
        .assert_barred(&node, "stranded data", "max_voters = 5")
        .await;
    // A program that opens both has made no mistake.
    let old = All::open(&node, &quick());
    differing.write().await;
    old.assert_has_content(&node).await;
}

// Guarantees: H5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founding_takes_a_majority_of_the_seeds() {
    let id = network_id();
    let [first, second, gone] = support::nodes(id, 3).await.try_into().unwrap();
    let addresses = [&first, &second, &gone].map(|seed| seed.local().addr());
    gone.close().await;
    let seeded = async |seeds: &[usize]| {
        let seeds: Vec<_> = seeds.iter().map(|nth| addresses[*nth].clone()).collect();
        start_node(
            support::isolated(id)
                .with_discovery(discovery::Config::builder().with_bootstrap(seeds)),
        )
        .await
    };
    let cut_off = start_node(knowing(id, addresses[2].clone())).await;
    let waiting = All::open(&cut_off, &quick());
    waiting
        .assert_barred(&cut_off, "silent seeds", "0 of 1 seeds")
        .await;

    let half = seeded(&[0, 2]).await;
    let waiting = All::open(&half, &changed());
    waiting
        .assert_barred(&half, "silent seeds", "1 of 2 seeds")
        .await;
    drop(waiting);

    let most = seeded(&[0, 1, 2]).await;
    let founded = All::open(&most, &quick());
    founded.write().await;
    All::open(&half, &quick()).assert_has_content(&half).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_lock_migrates_to_more_voters() {
    let (id, directory) = (network_id(), TempDir::new("lock"));
    let old = || config(quick()).with_voters(1, 5);
    let node = support::on_disk(id, directory.path(), None).await;
    let peer = support::node_knowing(id, &node).await;
    let locks = [&node, &peer].map(|node| Lock::new_with_config(node, "billing", old()));
    let guard = succeeds("the lock", locks[0].acquire()).await;
    let before = guard.token();
    succeeds("a release", guard.release()).await;
    drop(locks);

    let new = || -> CollectionConfig {
        config(quick())
            .with_voters(2, 5)
            .migrating_from::<Lock, Lock>(old(), Ok)
    };
    let locks = [&node, &peer].map(|node| Lock::new_with_config(node, "billing", new()));
    assert!(
        succeeds("the lock", locks[1].acquire())
            .await
            .token()
            .number()
            > before.number()
    );
}

// Guarantees: H5
#[test]
fn across_machines_a_lock_needs_a_declared_founder_that_cannot_forget() {
    const IS_INSIDE: &str = "MOSAIK_TEST_IS_IN_NAMESPACE";
    const NAME: &str =
        "collections::founding::across_machines_a_lock_needs_a_declared_founder_that_cannot_forget";
    if std::env::var_os(IS_INSIDE).is_some() {
        return tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(found_locks());
    }
    let machines = Namespace::hub().and_then(|hub| hub.lan("10.78.0"));
    if let Some(machines) = or_skip("network namespaces", machines) {
        let mut test = test_command(Some(machines[0].enter()), NAME);
        Process::start(piped(&mut test).env(IS_INSIDE, "1")).succeed(seconds(120));
    }
}

async fn found_locks() {
    let (id, [first, second]) = (network_id(), support::data_dirs());
    let lan = || Network::builder(id).with_preset(Preset::Lan);
    let (unstated, stated) = (|| config(quick()), || config(quick()).with_voters(1, 5));
    let open = |node: &Network, config: &dyn Fn() -> CollectionConfig| {
        (
            Lock::new_with_config(node, "one", config()),
            Locks::new_with_config(node, "many", config()),
        )
    };
    let forgetful = start_node(lan()).await;
    let joiner = start_node(lan().with_data_dir(first.path())).await;
    let waiting = [open(&forgetful, &stated), open(&joiner, &unstated)];
    for (one, many) in &waiting {
        for refusal in [
            one.acquire().await.unwrap_err(),
            many.acquire("a").await.unwrap_err(),
        ] {
            assert!(
                matches!(&refusal, Error::NotKept((), why) if why.contains("min_voters")),
                "{refusal}"
            );
        }
    }

    let founder = start_node(lan().with_data_dir(second.path())).await;
    let (founded, _many) = open(&founder, &stated);
    for (one, many) in &waiting {
        within("the locks", async {
            tokio::join!(one.when().online(), many.when().online())
        })
        .await;
        succeeds(
            "a release",
            succeeds("the lock", one.acquire()).await.release(),
        )
        .await;
        succeeds(
            "a release",
            succeeds("the lock", many.acquire("a")).await.release(),
        )
        .await;
    }
    let voters = || BTreeSet::from_iter(founded.status().voters().map(|voter| voter.peer));
    let durable = BTreeSet::from([founder.local().id(), joiner.local().id()]);
    until("only the durable nodes vote", || voters() == durable).await;
}

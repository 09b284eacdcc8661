//! Backups, restores and recoveries of a cluster in which no server has every object.
#![cfg(unix)]

use {
    super::{Running, Site, launch, levels::Raw, ready, steering::planned},
    crate::{
        machines::shards::{KEYS, SHARDS},
        support::{succeeds, within},
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik::{
        Digest, Network,
        collections::{Map, client::MapClient},
        keepers::{Cluster, PlanState, Role, Selection, export_backup, verify_backup},
        machines::{ClientOf, Config, Context, Machine, Member},
        network::control::{self, GroupOverview},
        topics::{Error, Start, Topic},
    },
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
    testkit::{all_variations, seconds},
    tokio::{sync::watch, time::sleep},
};

const COPIES: u32 = 3;
const NAMES: [&str; SHARDS as usize] = ["p", "q", "r", "s"];
/// Makes the shared log large enough to be split.
const PADDING_BYTES: usize = 80 << 10;
const PAUSE: Duration = Duration::from_millis(50);
/// When a missing server is replaced.
const NEVER: Duration = Duration::from_hours(1);
const SOON: Duration = Duration::from_secs(3);

#[derive(Default, Serialize, Deserialize)]
struct Latest(u64);

impl Machine for Latest {
    type Answer = u64;
    type Command = u64;
    type Outcome = ();
    type Output = ();
    type Query = ();

    fn apply(&mut self, round: u64, _: &mut Context<'_, Self>) {
        self.0 = self.0.max(round);
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// The kinds of objects. Each remembers the latest round that was written to it.
enum Object {
    Map(MapClient<u8, u64>),
    Topic(Topic<(u64, String)>),
    Shard(ClientOf<Latest>),
}

impl Object {
    /// Returns four of each kind, in the order in which a round writes them.
    async fn ring(client: &Network) -> Vec<Self> {
        let machine = ClientOf::<Latest>::new(client, "latest").with_timeout(seconds(60));
        let mut ring = Vec::new();
        for (name, key) in NAMES.into_iter().zip(KEYS) {
            ring.extend([
                Self::Map(Map::client(client, format!("map-{name}").as_str())),
                Self::Topic(Topic::new(client, name)),
                Self::Shard(succeeds("a shard", machine.shard(key)).await),
            ]);
        }
        ring
    }

    async fn write(&self, round: u64) {
        let padding = "x".repeat(if round == 0 { PADDING_BYTES } else { 0 });
        let item = (round, padding);
        while !match self {
            Self::Map(map) => map.insert(0, round).await.is_ok(),
            Self::Topic(topic) => topic.publisher().publish(&item).send().await.is_ok(),
            Self::Shard(shard) => shard.execute(round).send().await.is_ok(),
        } {
            sleep(PAUSE).await;
        }
    }

    async fn try_read(&self) -> Option<u64> {
        match self {
            Self::Map(map) => Some(map.get(&0).await.ok()?.expect("the map is not empty")),
            Self::Shard(shard) => shard.query(()).await.ok(),
            Self::Topic(topic) => {
                let (mut reader, mut rounds) = (topic.reader(Start::First).until_end(), Vec::new());
                while let Some(item) = reader.next().await.ok()? {
                    rounds.push(item.value().0);
                }
                // A write whose answer was lost is repeated.
                rounds.dedup();
                assert!(rounds.iter().copied().eq(0..rounds.len() as u64));
                Some(rounds.pop().expect("the topic is not empty"))
            }
        }
    }

    async fn read(&self) -> u64 {
        loop {
            match self.try_read().await {
                Some(round) => return round,
                None => sleep(PAUSE).await,
            }
        }
    }
}

struct Program {
    name: String,
    server: Running,
    member: Member<Latest>,
}

impl Program {
    async fn start(site: &Site, name: String, replace_after: Duration) -> Self {
        let builder = site.durable(&name).with_name(&name);
        let builder = builder.with_role(Role::Server { copies: COPIES });
        let server = launch(builder.with_replace_after(replace_after)).await;
        let config = Config::default().with_shards(SHARDS);
        let member = Member::with_config(&server.node, "latest", &config).unwrap();
        Self {
            name,
            server,
            member,
        }
    }

    async fn start_all(
        site: &Site,
        prefix: &str,
        count: u32,
        replace_after: Duration,
    ) -> Vec<Self> {
        join_all(
            (0..count).map(|number| Self::start(site, format!("{prefix}{number}"), replace_after)),
        )
        .await
    }

    fn id(&self) -> Digest {
        Digest::from_bytes(*self.server.node.local().id().as_bytes())
    }

    /// Returns the groups of which the server has a copy.
    async fn groups(&self, site: &Site) -> Vec<GroupOverview> {
        let directory = site.directory.file(&self.name);
        let mut groups = succeeds("a status", control::status(&directory))
            .await
            .groups;
        groups.retain(|group| group.lineage.is_some());
        groups
    }

    async fn stop(self) {
        drop(self.member);
        self.server.stop().await;
    }
}

/// Returns the voters of each shared log, with the name of one of its topics.
async fn logs(site: &Site, servers: &[Program]) -> BTreeMap<String, BTreeSet<Digest>> {
    let mut logs = BTreeMap::new();
    for server in servers {
        for group in server.groups(site).await {
            let topic = group.topics.iter().map(|topic| topic.name.clone()).min();
            let voters = group.voters().map(|voter| voter.node).collect();
            logs.extend(topic.map(|topic| (topic, voters)));
        }
    }
    logs
}

/// Starts servers, and waits until the objects of the ring have spread over them. The first three vote
/// in the registry.
async fn spread(site: &Site, count: u32) -> (Vec<Program>, Network, Vec<Object>) {
    let mut servers = Program::start_all(site, "first", COPIES, NEVER).await;
    join_all(servers.iter().map(|program| ready(&program.server.node))).await;
    let client = site.client().await;
    let ring = Object::ring(&client).await;
    within(
        "writes",
        join_all(ring.iter().map(|object| object.write(0))),
    )
    .await;
    servers.extend(Program::start_all(site, "further", count - COPIES, NEVER).await);
    let cluster = Cluster::new(&client);
    within("the logs have different holders", async {
        while logs(site, &servers)
            .await
            .into_values()
            .collect::<BTreeSet<_>>()
            .len()
            < 2
        {
            sleep(10 * PAUSE).await;
        }
    })
    .await;
    planned(&cluster, "the objects have spread", |plan| {
        let holders = plan.servers.iter();
        let holders = holders.filter(|server| server.is_holder && server.leaving == 0);
        plan.state == PlanState::Steady && holders.count() == count as usize
    })
    .await;
    (servers, client, ring)
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_many_servers_restores_onto_three_as_one_cut() {
    let site = Site::new().await;
    let count = if all_variations() { 9 } else { 5 };
    let (mut servers, client, ring) = spread(&site, count).await;

    let rounds = watch::Sender::new(0);
    let write = async {
        for round in 1..u64::MAX {
            for object in &ring {
                object.write(round).await;
            }
            rounds.send_replace(round);
        }
    };
    let back_up = async {
        // The backup needs neither all servers, nor a coordinator that votes in the registry.
        let stopped = servers.remove(0);
        let name = stopped.name.clone();
        stopped.stop().await;
        let before = *rounds.borrow();
        let mut rounds = rounds.subscribe();
        let acknowledged = *rounds.wait_for(|now| *now > before + 1).await.unwrap();
        site.back_up(&servers.last().unwrap().name, "backup").await;
        (name, acknowledged)
    };
    let (stopped, acknowledged) = tokio::select! {
        () = write => unreachable!(),
        done = within("a backup", back_up) => done,
    };
    let coordinators_groups = servers.last().unwrap().groups(&site).await.len();
    join_all(servers.into_iter().map(Program::stop)).await;
    drop(ring);
    client.close().await;

    let [backup, partial, exported] =
        ["backup", "partial", "exported"].map(|name| site.directory.file(name));
    let verified = verify_backup(&backup, &|| true).unwrap();
    assert_eq!(control::outside_the_cut(&backup).unwrap(), Some(Vec::new()));
    let findings = [verified.missing, verified.doubts, verified.absent];
    assert_eq!(findings.concat(), [""; 0]);
    assert!(verified.groups > coordinators_groups);
    let objects = export_backup(&backup, &Selection::all(), &exported).unwrap();
    assert!(objects.len() >= 2 * NAMES.len(), "{objects:?}");

    site.back_up(&stopped, "partial").await;
    let lacking = verify_backup(&partial, &|| true).unwrap();
    assert!(lacking.missing.is_empty() && !lacking.absent.is_empty());
    for line in &lacking.absent {
        let label = line.split_once(' ').unwrap().1;
        let kinds = [
            "topic \"",
            "collection \"map-",
            "machine \"latest\", shard ",
        ];
        assert!(kinds.iter().any(|kind| label.starts_with(kind)), "{line}");
    }

    site.restore("backup", "restored").await;
    control::order_recovery(&site.directory.file("restored")).unwrap();
    // The server serves every object at once, although the lost servers still count as the holders.
    let restored = Program::start(&site, "restored".to_owned(), NEVER).await;
    let client = site.client().await;
    let ring = Object::ring(&client).await;
    let found = within("reads", join_all(ring.iter().map(Object::read))).await;
    let (first, last) = (found[0], found[ring.len() - 1]);
    assert!(
        found.iter().rev().is_sorted() && first <= last + 1 && last >= acknowledged,
        "{found:?}"
    );

    restored.stop().await;
    let mut servers = vec![Program::start(&site, "restored".to_owned(), SOON).await];
    servers.extend(Program::start_all(&site, "blank", COPIES - 1, SOON).await);
    planned(
        &Cluster::new(&client),
        "three servers have everything",
        |plan| {
            let mut all = plan.servers.iter();
            plan.state == PlanState::Steady
                && all.len() == COPIES as usize
                && all.all(|server| server.is_listed && server.is_running && !server.is_holder)
        },
    )
    .await;
    servers.remove(0).stop().await;
    let again = within("reads", join_all(ring.iter().map(Object::read))).await;
    assert_eq!(again, found);
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovering_one_group_resets_only_the_clients_of_its_objects() {
    let site = Site::new().await;
    let (mut servers, client, ring) = spread(&site, 5).await;
    let unlisted: BTreeSet<_> = servers[COPIES as usize..].iter().map(Program::id).collect();
    let logs = logs(&site, &servers).await;
    // Two holders of one log, whose loss leaves the registry and another log their majorities.
    let cases = logs.iter().flat_map(|(topic, holders)| {
        let pairs = holders
            .iter()
            .map(move |survivor| holders - &[*survivor].into());
        let pairs = pairs.filter(|lost| !lost.is_disjoint(&unlisted));
        pairs.map(move |lost| (topic, lost))
    });
    let mut cases = cases.filter_map(|(stalled, lost)| {
        let (spared, _) = logs.iter().find(|(_, holders)| !lost.is_subset(holders))?;
        Some(([stalled, spared], lost))
    });
    let (names, lost) = cases.next().expect("the logs have different holders");
    let topics = names.map(|name| Topic::<(u64, String)>::new(&client, name));
    let [mut stalled, mut spared] = topics.each_ref().map(|topic| topic.reader(Start::First));
    for reader in [&mut stalled, &mut spared] {
        succeeds("an item", reader.next()).await.unwrap();
    }

    let gone = servers.extract_if(.., |server| lost.contains(&server.id()));
    join_all(gone.map(Program::stop).collect::<Vec<_>>()).await;
    let registry = async || {
        let groups = servers[0].groups(&site).await.into_iter();
        let mut groups = groups.filter(|group| group.name == "mosaik.keepers");
        groups.next().unwrap().lineage
    };
    let lineage = registry().await;
    let recover = async {
        loop {
            sleep(10 * PAUSE).await;
            for server in &servers {
                for group in server.groups(&site).await {
                    // A former holder can still follow the group, which must continue on one server only.
                    let is_voter = group.voters().any(|voter| voter.is_self);
                    if is_voter && group.not_alone.is_none() {
                        let directory = site.directory.file(&server.name);
                        succeeds("a recovery", control::recover(&directory, group.id)).await;
                    }
                }
            }
        }
    };
    let written = join_all(ring.iter().map(|object| object.write(1)));
    tokio::select! {
        () = recover => unreachable!(),
        _ = within("every object takes writes", written) => {}
    }

    let gap = within("a gap", stalled.next()).await.err();
    assert!(matches!(gap, Some(Error::Gap { .. })), "{gap:?}");
    let item = succeeds("an item", spared.next()).await.unwrap();
    assert_eq!(item.value().0, 1);
    let found = within("reads", join_all(ring.iter().map(Object::read))).await;
    assert_eq!(found, [1; 3 * NAMES.len()]);
    assert_eq!(registry().await, lineage);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_cannot_take_a_backup() {
    let (_site, _server, client) = super::topics::one_server().await;
    let caller = client.functions().caller::<Raw, Raw, Raw>();
    let caller = caller.with_function_id("mosaik.servers.backups").build();
    // The level, the backup's id, the turn, and the step `Reserve(0)`.
    let request = (3_u8, Digest::zero(), 1_u64, 0_u32, 0_u64);
    let request = Raw(postcard::to_stdvec(&request).unwrap().into());
    let refusal = within("a refusal", caller.call(request)).await;
    assert!(
        format!("{refusal:?}").contains("only a server"),
        "{refusal:?}"
    );
}

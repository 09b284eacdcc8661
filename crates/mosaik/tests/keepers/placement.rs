//! Clusters with more servers than copies. The simulator has the planner's variations.

use {
    super::{
        Running, Site,
        kinds::{Action, Kinds, Texts, fails, version},
        launch, ready,
        steering::planned,
    },
    crate::{
        machines::{
            bank::{self, Bank},
            shards::{Greeter, SHARDS, greet_all, have_heard, sharded},
        },
        support::{succeeds, until, within},
    },
    core::time::Duration,
    mosaik::{
        Digest, Network,
        collections::{Lock, Map},
        futures::{TryStreamExt, future::join_all},
        keepers::{Cluster, Object, ObjectState, Plan, PlanState, Role, Selection},
        machines::{ClientOf, Config, Member},
        network::NetworkBuilder,
        topics::{self, Start, Topic},
    },
    std::collections::BTreeMap,
    testkit::seconds,
    tokio::{sync::watch, time::sleep},
};

/// Servers of the role `server:N`, whose program also runs a machine with shards.
pub(super) struct Fleet {
    pub(super) client: Network,
    pub(super) servers: BTreeMap<String, (Running, Member<Greeter>)>,
    pub(super) site: Site,
    copies: u32,
}

impl Fleet {
    /// Starts as many servers as copies.
    pub(super) async fn new(names: &[&str]) -> Self {
        Self::with(names, |_, builder| builder).await
    }

    pub(super) async fn with(
        names: &[&str],
        adapt: fn(&str, NetworkBuilder) -> NetworkBuilder,
    ) -> Self {
        let site = Site::new().await;
        let mut fleet = Self {
            client: site.client().await,
            site,
            servers: BTreeMap::new(),
            copies: names.len() as u32,
        };
        fleet.start_with(names, adapt).await;
        fleet
    }

    /// Starts further servers together, and waits until they are ready.
    pub(super) async fn start(&mut self, names: &[&str]) {
        self.start_with(names, |_, builder| builder).await;
    }

    pub(super) async fn start_with(
        &mut self,
        names: &[&str],
        adapt: fn(&str, NetworkBuilder) -> NetworkBuilder,
    ) {
        let starts = names.iter().map(async |name| {
            let builder = self.site.durable(name).with_name(name);
            let builder = builder.with_role(Role::Server {
                copies: self.copies,
            });
            let server = launch(adapt(
                name,
                builder.with_replace_after(Duration::from_secs(3)),
            ))
            .await;
            let member = Member::with_config(&server.node, "greeter", &sharded(SHARDS)).unwrap();
            succeeds("the member is online", member.online()).await;
            ready(&server.node).await;
            ((*name).to_owned(), (server, member))
        });
        let started = join_all(starts).await;
        self.servers.extend(started);
    }

    /// Stops a server. Its votes stay, unless a group would lose its majority.
    pub(super) async fn stop(&mut self, name: &str) {
        let (server, member) = self.servers.remove(name).unwrap();
        mosaik::keepers::Server::hand_over(&server.node).await;
        drop(member);
        server.stop().await;
    }

    pub(super) fn cluster(&self) -> Cluster {
        Cluster::new(&self.client)
    }

    pub(super) fn id(&self, name: &str) -> Digest {
        self.servers[name].0.node.inspect().node.id
    }

    pub(super) fn machine(&self) -> ClientOf<Greeter> {
        ClientOf::<Greeter>::with_config(&self.client, "greeter", &sharded(SHARDS))
            .with_timeout(seconds(60))
    }

    /// Waits until nothing moves, and the objects are spread over this many servers, or over none.
    pub(super) async fn settles_on(&self, holders: usize) -> Plan {
        let is_settled = |plan: &Plan| {
            plan.state == PlanState::Steady
                && plan
                    .servers
                    .iter()
                    .filter(|server| server.is_holder)
                    .count()
                    == holders
        };
        let (cluster, mut last) = (self.cluster(), String::new());
        within("the objects have spread", async {
            loop {
                let plan = succeeds("the plan", cluster.plan()).await;
                let is_calm = |server: &Running| {
                    server
                        .node
                        .inspect()
                        .plan
                        .is_some_and(|plan| is_settled(&plan))
                };
                if is_settled(&plan) && self.servers.values().all(|(server, _)| is_calm(server)) {
                    return plan;
                }
                if last != plan.summary {
                    eprintln!("{}", plan.summary);
                    last = plan.summary;
                }
                sleep(Duration::from_millis(200)).await;
            }
        })
        .await
    }

    pub(super) async fn objects(&self) -> Vec<Object> {
        succeeds("a listing", self.cluster().list(Selection::all()))
            .await
            .objects
    }

    /// Waits for the problem of placement whose detail contains all of `texts`.
    async fn reports(&self, texts: &[&str]) {
        until(texts[0], || {
            let mut problems = self
                .servers
                .values()
                .flat_map(|(server, _)| server.node.inspect().problems);
            problems.any(|problem| {
                problem.kind == "misplaced data"
                    && texts.iter().all(|text| problem.detail.contains(text))
            })
        })
        .await;
    }

    fn has_no_problem(&self) {
        for (name, (server, _)) in &self.servers {
            assert_eq!(server.node.inspect().problems, [], "{name}");
        }
    }

    /// Waits until each topic has files on its holders only. A purge would miss any others.
    async fn has_no_stray_files(&self) {
        let objects = self.objects().await;
        let topics: Vec<_> = objects
            .iter()
            .filter(|object| object.kind == "topic")
            .collect();
        for name in self.servers.keys() {
            let held = topics
                .iter()
                .filter(|topic| topic.servers.contains(name))
                .count();
            let stored = || {
                std::fs::read_dir(self.site.directory.file(name).join("topics"))
                    .map_or(0, Iterator::count)
            };
            until("a server has only the files of its topics", || {
                stored() <= held
            })
            .await;
        }
    }

    /// Returns the size of the files of a server's topics, which the server may be creating or erasing.
    fn item_bytes(&self, name: &str) -> u64 {
        let topics = std::fs::read_dir(self.site.directory.file(name).join("topics"));
        let topics = topics
            .into_iter()
            .flatten()
            .filter_map(|topic| std::fs::read_dir(topic.unwrap().path()).ok());
        let files = topics
            .flatten()
            .filter_map(|file| file.ok()?.metadata().ok());
        files.map(|file| file.len()).sum()
    }
}

const TOPICS: usize = 12;
const ITEM_BYTES: usize = 32 << 10;

fn log(node: &Network, number: usize) -> Topic<(u64, String)> {
    Topic::new(node, &format!("log{number}")).with_timeout(seconds(60))
}

fn sums(node: &Network, number: usize) -> mosaik::collections::client::MapClient<u64, u64> {
    Map::<u64, u64>::client(node, format!("sums{number}").as_str()).with_timeout(seconds(60))
}

/// Gives each topic a large first item.
async fn fill(node: &Network) {
    let first = (0..TOPICS).map(async |number| {
        let publisher = log(node, number).publisher();
        assert_eq!(publisher.publish((0, "x".repeat(ITEM_BYTES))).await, Ok(0));
    });
    join_all(first).await;
}

/// Writes to all topics and to some maps in turn, until nobody watches. Returns the number of rounds.
async fn write(node: &Network, rounds: watch::Sender<u64>) -> u64 {
    let publishers: Vec<_> = (0..TOPICS)
        .map(|number| log(node, number).publisher())
        .collect();
    let maps: Vec<_> = (0..4).map(|number| sums(node, number)).collect();
    let mut round = 0;
    while rounds.send(round).is_ok() {
        round += 1;
        let published = publishers.iter().map(async |publisher| {
            assert_eq!(publisher.publish((round, String::new())).await, Ok(round));
        });
        // An addition that ran twice would leave a wrong sum.
        let added = maps.iter().map(async |map| map.add(0, 1).await.unwrap());
        tokio::join!(join_all(published), join_all(added));
        sleep(Duration::from_millis(200)).await;
    }
    round
}

async fn have_everything(node: &Network, rounds: u64) {
    for number in 0..TOPICS {
        let (mut reader, mut count) = (log(node, number).reader(Start::First).until_end(), 0);
        while let Some(item) = succeeds("an item", reader.next()).await {
            assert_eq!(item.value().0, count);
            count += 1;
        }
        assert_eq!(count, rounds + 1);
    }
    for number in 0..4 {
        assert_eq!(
            succeeds("a sum", sums(node, number).get(&0)).await,
            Some(rounds)
        );
    }
}

// Guarantees: R7, R10
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_servers_grow_to_six_and_shrink_again_under_load() {
    let mut fleet = Fleet::new(&["a", "b", "c"]).await;
    let client = fleet.site.client().await;
    fill(&client).await;
    let (rounds, mut counted) = watch::channel(0);
    let changes = async {
        counted.wait_for(|round| *round > 0).await.unwrap();
        fleet.start(&["d", "e", "f"]).await;
        greet_all(&fleet.machine(), 1).await;
        let plan = fleet.settles_on(6).await;
        fleet.has_no_stray_files().await;
        for server in &plan.servers {
            let all_copies = || fleet.servers.keys().map(|name| fleet.item_bytes(name));
            let share =
                || 3.0 * fleet.item_bytes(&server.name) as f64 / all_copies().sum::<u64>() as f64;
            until("a server has about half of the items", || {
                (0.3..0.7).contains(&share())
            })
            .await;
        }
        greet_all(&fleet.machine(), 2).await;
        have_heard(&fleet.machine(), [8; 4]).await;
        fleet.has_no_problem();

        // One server vanishes, and two are retired.
        fleet.stop("d").await;
        for name in ["a", "e"] {
            let (id, cluster) = (fleet.id(name), fleet.cluster());
            succeeds("a retirement", cluster.retire_server(id)).await;
            let may_stop = |plan: &Plan| {
                plan.servers
                    .iter()
                    .any(|server| server.id == id && server.may_stop)
            };
            planned(&cluster, "the server is drained", may_stop).await;
            fleet.stop(name).await;
        }
        fleet.settles_on(0).await;
        drop(counted);
    };
    let (rounds, ()) = tokio::join!(write(&client, rounds), Box::pin(changes));
    have_everything(&client, rounds).await;
    greet_all(&fleet.machine(), 3).await;
    have_heard(&fleet.machine(), [12; 4]).await;
    assert!(
        fleet
            .objects()
            .await
            .iter()
            .all(|object| object.servers.is_empty())
    );
}

fn rows(objects: &[Object]) -> Vec<(&str, ObjectState, Option<u64>)> {
    let kept = objects
        .iter()
        .filter(|object| !object.name.starts_with("greeter"));
    kept.map(|object| (&*object.name, object.state, object.entries))
        .collect()
}

// Guarantees: R3, R10
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_works_although_no_server_has_every_object() {
    let mut fleet = Fleet::new(&["a"]).await;
    let client = fleet.site.client().await;
    let kinds = Kinds::all(&client);
    kinds.write("old").await;
    fill(&client).await;
    let lock = Lock::client(&client, "lock");
    let guard = succeeds("the lock", lock.acquire()).await;
    let before = fleet.objects().await;

    fleet.start(&["b", "c"]).await;
    fleet.settles_on(3).await;
    fleet.has_no_stray_files().await;
    let (cluster, after) = (fleet.cluster(), fleet.objects().await);
    assert_eq!(rows(&after), rows(&before));
    for server in ["a", "b", "c"] {
        for kind in ["topic", "machine"] {
            assert!(
                after
                    .iter()
                    .any(|object| object.kind == kind && object.servers == [server]),
                "{server} has no {kind}"
            );
        }
    }
    assert!(
        after
            .iter()
            .all(|object| object.servers.len() == 1 && !object.is_moving)
    );
    assert!(
        after
            .iter()
            .all(|object| object.state != ObjectState::Unavailable),
        "{after:?}"
    );

    // Handles from before the move, and new ones.
    kinds.have(Some("old")).await;
    let late = fleet.site.client().await;
    Kinds::all(&late).have(Some("old")).await;
    assert!(guard.is_held());
    let listed = succeeds("the topics", topics::list(&late)).await;
    assert_eq!(
        listed.len(),
        after.iter().filter(|object| object.kind == "topic").count()
    );

    // Names stay bound to their content, and locks in use stay.
    let others = Kinds::collections(&late, &version(2)).only(|name| name.starts_with("remote"));
    others
        .refuse(Action::Write("new"), "the servers keep this name")
        .await;
    drop(others);
    fails("the lock is held", cluster.drop("lock")).await;
    let token = guard.token();
    succeeds("a release", guard.release()).await;
    drop((lock, kinds));

    // A dead letter stays with its topic, in whichever log that is.
    for number in 0..TOPICS {
        let mut worker = log(&late, number).worker("audit");
        let job = succeeds("a job", worker.next()).await.unwrap();
        succeeds("a verdict", job.reject("unwanted")).await;
        let dead = Topic::<(u64, String)>::new(&late, &format!("log{number}.dead"));
        assert!(
            succeeds("a letter", dead.reader(Start::First).next())
                .await
                .is_some()
        );
    }

    let (file, all) = (fleet.site.directory.file("export"), fleet.objects().await);
    succeeds("an export", cluster.export(Selection::all(), &file)).await;
    let names: Vec<_> = rows(&all).into_iter().map(|(name, ..)| name).collect();
    let drops = names.iter().filter(|name| !name.contains(".dead"));
    join_all(drops.map(|name| succeeds("a drop", cluster.drop(*name)))).await;
    assert_eq!(rows(&fleet.objects().await), []);
    let erasure = succeeds("a purge", cluster.purge()).await;
    assert_eq!(erasure.pending, [""; 0]);
    assert!(
        ["a", "b", "c"]
            .iter()
            .all(|name| fleet.item_bytes(name) < ITEM_BYTES as u64)
    );

    succeeds("an import", cluster.import(Selection::named(names), &file)).await;
    assert_eq!(rows(&fleet.objects().await), rows(&all));
    let last = fleet.site.client().await;
    Kinds::all(&last).have(Some("old")).await;
    assert!(
        succeeds("the lock", Lock::client(&last, "lock").acquire())
            .await
            .token()
            > token
    );

    // A stopping server that has the only copy hands it over.
    fleet.stop("b").await;
    Kinds::all(&fleet.site.client().await)
        .have(Some("old"))
        .await;
    greet_all(&fleet.machine(), 1).await;
    have_heard(&fleet.machine(), [4; 4]).await;
}

/// Puts the servers `a` and `b` into one location, and each other server into its own.
fn situated(name: &str, builder: NetworkBuilder) -> NetworkBuilder {
    let location = if name.len() == 1 { "west" } else { name };
    builder.with_location(location.parse().unwrap())
}

// Guarantees: R10
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tags_move_objects_and_what_cannot_be_placed_is_named_while_the_rest_works() {
    let mut fleet = Fleet::with(&["a"], situated).await;
    let client = fleet.site.client().await;
    fill(&client).await;
    let map = |name: &str| Texts::client(&client, name).with_timeout(seconds(60));
    for name in ["hot.1", "hot.2", "cold"] {
        succeeds("a write", map(name).insert(0, name.to_owned())).await;
    }
    let cluster = fleet.cluster();
    for (objects, tag, cause) in [
        ("", "ssd", "bytes"),
        ("a*b", "ssd", "*"),
        ("hot.*", " ssd", "spaces"),
    ] {
        fails(cause, cluster.require_tag(objects, Some(tag))).await;
    }
    for (objects, tag) in [
        ("hot.*", "disk"),
        ("log1", "disk"),
        ("log*", "ssd"),
        ("cold", "gpu"),
    ] {
        succeeds("a rule", cluster.require_tag(objects, Some(tag))).await;
    }
    fleet.start_with(&["b", "east"], situated).await;
    fleet.settles_on(3).await;
    fleet.reports(&["the tag \"ssd\"", "\"log0\""]).await;
    for (name, (server, _)) in &fleet.servers {
        server
            .node
            .discovery()
            .add_tags(if name == "east" { "disk" } else { "ssd" });
    }
    let is_tagged = |object: &Object| match &*object.name {
        "hot.1" | "hot.2" | "log1" => object.servers == ["east"],
        name => !name.starts_with("log") || object.servers != ["east"],
    };
    within("the objects have moved to their tags", async {
        while !fleet.objects().await.iter().all(is_tagged) {
            sleep(Duration::from_millis(200)).await;
        }
    })
    .await;
    fleet.settles_on(3).await;
    fleet.reports(&["the tag \"gpu\"", "\"cold\""]).await;
    assert!(succeeds("a read", map("cold").get(&0)).await.is_some());
    succeeds("no rule", cluster.require_tag("cold", None)).await;

    // A new machine without shards runs on one server, and every member can query it.
    let open = |server: &Running| {
        Member::<Bank>::with_config(&server.node, "bank", &Config::default()).unwrap()
    };
    let members: Vec<_> = fleet
        .servers
        .values()
        .map(|(server, _)| open(server))
        .collect();
    succeeds(
        "a deposit",
        members[0]
            .execute(bank::Command::Deposit("ada".into(), 5))
            .into_future(),
    )
    .await;
    for member in &members {
        succeeds("online", member.online()).await;
        assert_eq!(member.query_local("ada".into()).await, Ok(5));
    }
    assert_eq!(
        members
            .iter()
            .filter(|member| member.version().is_some())
            .count(),
        1
    );
    fails("it is open on", cluster.drop("bank")).await;

    // The only copies in one location vanish.
    succeeds("a pause", cluster.pause_repairs(Duration::MAX)).await;
    fleet.stop("east").await;
    succeeds("the pause ends", cluster.pause_repairs(Duration::ZERO)).await;
    fleet
        .reports(&["no majority without east", "\"hot.1\""])
        .await;
    fleet.reports(&["the location \"east\""]).await;
    for object in fleet.objects().await {
        assert_eq!(
            object.state == ObjectState::Unavailable,
            object.servers == ["east"],
            "{object:?}"
        );
    }
    // No server creates the topic again, or presents it as missing.
    let lost = log(&client, 1)
        .with_timeout(Duration::from_secs(1))
        .publisher();
    fails(
        "other servers hold the object: east",
        lost.publish((1, String::new())).into_future(),
    )
    .await;
    let nameless = Topic::<()>::new(&client, "").with_timeout(Duration::from_secs(1));
    fails("the list would lack", nameless.list_all()).await;
    assert_eq!(
        log(&client, 2)
            .publisher()
            .publish((1, String::new()))
            .await,
        Ok(1)
    );
    let entries: Vec<_> = succeeds("a new map", async {
        map("new").insert(0, String::new()).await?;
        map("new").entries().try_collect().await
    })
    .await;
    assert_eq!(entries.len(), 1);
}

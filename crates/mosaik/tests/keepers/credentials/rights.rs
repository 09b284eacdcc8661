//! Runs every operation of every handle with every right. An operation in the library's source that has no row fails the test.

use {
    super::{
        super::kinds::{Texts, version},
        LACKS, Secured,
    },
    crate::support::{succeeds, until, within},
    core::{cell::RefCell, fmt::Display, time::Duration},
    futures::{
        FutureExt, TryStreamExt,
        future::{LocalBoxFuture, join_all, try_join_all},
    },
    mosaik::{
        CollectionConfig, Digest, Network,
        collections::{
            self, Cell, Lock, Locks, Map, Once, PriorityQueue, RetryPolicy, Set,
            dynamic::{
                CollectionType, DynamicCellClient, DynamicMap, DynamicMapClient, DynamicQueue,
                DynamicQueueClient, DynamicSetClient, MapChange, Search,
            },
        },
        dynamic::{Shape, Value},
        gateway::Action,
        inspect,
        keepers::{Cluster, Grant, Right, Selection},
        topics::{self, Start, Topic},
    },
    std::{fs, path::Path, time::SystemTime},
};

const LEASE: Duration = Duration::from_mins(5);
/// The rights of which one suffices. `manage` includes the others, and `admin` stands for no grant at all.
const READ: &str = "read write manage";
const ANY: &str = "read write work manage";
const WRITE: &str = "write manage";
const WORK: &str = "work manage";

/// The folders whose public functions may reach a server, and those of the functions that need no right of their own.
const SOURCES: [&str; 3] = ["collections/src", "topics/src/client", "server/src/admin"];
const LOCAL: [(&str, &str); 9] = [
    // Only the server calls these three, on its own replicas.
    ("collections/replicated/commands", "raise_level"),
    ("collections/replicated/gate", "barrier"),
    ("collections/replicated/mod", "refreshed"),
    (
        "collections/when",
        "online not_kept unusable stalled refused offline updated reaches",
    ),
    (
        "collections/replicated/lifecycle",
        "leave recover remove_member",
    ),
    ("collections/types/once", "await_value try_await_value"),
    ("collections/types/lock", "lost"),
    ("collections/dynamic/search", "settled"),
    ("topics/client/worker", "close"),
];

type Outcome = Result<(), Box<dyn Display>>;

fn shown(error: impl Display) -> Box<dyn Display> {
    Box::new(error.to_string())
}

fn some<T>(outcome: Result<Option<T>, impl Display>) -> Result<T, Box<dyn Display>> {
    outcome
        .map_err(shown)?
        .ok_or_else(|| shown("nothing was found"))
}

/// One service, which is named after its only right on the prefix `NAME/`.
struct Table<'a> {
    secured: &'a Secured,
    right: &'static str,
    node: Network,
    rows: RefCell<Vec<(String, String)>>,
    wrong: RefCell<Vec<String>>,
}

/// Calls each method on the handle. `$file` defines the methods.
macro_rules! rows {
    ($table:expr, $file:literal, $handle:expr; $($rights:expr => $($method:ident $arguments:tt $(.$then:ident())?),+;)+) => {
        $table.run($file, vec![$($(
            (stringify!($method), $rights, async { $handle.$method $arguments $(.$then())?.await.map(drop).map_err(shown) }.boxed_local()),
        )+)+]).await;
    };
}

impl Table<'_> {
    fn name(&self, object: &str) -> String {
        format!("{}/{object}", self.right)
    }

    fn id(&self, object: &str) -> Digest {
        self.name(object).as_str().into()
    }

    async fn run(&self, file: &str, rows: Vec<(&str, &str, LocalBoxFuture<'_, Outcome>)>) {
        for (method, rights, row) in rows {
            let what = format!("{}: {file} {method}", self.right);
            let error = within(&what, row).await.err().map(|it| it.to_string());
            let is_right = match &error {
                _ if rights.contains(self.right) => error.is_none(),
                Some(why) if rights == "admin" => why.contains("is no admin"),
                Some(why) => {
                    why.contains(LACKS) && why.contains(&format!("`mosaik grant {} --", self.right))
                }
                None => false,
            };
            self.wrong
                .borrow_mut()
                .extend((!is_right).then(|| format!("{what}: {error:?}")));
            self.rows
                .borrow_mut()
                .push((file.to_owned(), method.to_owned()));
        }
    }

    async fn clients(&self) {
        let (node, id, key) = (&self.node, self.id("remote"), String::new);
        let (map, set, cell) = (
            Map::<String, i64>::client(node, id),
            Set::<u8>::client(node, id),
            Cell::<u8>::client(node, id),
        );
        rows!(self, "collections/client/mod", map; READ => online(), len(), is_empty(););
        rows!(self, "collections/client/map", map;
            READ => get(""), contains_key(""), ttl(""), entries().try_next(), changes().try_next(),
                with_prefix("").try_next(), changes_with_prefix("").try_next();
            WRITE => insert(key(), 1), insert_with_ttl(key(), 1, LEASE), set_ttl("", None), extend([(key(), 1)]), add(key(), 1),
                compare_exchange(key(), None, Some(1)), update(key(), |_| Some(7)), remove(""), remove_many([key()]), clear();
        );
        rows!(self, "collections/client/set", set;
            READ => contains(&1), entries().try_next(), changes().try_next();
            WRITE => insert(1), insert_with_ttl(1, LEASE), extend([1]);
        );
        rows!(self, "collections/client/cell", cell;
            READ => get(), changes().try_next();
            WRITE => set(1), compare_exchange(None, Some(1)), clear();
        );
        let (lock, locks) = (Lock::client(node, id), Locks::client(node, id));
        rows!(self, "collections/client/lock", lock; READ => holder(); WRITE => acquire(), try_acquire(););
        rows!(self, "collections/client/lock", locks; WRITE => acquire("a"), try_acquire("b"););
        let (admin, id) = (self.secured.admin(), self.id("detached"));
        let (single, _) = succeeds("a lock", Lock::client(admin, id).acquire())
            .await
            .detach();
        let (named, _) = succeeds("a lock", Locks::client(admin, id).acquire("a"))
            .await
            .detach();
        rows!(self, "collections/client/lock", Lock::client(node, id); WRITE => settle(&single, &Action::Renew););
        rows!(self, "collections/client/lock", Locks::client(node, id); WRITE => settle(b"a", &named, &Action::Renew););
    }

    async fn replicas(&self) {
        let (node, id) = (&self.node, self.id("replica"));
        let (map, set, list) = (
            Map::<u8, i64>::writer(node, id),
            Set::<u8>::writer(node, id),
            collections::Vec::<u8>::writer(node, id),
        );
        let (cell, once, lock, locks) = (
            Cell::<u8>::writer(node, id),
            Once::<u8>::writer(node, id),
            Lock::new(node, id),
            Locks::new(node, id),
        );
        rows!(self, "collections/types/map", map;
            WRITE => insert(1, 1), insert_with_ttl(1, 1, LEASE), set_ttl(&1, None), extend([(1, 1)]), add(1, 1),
                compare_exchange(1, None, Some(1)), update(1, |_| Some(7)), remove(&1), remove_many([1]), clear();
            READ => get_strong(&1);
        );
        rows!(self, "collections/types/transaction", map.transaction().insert(1, 1); WRITE => commit(););
        rows!(self, "collections/types/set", set;
            READ => contains_strong(&1);
            WRITE => insert(1), insert_with_ttl(1, LEASE), set_ttl(&1, None), extend([1]), remove(&1), remove_many([1]), clear();
        );
        rows!(self, "collections/types/vec", list;
            WRITE => push_back(1), push_front(1), insert(0, 1), extend([1]), swap(0, 1), pop_back(), pop_front(), remove(0),
                truncate(0), clear();
        );
        rows!(self, "collections/types/handle", cell; READ => refreshed(), read_strong(););
        rows!(self, "collections/types/cell", cell; WRITE => write(1), set(1), compare_exchange(None, Some(1)), clear(););
        rows!(self, "collections/types/once", once; WRITE => write(1), set(1););
        rows!(self, "collections/types/lock", lock; WRITE => acquire(), try_acquire(););
        rows!(self, "collections/types/lock", locks.acquire("c").await.map_err(shown)?; WRITE => release(););
        rows!(self, "collections/types/locks", locks; WRITE => acquire("a"), try_acquire("b"););
        let admins = Locks::client(self.secured.admin(), id);
        let _held = succeeds("a lock", admins.acquire("held")).await;
        let holding = async {
            // A service that may not read gets no replica, and so cannot see a holder.
            if !READ.contains(self.right) {
                locks.try_acquire("held").await.map_err(shown)?;
            }
            until("the holder is known", || locks.holding("held").is_some()).await;
            locks
                .holding("held")
                .ok_or_else(|| shown("the lock is free"))
        };
        rows!(self, "collections/locks/holding", holding.await?; WRITE => end(););
        rows!(self, "collections/replicated/lifecycle", map; WRITE => delete(););
    }

    /// Creates a queue with enough jobs for all rows.
    async fn jobs(&self, name: &str) -> Digest {
        succeeds(
            "jobs",
            Queue::client(self.secured.admin(), self.id(name))
                .extend((0..40).map(|it| (0, it, it))),
        )
        .await;
        self.id(name)
    }

    async fn queues(&self) {
        let policy = RetryPolicy::default();
        let (remote, replica) = (
            Queue::client(&self.node, self.jobs("remote").await),
            Queue::writer(&self.node, self.jobs("replica").await),
        );
        for is_remote in [true, false] {
            let claim = async || {
                if is_remote {
                    remote.claim_next(LEASE).await
                } else {
                    replica.claim_next(LEASE).await
                }
            };
            rows!(self, "collections/claims/mod", claim().await.map_err(shown)?;
                WORK => renew(LEASE), done(), release(), retry(), retry_after(LEASE), reject();
            );
        }
        rows!(self, "collections/client/queue", remote;
            ANY => get(&1), attempts(&1), entries().try_next(), dead_letters().try_next(), changes().try_next();
            WORK => claim(LEASE), claim_with(LEASE, policy), claim_next(LEASE), claim_next_with(LEASE, policy);
            WRITE => insert(0, 50, 1), insert_if_absent(0, 51, 1), extend([(0, 52, 1)]), update_priority(&50, 1), remove(&50),
                requeue(&1), clear();
        );
        rows!(self, "collections/client/queue", remote; ANY => pending().try_next(););
        let now = SystemTime::now();
        rows!(self, "collections/claims/repairs", remote;
            WRITE => retry(&1), skip(&1), discard(&1), cancel(&1), insert_after(LEASE, 0, 60, 1), insert_at(now, 0, 61, 1);
        );
        rows!(self, "collections/claims/repairs", replica;
            WRITE => retry(&1), skip(&1), discard(&1), cancel(&1), insert_after(LEASE, 0, 60, 1), insert_at(now, 0, 61, 1);
        );
        let dead_letter = async || {
            let theirs = Queue::client(self.secured.admin(), self.id("remote"));
            succeeds("a job", theirs.insert(0, 70, 1)).await;
            succeeds(
                "a letter",
                succeeds("a claim", theirs.claim_next(LEASE)).await.reject(),
            )
            .await;
            &remote
        };
        rows!(self, "collections/claims/repairs", dead_letter().await; WRITE => retry_dead_letters(), discard_dead_letters(););
        rows!(self, "collections/claims/next", replica;
            WORK => claim(LEASE), claim_with(LEASE, policy), claim_next(LEASE), claim_next_with(LEASE, policy);
        );
        rows!(self, "collections/claims/retry", replica; WRITE => requeue(&1););
        rows!(self, "collections/types/queue/admission", replica;
            WRITE => insert_if_absent(0, 50, 1), insert_evicting_min(0, 51, 1), insert_evicting_max(0, 52, 1);
        );
        rows!(self, "collections/types/queue", replica;
            WRITE => insert(0, 53, 1), extend([(0, 54, 1)]), update_priority(&39, 1), update_value(&39, 1),
                compare_exchange_value(&38, 38, None), remove(&37), remove_keys([36]), remove_range(1..), clear();
        );
    }

    async fn dynamic(&self) {
        let (node, config, shape, policy) = (
            &self.node,
            CollectionConfig::default,
            &*Shape::of::<u8>().unwrap(),
            RetryPolicy::default(),
        );
        let (one, here, there) = (
            &Value::Unsigned(90),
            self.jobs("dynamic").await,
            self.jobs("dynamic-remote").await,
        );
        let (pairs, keys) = (&[(one.clone(), one.clone())], core::slice::from_ref(one));
        let changes = &[MapChange::Remove(one.clone())];
        let (maps, queues) = (
            CollectionType::map(shape, shape),
            CollectionType::queue(shape, shape, shape),
        );
        let map = DynamicMapClient::open(node, there, &maps, config()).unwrap();
        rows!(self, "collections/dynamic/clients", map;
            READ => get(one), contains_key(one), keys("").try_next(), entries("").try_next(), changes("").try_next(),
                shapes(), page("", None, 1);
        );
        rows!(self, "collections/dynamic/edits", map;
            WRITE => insert(one, one, None), extend(pairs, None), compare_exchange(one, None, Some(one), None), add(one, one, None),
                remove(keys), transact(&[], changes);
        );
        rows!(self, "collections/dynamic/clients", map; WRITE => has_exchanged(one, Some(one), None), clear(););
        let set =
            DynamicSetClient::open(node, there, &CollectionType::set(shape), config()).unwrap();
        rows!(self, "collections/dynamic/clients", set; READ => changes("").try_next(); WRITE => insert(one, None), remove(one););
        let cell =
            DynamicCellClient::open(node, there, &CollectionType::cell(shape), config()).unwrap();
        rows!(self, "collections/dynamic/clients", cell; READ => get(), changes().try_next(); WRITE => set(one), clear(););
        let queue = DynamicQueueClient::open(node, there, &queues, config()).unwrap();
        let admins =
            DynamicQueueClient::open(self.secured.admin(), there, &queues, config()).unwrap();
        let claim = succeeds("a claim", admins.claim_next(LEASE, policy)).await;
        let lease = claim.detach(LEASE).unwrap();
        let search = Search::new(node, there, config());
        let found = within("a lookup", search.registered(admins.group_id())).await;
        assert_eq!(found.is_some(), ANY.contains(self.right));
        let row = ("collections/dynamic/search".into(), "registered".into());
        self.rows.borrow_mut().push(row);
        rows!(self, "collections/dynamic/clients", queue;
            WORK => claim(LEASE, policy), claim_next(LEASE, policy), settle(&lease, Action::Renew);
            ANY => get(one), pending().try_next();
        );
        rows!(self, "collections/dynamic/edits", queue; WRITE => extend(0, pairs), insert_if_absent(0, one, one););
        rows!(self, "collections/dynamic/clients", queue; WRITE => remove(one), requeue(one), clear(););
        let map = DynamicMap::open(node, here, &maps, config()).unwrap();
        rows!(self, "collections/dynamic/mod", map; READ => refreshed(););
        rows!(self, "collections/dynamic/edits", map;
            WRITE => insert(one, one, None), extend(pairs, None), compare_exchange(one, None, Some(one), None), add(one, one, None),
                remove(keys), transact(&[], changes);
        );
        let (dead, theirs) = (
            &Value::Unsigned(0),
            Queue::client(self.secured.admin(), here),
        );
        theirs
            .claim_next(LEASE)
            .await
            .unwrap()
            .reject()
            .await
            .unwrap();
        let queue = DynamicQueue::open(node, here, &queues, config()).unwrap();
        rows!(self, "collections/dynamic/queue", queue; WORK => claim(LEASE, policy););
        rows!(self, "collections/dynamic/edits", queue; WRITE => extend(0, pairs), insert_if_absent(0, one, one););
        rows!(self, "collections/dynamic/queue", queue;
            WRITE => remove(one), requeue(one), remove_dead_letter(dead);
        );
        rows!(self, "collections/dynamic/queue", some(queue.claim(LEASE, policy).await)?;
            WORK => renew(LEASE), done(), release(), retry(), retry_after(LEASE), reject();
        );
    }

    async fn topics(&self) {
        for name in ["orders", "orders.dead"] {
            let publisher = Topic::<u8>::new(self.secured.admin(), &self.name(name)).publisher();
            succeeds(
                "items",
                try_join_all((0..40).map(|it| publisher.publish(it).send())),
            )
            .await;
        }
        let orders = Topic::<u8>::new(&self.node, &self.name("orders"));
        let listed = succeeds("a listing", topics::list(&self.node)).await;
        assert_eq!(listed.len(), if ANY.contains(self.right) { 2 } else { 0 });
        let listings = ["list", "list_all"].map(|it| ("topics/client/mod".into(), it.into()));
        self.rows.borrow_mut().extend(listings);
        for topic in [orders.dead_letters(), orders] {
            let (publisher, worker) = (
                topic.publisher(),
                tokio::sync::Mutex::new(topic.worker(self.right).start(Start::First)),
            );
            rows!(self, "topics/client/publisher", publisher; "write work manage" => online(); WRITE => cancel("id"););
            rows!(self, "topics/client/publish", publisher.publish(1); WRITE => send(), send_with_receipt(););
            rows!(self, "topics/client/publish", publisher.batch([publisher.publish(1).after(LEASE)]); WRITE => send(), send_with_receipts(););
            // No service feeds a topic. One that may not even open a publisher lacks a grant first.
            let may_open = "write work manage".contains(self.right);
            let feeders = if may_open { "admin" } else { "" };
            let span = mosaik_topics::state::Span {
                writer: 0,
                after: [0; 4],
                last: [1; 4],
            };
            rows!(self, "topics/client/publish", publisher.batch([publisher.publish(1)]); feeders => feed(span););
            rows!(self, "topics/client/reader", topic.reader(Start::First); "read work manage" => online(), locate(Start::Now); "read manage" => next(););
            rows!(self, "topics/client/worker", worker.lock().await; WORK => online(), next(), try_next(), try_next_with_id(Some(mosaik::gateway::LeaseId(mosaik::Digest::random()))););
            rows!(self, "topics/client/worker", topic.worker("of-another-service"); "manage" => online(););
            rows!(self, "topics/client/job", some(worker.lock().await.next().await)?;
                WORK => done(), retry(), retry_after(LEASE), release(), renew(), reject("bad");
            );
            let theirs = Topic::<u8>::new(self.secured.admin(), topic.name());
            let mut admins = theirs.worker(self.right).with_lease(LEASE);
            let job = succeeds("a job", admins.next()).await.unwrap();
            let (_, lease) = admins.detach(job).unwrap();
            rows!(self, "topics/client/worker", topic.settler(self.right); WORK => settle(&lease, Action::Renew); ANY => has_group(););
            succeeds("a group", theirs.reset_group(self.right, Start::First)).await;
            rows!(self, "topics/client/repairs", topic;
                "read work manage" => pending(self.right).try_next();
                "manage" => retry(self.right, 0), skip(self.right, 0), discard(self.right, 0), retry_dead_letters(self.right),
                    discard_dead_letters(self.right);
            );
            rows!(self, "topics/client/mod", topic;
                ANY => status(), shapes(), would_remove(&topics::Config::default());
                "manage" => configure(topics::Config::default()), reset_group(self.right, Start::Now), delete_group(self.right),
                    accept_loss(), delete();
            );
        }
    }

    async fn administration(&self) {
        let (cluster, admin, name) = (
            Cluster::new(&self.node),
            self.secured.cluster(),
            &*self.name("stock"),
        );
        let [file, copy] =
            ["export", "copy"].map(|it| self.secured.file(&format!("{}.{it}", self.right)));
        succeeds(
            "a write",
            Texts::client(self.secured.admin(), name).insert(0, "tea".into()),
        )
        .await;
        let next = Texts::client_with_config(
            &self.node,
            name,
            version(2).migrating_from::<Texts, Texts>(version(1), Ok),
        );
        rows!(self, "a migration", next; "manage" => online(););
        admin.export(name, &file).await.unwrap();
        rows!(self, "server/admin/transfer", cluster; READ => export(name, &copy););
        let listed = admin.to_drop(name.into()).await.unwrap();
        rows!(self, "server/admin/mod", cluster;
            READ => list(name), to_drop(name.into());
            "manage" => drop(name), drop_listed(&listed);
            "admin" => purge();
        );
        drop(next);
        rows!(self, "server/admin/transfer", cluster; "manage" => import(name, &file););
        let all = &[Grant::new(self.right, Right::Manage, "*")];
        rows!(self, "server/admin/grants", cluster;
            self.right => grants();
            "admin" => grant(all), revoke(all), limit("*", None, None), revoke_credentials("ffffffffffffffff"),
                revoke_token(&"f".repeat(64)), confirm_grants();
        );
        rows!(self, "server/admin/level", cluster; "admin" => feature_level(), upgrade(), pretend(););
        let server = Digest::zero();
        rows!(self, "server/admin/servers", cluster;
            "admin" => plan(), add_server(server), retire_server(server), replace_server(server, server), pause_repairs(LEASE),
                require_tag("*", None);
        );
        assert!(
            cluster
                .grants()
                .await
                .unwrap()
                .grants
                .iter()
                .all(|it| it.service == self.right)
        );
        let listing = cluster.list(Selection::all()).await.unwrap();
        assert!(
            listing.hidden == 0
                && listing
                    .objects
                    .iter()
                    .all(|it| it.name.starts_with(&self.name("")))
        );
        assert_eq!(listing.objects.is_empty(), self.right == "nothing");
    }
}

type Queue = PriorityQueue<u8, u8, u8>;

/// Adds the public functions under `path` that return a future or a stream.
fn operations(path: &Path, found: &mut Vec<(String, String)>) {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.for_each(|it| operations(&it.unwrap().path(), found));
    }
    let file = path
        .strip_prefix("..")
        .unwrap()
        .with_extension("")
        .to_string_lossy()
        .replace('\\', "/")
        .replacen("/src/", "/", 1);
    for item in fs::read_to_string(path).unwrap().split("pub ") {
        let signature = item.split('{').next().unwrap();
        let waits = item.starts_with("async")
            || ["Future<", "Listing<", "Watch<"]
                .iter()
                .any(|it| signature.contains(it));
        if let Some(rest) = item
            .trim_start_matches("async ")
            .strip_prefix("fn ")
            .filter(|_| waits)
        {
            found.push((
                file.clone(),
                rest.split(['(', '<']).next().unwrap().to_owned(),
            ));
        }
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_takes_its_right_on_every_path() {
    let (secured, servers) = Secured::with_servers(1).await;
    let (secured, server) = (&secured, servers[0].node.local().id());
    let report = async |node: &Network| {
        let remote = inspect::Remote::new(node);
        until("the server allows inspection", || {
            remote.peers().contains(&server)
        })
        .await;
        remote.report(server).await
    };
    report(secured.admin()).await.unwrap();
    let services = [
        ("nothing", Right::Manage, "elsewhere"),
        ("read", Right::Read, "read"),
        ("write", Right::Write, "write"),
        ("work", Right::Work, "work"),
        ("manage", Right::Manage, "manage"),
    ];
    let tables = join_all(services.iter().map(async |&(name, right, prefix)| {
        secured.grant(name, right, &format!("{prefix}/*")).await;
        let table = Table {
            secured,
            right: name,
            node: secured.service(name).await,
            rows: RefCell::default(),
            wrong: RefCell::default(),
        };
        for part in [
            table.clients().boxed_local(),
            table.replicas().boxed_local(),
            table.queues().boxed_local(),
            table.dynamic().boxed_local(),
            table.topics().boxed_local(),
            table.administration().boxed_local(),
        ] {
            part.await;
        }
        assert!(matches!(
            report(&table.node).await,
            Err(inspect::InspectError::NotAllowed)
        ));
        table
    }))
    .await;
    let mut wrong: Vec<_> = tables.iter().flat_map(|it| it.wrong.take()).collect();
    let (mut rows, mut all) = (tables[0].rows.take(), Vec::new());
    rows.extend(LOCAL.iter().flat_map(|(file, names)| {
        names
            .split(' ')
            .map(|it| ((*file).to_owned(), it.to_owned()))
    }));
    for folder in SOURCES {
        operations(&Path::new("..").join(folder), &mut all);
    }
    assert!(
        all.len() > 150,
        "the search for operations has found only {}",
        all.len()
    );
    for operation in all {
        match rows.iter().position(|it| *it == operation) {
            Some(at) => drop(rows.swap_remove(at)),
            None => wrong.push(format!("{operation:?} has no row")),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

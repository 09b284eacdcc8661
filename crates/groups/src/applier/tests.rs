//! Tests commands, outcomes and queries while a snapshot is being restored or saved.

use {
    super::*,
    crate::{
        ApplyContext, ConsensusConfig, Cursor, GroupConfig, GroupKey, Halted, InMemoryLogStore,
        StateMachine, StateSync, StateSyncProvider, StateSyncSession, SyncContext,
        SyncProviderContext, SyncSessionContext, Term,
        bond::{BondControl, BondState, PeerCell},
        driver::{
            Action, Command, Propose, Settled,
            proposing::results::{Filled, ResultSlot},
        },
        metrics::Metrics,
        replica::Outlet,
    },
    core::{
        task::{Context, Poll},
        time::Duration,
    },
    iroh::{EndpointAddr, SecretKey, endpoint::ApplicationClose},
    mosaik_peers::{
        discovery::PeerEntry,
        primitives::{Datum, encoding::try_serialize},
        util::{NetworkId, label, level::newest},
    },
    mosaik_primitives::{UniqueId, time::UnixMillis},
    mosaik_protocol::consensus::{Entry, Member, OpRun, Origin, PeerKey, Position, entry},
    serde::{Deserialize, Serialize},
    testkit::future::within,
};

/// A state machine that stores each applied number. State sync replaces the whole list.
#[derive(Default)]
struct Numbers(Vec<u32>);

struct Replace;

#[derive(Clone, Serialize, Deserialize)]
enum SyncMessage {
    Request,
    State(Vec<u32>),
    Unreadable(Unreadable),
}

/// Panics when decoded.
#[derive(Clone, Serialize)]
struct Unreadable;

impl<'de> Deserialize<'de> for Unreadable {
    fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        panic!("simulated decoding panic")
    }
}

#[derive(Default)]
struct SizeProvider(usize);

struct ReplaceSession {
    target: Cursor,
    begun: bool,
    got: Option<Vec<u32>>,
}

impl StateMachine for Numbers {
    type Command = u32;
    type Query = ();
    type QueryResult = Vec<u32>;
    type StateSync = Replace;

    fn signature(&self) -> UniqueId {
        UniqueId::from("sheet")
    }

    fn apply(&mut self, command: u32, _: &dyn ApplyContext) {
        self.0.push(command);
    }

    fn apply_batch(&mut self, commands: impl IntoIterator<Item = u32>, ctx: &dyn ApplyContext) {
        for command in commands {
            self.apply(command, ctx);
            ctx.set_result(vec![command]);
        }
    }

    fn query(&self, (): ()) -> Vec<u32> {
        self.0.clone()
    }

    fn state_sync(&self) -> Replace {
        Replace
    }
}

impl StateSync for Replace {
    type Machine = Numbers;
    type Message = SyncMessage;
    type Provider = SizeProvider;
    type Session = ReplaceSession;

    fn signature(&self) -> UniqueId {
        UniqueId::from("replace")
    }

    fn create_provider(&self, _: &dyn SyncContext<Self>) -> SizeProvider {
        SizeProvider::default()
    }

    fn create_session(
        &self,
        _: &mut dyn SyncSessionContext<Self>,
        target: Cursor,
        _: Index,
        _: Vec<(u32, Term)>,
    ) -> ReplaceSession {
        ReplaceSession {
            target,
            begun: false,
            got: None,
        }
    }
}

impl StateSyncProvider for SizeProvider {
    type Owner = Replace;

    fn receive(
        &mut self,
        message: SyncMessage,
        _: PeerId,
        cx: &mut dyn SyncProviderContext<Replace>,
    ) -> Result<(), SyncMessage> {
        let SyncMessage::Request = message else {
            return Err(message);
        };
        // Do not send the state. Propose its length as a command instead, so that the test can
        // observe which state the provider saw.
        self.0 = cx.state_machine().0.len();
        let payload = u32::try_from(self.0).expect("few");
        cx.feed_command(payload).map_err(|_| SyncMessage::Request)
    }
}

impl StateSyncSession for ReplaceSession {
    type Owner = Replace;

    fn poll(
        &mut self,
        _: &mut Context<'_>,
        driver: &mut dyn SyncSessionContext<Replace>,
    ) -> Poll<Cursor> {
        if !self.begun {
            return Poll::Pending;
        }
        driver.state_machine_mut().0.clear();
        let Some(got) = self.got.take() else {
            return Poll::Pending;
        };
        driver.state_machine_mut().0 = got;
        driver.set_committed(self.target);
        Poll::Ready(self.target)
    }

    fn receive(
        &mut self,
        payload: SyncMessage,
        _: PeerId,
        _: &mut dyn SyncSessionContext<Replace>,
    ) {
        if let SyncMessage::State(got) = payload {
            self.begun = true;
            self.got = (!got.is_empty()).then_some(got);
        }
    }

    fn buffer(&mut self, _: Cursor, _: Vec<(u32, Term)>, _: &mut dyn SyncSessionContext<Replace>) {}
}

struct NoControl;

impl BondControl for NoControl {
    fn close(&self, _: ApplicationClose) {}

    fn rtt(&self) -> Option<Duration> {
        None
    }
}

struct Node {
    applier: Arc<Applier<Numbers>>,
    running: tokio::task::JoinHandle<()>,
    inbox: Arc<Inbox>,
    peer: PeerId,
}

fn node() -> Node {
    let (machine, network) = (Numbers::default(), NetworkId::from("net"));
    let consensus = ConsensusConfig::default();
    let config = GroupConfig::new(GroupKey::from("k"), consensus, &machine, Vec::new());
    let inbox = Arc::<Inbox>::default();
    let shared = Arc::new(Shared::new(Metrics::new(&[
        label("network", &network),
        label("group", config.group_id()),
    ])));
    let secret = SecretKey::from_bytes(&[2; 32]);
    let peer = secret.public();
    let entry = PeerEntry::starting_now(network, EndpointAddr::new(peer));
    let entry = PeerCell::new(Arc::new(entry.sign(&secret).expect("the key matches")));
    let bond = BondState::new(UniqueId::zero(), entry, newest(), NoControl);
    shared.bonds.insert(peer, bond);
    let outlet = Outlet {
        slot: 7,
        local: SecretKey::from_bytes(&[1; 32]).public(),
        inbox: Arc::clone(&inbox),
        shared: Arc::clone(&shared),
    };
    let log = InMemoryLogStore::default();
    let replica = Replica::new(machine, log, network, &config, outlet);
    let tasks = Tasks::default();
    let applier = Arc::new(Applier::new(7, Arc::clone(&inbox), shared, tasks));
    let running = tokio::spawn(Arc::clone(&applier).run(replica));
    Node {
        applier,
        running,
        inbox,
        peer,
    }
}

fn entries(indices: core::ops::RangeInclusive<u32>) -> Vec<CommittedEntry> {
    indices
        .map(|index| {
            let before = consensus::Index(u64::from(index) - 1);
            let run = OpRun {
                origin: Origin::Member(Member::new(PeerKey([9; 32]), 1)),
                first: u64::from(index),
                count: 1,
            };
            let command = index.encode().expect("encodes");
            let body = entry::encode_commands(UnixMillis(1), &[run], [command].iter());
            CommittedEntry {
                entry: Entry {
                    index: LogIndex(u64::from(index)),
                    term: consensus::Term(1),
                    body,
                },
                before,
                count: 1,
            }
        })
        .collect()
}

impl Node {
    fn apply(&self, indices: core::ops::RangeInclusive<u32>) {
        Machine::apply(&*self.applier, entries(indices), Awaited::new());
    }

    fn deliver(&self, payload: &SyncMessage) {
        let mut message = vec![0];
        message.extend_from_slice(&try_serialize(payload).expect("encodes"));
        self.applier.receive(self.peer, message.into());
    }

    fn synchronise(&self, upto: u64) {
        let meta = SnapshotMeta {
            last: Position::new(consensus::Term(1), LogIndex(upto)),
            commands: consensus::Index(upto),
            ..SnapshotMeta::default()
        };
        let source = Member::new(PeerKey(*self.peer.as_bytes()), 1);
        Machine::synchronise(&*self.applier, meta, source);
    }

    fn ask(&self) -> oneshot::Receiver<Answer<Numbers>> {
        let (reply, answer) = oneshot::channel();
        self.applier.query(PendingQuery { query: (), reply });
        answer
    }

    async fn weak(&self) -> Answer<Numbers> {
        within("an answer", self.ask()).await.expect("an answer")
    }

    fn strong(&self) -> oneshot::Receiver<Answer<Numbers>> {
        let (reply, answer) = oneshot::channel();
        let asked = PendingQuery::<Numbers> { query: (), reply };
        Machine::answer(&*self.applier, Box::new(asked));
        answer
    }

    fn committed(&self) -> oneshot::Receiver<Settled> {
        let (to, settled) = oneshot::channel();
        let reply = Reply::Applied {
            to,
            accepted: None,
            result: None,
        };
        let first = consensus::Index(1);
        self.applier.resolve(reply, Outcome::Committed { first });
        settled
    }

    fn sent(&self) -> Vec<Command> {
        let mut commands = Vec::new();
        self.inbox.take(&mut commands);
        commands
    }

    /// Starts syncing to a snapshot at command 5, and waits until the state is partially replaced.
    async fn tear(&self) {
        self.synchronise(5);
        self.deliver(&SyncMessage::State(Vec::new()));
        self.is_torn().await;
    }

    /// Waits until a sync session has begun to replace the state, which makes weak queries fail.
    async fn is_torn(&self) {
        within("the session begins", async {
            while !matches!(self.weak().await, Err(QueryError::Offline(()))) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

fn numbers(answer: Answer<Numbers>) -> Vec<u32> {
    answer.expect("an answer").result
}

#[tokio::test]
async fn replies_and_strong_queries_wait_for_a_snapshot_install() {
    let node = node();
    node.apply(1..=2);
    node.tear().await;
    node.apply(3..=7);
    let (mut settled, mut answer) = (node.committed(), node.strong());
    node.is_torn().await;
    assert!(settled.try_recv().is_err() && answer.try_recv().is_err());
    node.deliver(&SyncMessage::State(vec![1, 2, 3, 4, 5]));
    let settled = within("an outcome", settled).await.expect("a reply");
    assert!(matches!(settled.outcome, Outcome::Committed { .. }));
    let all = within("an answer", answer).await.expect("a reply");
    assert_eq!(numbers(all), [1, 2, 3, 4, 5, 6, 7]);
    let sent = node.sent();
    let [
        Command::Synced {
            installed: true, ..
        },
    ] = &sent[..]
    else {
        panic!("{sent:?}");
    };
}

#[tokio::test]
async fn a_command_that_arrives_in_a_snapshot_has_no_result() {
    let node = node();
    node.tear().await;
    let slots = [4, 6].map(|index| (Index::from(index), ResultSlot::default()));
    Machine::apply(&*node.applier, entries(3..=7), slots.clone().into());
    let settled = node.committed();
    node.deliver(&SyncMessage::State(vec![1, 2, 3, 4, 5]));
    within("an outcome", settled).await.expect("a reply");
    let [missed, applied] = slots.map(|(_, slot)| slot.take::<Vec<u32>>());
    assert!(matches!(missed, Filled::Missed));
    assert!(matches!(applied, Filled::Applied(Some(result)) if result == [6]));
}

#[tokio::test]
async fn rejections_are_reported_during_a_snapshot_install() {
    let node = node();
    node.tear().await;
    let mut committed = node.committed();
    let (to, settled) = oneshot::channel();
    let outcome = Outcome::NotDone(consensus::NotDone::Offline);
    let reply = Reply::Applied {
        to,
        accepted: None,
        result: None,
    };
    node.applier.resolve(reply, outcome);
    let settled = within("an outcome", settled).await.expect("a reply");
    assert_eq!(settled.outcome, outcome);
    assert!(committed.try_recv().is_err(), "not applied yet");
}

// Guarantees: N1
#[tokio::test]
async fn decoding_panic_closes_only_the_bond() {
    let node = node();
    node.apply(1..=2);
    node.deliver(&SyncMessage::Unreadable(Unreadable));
    assert_eq!(numbers(node.weak().await), [1, 2]);
    let sent = node.sent();
    let [
        Command::Action {
            action: Action::CloseBond { .. },
            ..
        },
    ] = &sent[..]
    else {
        panic!("{sent:?}");
    };
}

// Guarantees: N1
#[tokio::test]
async fn cancelled_applier_fails_pending_requests() {
    let node = node();
    node.tear().await;
    node.apply(1..=7);
    let (settled, answer) = (node.committed(), node.strong());
    node.is_torn().await;
    node.running.abort();
    assert!(within("the outcome", settled).await.is_err());
    assert!(within("the answer", answer).await.is_err());
    let late = node.weak().await;
    assert!(matches!(late, Err(QueryError::GroupTerminated)), "{late:?}");
}

#[tokio::test]
async fn partly_installed_state_is_not_served() {
    let node = node();
    node.apply(1..=2);
    node.deliver(&SyncMessage::Request);
    assert_eq!(numbers(node.weak().await), [1, 2]);
    let fed = |sent: Vec<Command>| sent.iter().filter(|sent| is_fed(sent)).count();
    assert_eq!(fed(node.sent()), 1);
    node.tear().await;
    node.deliver(&SyncMessage::Request);
    node.is_torn().await;
    assert_eq!(fed(node.sent()), 0);
}

fn is_fed(sent: &Command) -> bool {
    matches!(sent, Command::Propose(Propose { .. }))
}

#[tokio::test]
async fn replacement_session_completes_an_interrupted_install() {
    let node = node();
    node.apply(1..=2);
    node.tear().await;
    // Start a second sync, to command 6, and commit up to command 8 before its snapshot arrives.
    node.synchronise(6);
    node.is_torn().await;
    node.apply(3..=8);
    node.is_torn().await;
    node.deliver(&SyncMessage::State(vec![1, 2, 3, 4, 5, 6]));
    let all = within("an answer", node.strong()).await.expect("a reply");
    assert_eq!(numbers(all), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(node.sent().len(), 1, "only one session reports its end");
}

#[tokio::test]
async fn idle_session_ends_when_the_log_passes_its_target() {
    let node = node();
    node.apply(1..=2);
    node.synchronise(5);
    node.apply(3..=4);
    assert_eq!(numbers(node.weak().await), [1, 2, 3, 4]);
    assert!(node.sent().is_empty(), "the session is still running");
    node.apply(5..=7);
    assert_eq!(numbers(node.weak().await), [1, 2, 3, 4, 5, 6, 7]);
    let sent = node.sent();
    let [
        Command::Synced {
            installed: false, ..
        },
    ] = &sent[..]
    else {
        panic!("{sent:?}");
    };
}

#[tokio::test]
async fn queued_commands_are_not_applied_to_another_lineage() {
    let node = node();
    node.tear().await;
    node.apply(1..=7);
    let (settled, answer) = (node.committed(), node.strong());
    Machine::start_over(&*node.applier);
    let settled = within("an outcome", settled).await.expect("a reply");
    assert_eq!(settled.outcome, Outcome::Unknown);
    let answer = within("an answer", answer).await.expect("a reply");
    assert!(matches!(answer, Err(QueryError::Offline(()))), "{answer:?}");
    // The group halts, because the state is half replaced and this state machine cannot reset it.
    let sent = node.sent();
    assert!(matches!(&sent[..], [Command::Halted { .. }]), "{sent:?}");
}

#[tokio::test]
async fn gap_in_commands_halts_the_group() {
    let node = node();
    node.apply(1..=2);
    node.apply(4..=5);
    let answer = node.weak().await;
    assert!(
        matches!(answer, Err(QueryError::Halted((), Halted::Other(_)))),
        "{answer:?}"
    );
}

//! State machines that are not deterministic, or too large.

use {
    crate::support::{SIGNATURE, Validators},
    futures::future::join_all,
    mosaik::{
        UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    mosaik_bft::{Charter, Client, Group, Halt, JoinError, Machine, Outcome, Problem, join},
    serde::{Deserialize, Serialize},
    std::{collections::HashMap, io},
    testkit::future::{until, within},
};

const STATE_BYTES: usize = 256 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Count,
    /// Has a result that encodes differently on every node.
    Shuffle,
    Grow(usize),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Sloppy {
    count: u32,
    padding: usize,
}

impl StateMachine for Sloppy {
    type Command = Command;
    type Query = ();
    type QueryResult = HashMap<u32, u32>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        SIGNATURE
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(
        &mut self,
        command: Command,
        _: &dyn ApplyContext,
    ) -> Option<HashMap<u32, u32>> {
        match command {
            Command::Count => self.count += 1,
            Command::Shuffle => return Some(self.query(())),
            Command::Grow(bytes) => self.padding = bytes,
        }
        None
    }

    fn query(&self, (): ()) -> HashMap<u32, u32> {
        (0..50).map(|key| (key, self.count)).collect()
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        out.write_all(&self.count.to_be_bytes())?;
        out.write_all(&vec![0; self.padding])?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut count = [0; 4];
        from.read_exact(&mut count)?;
        self.count = u32::from_be_bytes(count);
        self.padding = io::copy(from, &mut io::sink())? as usize;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl Machine for Sloppy {}

/// Founds a group on the validators' nodes, in which the count starts at `count`.
async fn found(on: &Validators, name: &str, count: u32) -> (Vec<Group<Sloppy>>, Client<Sloppy>) {
    let ids = on.nodes.iter().map(|node| node.local().id());
    let charter = Charter::new(name, ids, SIGNATURE).unwrap();
    let (charter, mut groups) = (charter.with_checkpoint_blocks(10), Vec::new());
    for node in &on.nodes {
        let machine = Sloppy { count, padding: 0 };
        groups.push(join(node, &charter, machine).await.unwrap());
    }
    for group in &groups {
        until("a healthy replica", || group.status().problems.is_empty()).await;
    }
    (
        groups,
        Client::connect(&on.nodes[0], &charter).await.unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn differing_answers_stop_nothing_and_differing_results_are_reported_as_divergence() {
    let nodes = Validators::nodes("unused", None).await;
    let (groups, client) = found(&nodes, "sloppy", 0).await;
    let (query, command) = tokio::join!(client.query(()), client.execute(Command::Count));
    let (query, _) = (query.unwrap(), command.unwrap());
    assert_eq!(
        (query.outcomes(), query.is_query()),
        (&[Outcome::ResultDropped][..], Some(true))
    );
    let receipt = client.execute(Command::Count).await.unwrap();
    for group in &groups {
        within("applying", group.reached(receipt.height()))
            .await
            .unwrap();
        assert_eq!(group.read(|it| it.count), Ok(2));
        assert!(
            group
                .status()
                .problems
                .contains(&Problem::QueryDiverged(query.height()))
        );
    }
    let severity = || {
        let mut problems = nodes.nodes[0].inspect().problems.into_iter();
        problems
            .find(|it| it.kind == "differing results")
            .map(|it| it.is_error)
    };
    assert_eq!(severity(), Some(false));

    let has_diverged =
        |group: &Group<Sloppy>| matches!(group.query(()), Err(Problem::Diverged(..)));
    tokio::select! {
        () = until("the divergence", || groups.iter().all(has_diverged)) => {}
        answer = client.execute(Command::Shuffle) => panic!("{answer:?}"),
    }
    assert_eq!(severity(), Some(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_replicas_halt_above_256_mib_and_a_new_group_can_take_over_the_state() {
    let nodes = Validators::nodes("unused", None).await;
    let guest = nodes.guest().await;
    for (padding, fits) in [(STATE_BYTES - 4, true), (STATE_BYTES - 3, false)] {
        let joined = join(&guest, &nodes.charter, Sloppy { count: 0, padding }).await;
        let is_refused = matches!(joined, Err(JoinError::Halted(Halt::Machine(_))));
        assert_eq!((joined.is_ok(), is_refused), (fits, !fits));
    }

    let (groups, client) = found(&nodes, "large", 0).await;
    client.execute(Command::Count).await.unwrap();
    let growing = async {
        // The block with this command may be the checkpoint, and get no certificate.
        drop(client.execute(Command::Grow(STATE_BYTES + 1)).await);
        core::future::pending().await
    };
    // A validator may miss the last block, since the others stop at once.
    let first = futures::future::select_all(groups.iter().map(|it| Box::pin(it.halted())));
    let (halt, at, _) = tokio::select! {
        first = within("a halt", first) => first,
        never = growing => never,
    };
    assert!(
        halt.to_string().contains("the limit is 268435456"),
        "{halt}"
    );
    until("no replica answers", || {
        groups.iter().all(|it| it.query(()).is_err())
    })
    .await;

    let count = groups[at].read_stale(|it| it.count);
    join_all(groups.into_iter().map(Group::close)).await;
    let (groups, client) = found(&nodes, "successor", count).await;
    let receipt = client.execute(Command::Count).await.unwrap();
    within("applying", groups[0].reached(receipt.height()))
        .await
        .unwrap();
    assert_eq!(groups[0].read(|it| it.count), Ok(2));
}

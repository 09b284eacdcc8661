//! Programs whose types have changed, on a group that is already running.

use {
    crate::support::{Command, Note, Notes, SIGNATURE, Validators, note, reports},
    mosaik::{
        Bytes, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    mosaik_bft::{Client, ExecuteError, Halt, JoinError, Machine, Problem, Seal, join},
    serde::{Deserialize, Serialize},
    std::io,
    testkit::future::{until, within},
};

/// [`Notes`] after a deploy that has changed the type of its commands, but not its signature.
#[derive(Debug, Default)]
struct Retyped(Notes);

impl StateMachine for Retyped {
    type Command = i64;
    type Query = usize;
    type QueryResult = Option<Note>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        SIGNATURE
    }

    fn apply(&mut self, _: i64, _: &dyn ApplyContext) {}

    fn query(&self, index: usize) -> Option<Note> {
        self.0.query(index)
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        self.0.save(out)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        self.0.restore(from)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl Machine for Retyped {}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_other_types_halts_and_the_previous_program_still_works() {
    let mut validators = Validators::start("notes", None).await;
    let client = validators.client(&validators.nodes[0]).await;
    let receipt = client.execute(note("before")).await.unwrap();
    validators.groups.pop().unwrap().close().await;
    let (own, charter) = (&validators.nodes[3], &validators.charter);

    let refusal = join(own, charter, Retyped::default()).await.unwrap_err();
    assert!(
        matches!(refusal, JoinError::Halted(Halt::OtherTypes(_))),
        "{refusal}"
    );
    // A new replica learns the types from the others.
    let guest = validators.guest().await;
    let observer = join(&guest, charter, Retyped::default()).await.unwrap();
    let halt = within("the halt", observer.halted()).await;
    assert!(halt.to_string().contains("`Command`"), "{halt}");

    let group = validators.join(own).await;
    within("catching up", group.reached(receipt.height()))
        .await
        .unwrap();
    assert_eq!(group.query(0).unwrap().unwrap().text, "before");
}

/// [`Command`] with one more variant at its end.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Longer {
    Note(Bytes),
    Panic,
    FailCheck,
    Echo(usize),
    Twice(Bytes),
}

#[derive(Debug, Default)]
struct Extended(Notes);

impl StateMachine for Extended {
    type Command = Longer;
    type Query = usize;
    type QueryResult = Option<Note>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        SIGNATURE
    }

    fn apply(&mut self, command: Longer, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(
        &mut self,
        command: Longer,
        ctx: &dyn ApplyContext,
    ) -> Option<Option<Note>> {
        let command = match command {
            Longer::Note(text) => Command::Note(text),
            Longer::Panic => Command::Panic,
            Longer::FailCheck => Command::FailCheck,
            Longer::Echo(len) => Command::Echo(len),
            Longer::Twice(text) => {
                self.0.apply(Command::Note(text.clone()), ctx);
                Command::Note(text)
            }
        };
        self.0.apply_with_result(command, ctx)
    }

    fn query(&self, index: usize) -> Option<Note> {
        self.0.query(index)
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        self.0.save(out)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        self.0.restore(from)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl Machine for Extended {
    fn check(command: &Longer) -> bool {
        !matches!(command, Longer::FailCheck)
    }

    fn tick(&mut self, ctx: &dyn ApplyContext) {
        self.0.tick(ctx);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_variant_is_deployed_one_validator_at_a_time_and_keeps_the_state() {
    let mut validators = Validators::start("notes", None).await;
    let guest = validators.guest().await;
    let old_client = validators.client(&guest).await;
    let old_observer = validators.join(&guest).await;
    let (charter, mut upgraded) = (&validators.charter, Vec::new());
    let early = Client::<Extended>::connect(&guest, charter).await.unwrap();
    for (old, node) in validators.groups.drain(..).zip(&validators.nodes) {
        // The builds that know the variant must refuse it too, now and when they replay it.
        within("a current replica", old.reached(0)).await.unwrap();
        let refused = early.execute_sealed(Longer::Twice("early".into()), Seal::UntilOrdered);
        assert_eq!(refused.await.unwrap_err(), ExecuteError::Invalid);
        if let Some(first) = upgraded.first() {
            let id = node.local().id();
            reports(
                first,
                "the pending upgrade",
                |it| matches!(it, Problem::Upgrading(ids) if ids.contains(&id)),
            )
            .await;
        }
        old.close().await;
        let group = within("joining", join(node, charter, Extended::default())).await;
        let group = group.unwrap();
        let receipt = old_client.execute(note("old")).await.unwrap();
        within("catching up", group.reached(receipt.height()))
            .await
            .unwrap();
        upgraded.push(group);
    }

    for group in &upgraded {
        until("the upgrade", || group.status().problems.is_empty()).await;
    }
    // A replica that lacks the variant follows the group until that is used.
    let height = upgraded[0].status().height;
    within("observing", old_observer.reached(height + 20))
        .await
        .unwrap();

    let client = Client::<Extended>::connect(&validators.nodes[0], charter).await;
    let twice = Longer::Twice("new".into());
    let receipt = client.unwrap().execute(twice).await.unwrap();
    let halt = within("the halt", old_observer.halted()).await;
    assert_eq!(halt, Halt::Outdated(receipt.height()));
    let observer = join(&guest, charter, Extended::default()).await.unwrap();
    for group in upgraded.iter().chain([&observer]) {
        within("catching up", group.reached(receipt.height()))
            .await
            .unwrap();
        until("a healthy replica", || group.status().problems.is_empty()).await;
        let notes = (0..).map_while(|index| group.query(index).unwrap());
        let texts: Vec<_> = notes.map(|note| note.text).collect();
        assert_eq!(texts, ["old", "old", "old", "old", "new", "new"]);
    }
}

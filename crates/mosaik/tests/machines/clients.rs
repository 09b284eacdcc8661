//! Commands and queries through clients, and what members refuse.

use {
    super::{
        NAME,
        bank::{Bank, Command, NewBank},
        close_leader, quick, three,
    },
    crate::support::{
        knowing, network_id, node, node_knowing, start_node, succeeds, tickets::Clerks, two_nodes,
        until, within,
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik::{
        dynamic::Value,
        keepers::Role,
        machines::{
            Client, ClientOf, Config, Context, Error, MAX_COMMAND_BYTES, MAX_OUTPUT_BYTES, Machine,
            Member,
        },
    },
    serde::{Deserialize, Serialize},
    testkit::seconds,
};

fn deposit(amount: u64) -> Command {
    Command::Deposit("ada".into(), amount)
}

// Guarantees: M3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_run_once_and_in_order_while_the_leader_leaves() {
    let mut members = three::<Bank>().await;
    let node = node_knowing(*members[0].0.network_id(), &members[0].0).await;
    let bank = ClientOf::<Bank>::new(&node, NAME).with_timeout(seconds(60));
    assert_eq!(bank.execute(deposit(1)).id("first").await, Ok(Some(1)));

    let sent: Vec<_> = (0..3_000)
        .map(|_| bank.execute(deposit(1)).send())
        .collect();
    let (outcomes, ()) = tokio::join!(join_all(sent), close_leader(&mut members));
    assert!(
        outcomes
            .into_iter()
            .eq((2..=3_001).map(|sum| Ok(Some(sum))))
    );

    let (_, member) = &members[0];
    assert_eq!(member.execute(deposit(1)).id("first").await, Ok(Some(1)));
    assert_eq!(
        bank.execute(deposit(2)).id("first").await,
        Err(Error::IdInUse)
    );
    assert_eq!(bank.query("ada".into()).await, Ok(3_001));
    assert_eq!(member.query_local("ada".into()).await, Ok(3_001));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_keeps_the_commands_of_a_client_that_continues_on_the_winning_side() {
    let id = network_id();
    let nodes = [node(id).await, node(id).await];
    let members = nodes
        .each_ref()
        .map(|node| Member::<Bank>::with_config(node, NAME, &quick()).unwrap());
    let is_merged = || members[0].status().lineage == members[1].status().lineage;
    let deposit_on = async |member: &Member<Bank>| {
        let (mut confirmed, mut unknown) = (0, 0);
        loop {
            let was_merged = confirmed > 200 && is_merged();
            match member.execute(deposit(1)).await {
                Ok(_) if was_merged => return (confirmed + 1, unknown),
                Ok(_) => confirmed += 1,
                Err(why) => unknown += u64::from(why.has_run().is_none()),
            }
            if confirmed == 200 {
                nodes[1].discovery().dial(nodes[0].local().addr()).await;
            }
        }
    };
    for member in &members {
        succeeds("online", member.online()).await;
    }
    let sides = within("the merge", join_all(members.iter().map(deposit_on))).await;
    let (confirmed, unknown) = (sides[0].0 + sides[1].0, sides[0].1 + sides[1].1);
    let balance = async || members[0].query("ada".into()).await.unwrap();
    within("every confirmed deposit", async {
        while balance().await < confirmed {}
    })
    .await;
    assert!(balance().await <= confirmed + unknown);
}

#[tokio::test]
async fn each_waiting_command_fails_at_its_own_deadline() {
    let node = node(network_id()).await;
    let bank = ClientOf::<Bank>::new(&node, NAME);
    tokio::time::pause();
    let wait = async |sent_at_ms| {
        tokio::time::sleep(Duration::from_millis(sent_at_ms)).await;
        let sent = tokio::time::Instant::now();
        let outcome = bank.execute(deposit(1)).await;
        assert!(matches!(outcome, Err(Error::Unavailable(_))), "{outcome:?}");
        sent.elapsed().as_millis()
    };
    let waits = join_all([0, 1_000, 1_200, 5_000, 9_900].map(wait)).await;
    assert!(
        waits.iter().all(|ms| (9_800..10_400).contains(ms)),
        "{waits:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_name_their_cause_and_change_nothing() {
    #[derive(Serialize, Deserialize)]
    enum Other {
        Deposit(u64),
    }

    let (node, other) = two_nodes().await;
    let member = Member::<Bank>::new(&node, NAME).unwrap();
    let bank = ClientOf::<Bank>::new(&other, NAME).with_timeout(seconds(60));
    assert_eq!(bank.execute(deposit(5)).await, Ok(Some(5)));

    let dynamic = <Client>::new(&other, NAME);
    let json = |text| Value::from_json(text).unwrap();
    let long = || "a".repeat(MAX_COMMAND_BYTES);
    let absent = ClientOf::<Bank>::new(&other, "bnak").with_timeout(Duration::from_millis(300));
    let commands = Client::<Other, Option<u64>>::new(&other, NAME);
    let outcomes = Client::<Command, String, String, bool>::new(&other, NAME);
    for (error, cause) in [
        (
            commands.execute(Other::Deposit(1)).await.err(),
            "wrong type",
        ),
        (
            outcomes.execute(deposit(1)).await.err(),
            "cannot read the machine's outcomes",
        ),
        (
            outcomes.query("ada".into()).await.err(),
            "cannot read the machine's answers",
        ),
        (
            dynamic.execute(json(r#"{"Burn": "ada"}"#)).await.err(),
            "Burn",
        ),
        (dynamic.query(json("7")).await.err(), "expected text"),
        (
            bank.execute(Command::Deposit(long(), 1)).await.err(),
            "the limit is 1048576",
        ),
        (bank.query(long()).await.err(), "the limit is 1048576"),
        (bank.query("panic".into()).await.err(), "panicked"),
        (bank.execute(deposit(1)).id("").await.err(), "is empty"),
        (bank.activate(0).await.err(), "cannot go back"),
        (
            absent.execute(deposit(1)).await.err(),
            "no node has a member of \"bnak\"",
        ),
        (
            <Client>::new(&other, " bank").types().await.err(),
            "the name of a machine",
        ),
        (
            Member::<Bank>::new(&node, NAME).err(),
            "already has a member",
        ),
        (
            Member::<NewBank<3>>::new(&node, "new").err(),
            "`OLDEST` must be",
        ),
    ] {
        let error = error.expect(cause);
        assert!(error.to_string().contains(cause), "{cause}: {error}");
        assert_eq!(error.has_run(), Some(false), "{error}");
    }
    assert_eq!(
        bank.execute(Command::Shout(MAX_OUTPUT_BYTES)).await,
        Ok(None)
    );

    let outcome = dynamic.execute(json(r#"{"Deposit": ["ada", 1]}"#)).await;
    assert_eq!(outcome.unwrap().to_json(), "6");
    let report = node.inspect().groups.remove(0).machine.unwrap();
    assert_eq!((report.active, report.newest, report.outputs), (1, 1, 2));
    // The id must never change, because a data directory finds the machine by it.
    assert_eq!(
        node.inspect().groups[0].group.id.to_string(),
        "7d22e5ab6e8e87e4d9ffa9e7feb587e742f7503f296b4a3397c2a1305b44c61b"
    );
    assert_eq!(member.status().halted, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tickets_admit_clients_and_members_and_a_servers_client_is_no_member() {
    let beacon = node(network_id()).await;
    let builder = || knowing(*beacon.network_id(), beacon.local().addr());
    let clerk = async || {
        let node = start_node(builder()).await;
        node.discovery().add_ticket(Clerks::ticket(b"clerk"));
        node
    };
    let (host, client, rule) = (
        clerk().await,
        clerk().await,
        quick().require_ticket(Clerks::only()),
    );
    // A node without the ticket founds a machine of its own, which the client must not use.
    let impostor = Member::<Bank>::new(&beacon, NAME).unwrap();
    succeeds("online", impostor.online()).await;
    let member = Member::<Bank>::with_config(&host, NAME, &rule).unwrap();
    succeeds("online", member.online()).await;
    let refused = ClientOf::<Bank>::with_config(&beacon, NAME, &rule);
    let refused = refused.execute(deposit(1)).await;
    assert!(matches!(refused, Err(Error::NotAllowed(_))), "{refused:?}");

    let sees_both = || client.discovery().catalog().peers().count() == 2;
    until("the client knows both", sees_both).await;
    for sum in 1..=5 {
        let bank = ClientOf::<Bank>::with_config(&client, NAME, &rule);
        assert_eq!(
            within("a deposit", bank.execute(deposit(1)).send()).await,
            Ok(Some(sum))
        );
    }
    assert_eq!(member.query_local("ada".into()).await, Ok(5));

    let client = start_node(builder().with_role(Role::Client)).await;
    assert!(matches!(
        Member::<Bank>::new(&client, NAME),
        Err(Error::Invalid(_))
    ));
    let hasty = Config::default().with_election_timeout(Duration::ZERO);
    assert!(matches!(
        Member::<Bank>::with_config(&host, "b", &hasty),
        Err(Error::Invalid(_))
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_servers_never_uses_a_private_copy() {
    let host = node(network_id()).await;
    let member = Member::<Bank>::new(&host, NAME).unwrap();
    let builder = knowing(*host.network_id(), host.local().addr());
    let client = start_node(builder.with_role(Role::Client)).await;
    succeeds("online", member.online()).await;
    until("they meet", || {
        client.discovery().catalog().peers().count() == 1
    })
    .await;
    let bank = ClientOf::<Bank>::new(&client, NAME).with_timeout(Duration::from_millis(500));
    let refused = bank.execute(deposit(1)).await.unwrap_err().to_string();
    assert!(refused.contains("no server was found"), "{refused}");
}

/// Stores and emits what it gets.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Notes(Vec<serde_json::Value>);

impl Machine for Notes {
    type Command = serde_json::Value;
    type Outcome = ();
    type Query = ();
    type Answer = ();
    type Output = serde_json::Value;

    fn apply(&mut self, note: serde_json::Value, cx: &mut Context<'_, Self>) {
        cx.emit(&note).unwrap();
        self.0.push(note);
    }

    fn query(&self, (): ()) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_cannot_make_the_state_too_deep_to_save() {
    let node = node(network_id()).await;
    let notes = Member::<Notes>::new(&node, NAME).unwrap();
    let nested =
        |depth| (0..depth).fold(serde_json::json!(1), |inner, _| serde_json::json!([inner]));
    succeeds("online", notes.online()).await;
    assert_eq!(notes.execute(nested(64)).await, Ok(()));
    for depth in [65, 254] {
        assert!(matches!(
            notes.execute(nested(depth)).await,
            Err(Error::Invalid(_))
        ));
    }
}

//! What clients and observers see.

use {
    crate::support::{Command, Note, Validators, note, reports},
    core::time::Duration,
    metrics_exporter_prometheus::PrometheusBuilder,
    mosaik::{
        UniqueId,
        discovery::PeerEntry,
        tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    },
    mosaik_bft::{ExecuteError, Outcome, Problem, Receipt, Seal},
    std::time::SystemTime,
    testkit::future::{until, within},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_see_their_sender_and_the_clock_and_a_late_observer_gets_them_all() {
    let validators = Validators::start("notes", None).await;
    let (guest, own) = (validators.guest().await, &validators.nodes[0]);
    let mut notes = Vec::new();
    for node in [&guest, own] {
        let client = validators.client(node).await;
        for seal in [Seal::None, Seal::UntilOrdered] {
            let receipt = client.execute_sealed(note("a note"), seal).await.unwrap();
            let copy = Receipt::<Option<Note>>::verify(&receipt.to_bytes(), client.group_key());
            let applied = copy.unwrap().result().cloned().flatten().unwrap();
            assert_eq!(
                (applied.sender, applied.validators),
                (Some(node.local().id()), 4)
            );
            assert_eq!(applied.ticked, Some(applied.time));
            assert!(applied.time <= receipt.time() && receipt.time() <= SystemTime::now());
            notes.push(applied);
        }
    }
    // The state needs several chunks, and the first blocks are pruned.
    let client = validators.client(&guest).await;
    for _ in 0..12 {
        client
            .execute(Command::Note(vec![1; 60_000].into()))
            .await
            .unwrap();
    }
    let opens = SystemTime::now() + testkit::seconds(8).min(Duration::from_secs(50));
    let receipt = client
        .execute_sealed(note("a bid"), Seal::Until(opens))
        .await
        .unwrap();
    let bid = receipt.result().cloned().flatten().unwrap();
    assert!(bid.time < opens + Duration::from_millis(101) && opens <= receipt.time());
    assert_eq!(
        client.query(16).await.unwrap().result(),
        Some(&Some(bid.clone()))
    );
    until("three more checkpoints", || {
        validators.groups[0].status().height > receipt.height() + 30
    })
    .await;

    let observer = validators.join(&guest).await;
    within("observing", observer.reached(receipt.height()))
        .await
        .unwrap();
    for (index, note) in notes.into_iter().enumerate().chain([(16, bid)]) {
        assert_eq!(observer.query(index), Ok(Some(note)));
    }
    assert_eq!(observer.status().key.as_ref(), Some(client.group_key()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_commands_are_refused_or_skipped_and_the_group_goes_on() {
    let validators = Validators::start("notes", None).await;
    let guest = validators.guest().await;
    let client = validators.client(&guest).await;
    let (now, minute) = (SystemTime::now(), Duration::from_mins(1));
    let refusals = [
        (
            vec![note("lost"), Command::FailCheck],
            Seal::None,
            ExecuteError::Invalid,
        ),
        (
            vec![note("lost"), Command::FailCheck],
            Seal::UntilOrdered,
            ExecuteError::Invalid,
        ),
        (vec![], Seal::None, ExecuteError::Count(0)),
        (
            vec![note("lost"); 257],
            Seal::None,
            ExecuteError::Count(257),
        ),
        (
            vec![Command::Note(vec![0; 65_400].into())],
            Seal::None,
            ExecuteError::TooLarge(65_563),
        ),
        (
            vec![note("lost")],
            Seal::Until(now - minute),
            ExecuteError::Expired,
        ),
        (
            vec![note("lost")],
            Seal::Until(now + 9 * minute),
            ExecuteError::SealedTooLong,
        ),
    ];
    for (commands, seal, expected) in refusals {
        assert_eq!(expected.has_run(), Some(false));
        assert_eq!(
            client.execute_all(commands, seal).await.unwrap_err(),
            expected
        );
    }
    let panicked = client.execute(Command::Panic).await.unwrap_err();
    assert!(matches!(panicked, ExecuteError::Panicked(_)), "{panicked}");

    let commands = [
        Command::Panic,
        Command::Echo(40_000),
        Command::Echo(40_000),
        note("kept"),
    ];
    let receipt = client.execute_all(commands, Seal::None).await.unwrap();
    let [
        Outcome::Panicked,
        Outcome::Applied(_),
        Outcome::ResultDropped,
        Outcome::Applied(Some(kept)),
    ] = receipt.outcomes()
    else {
        panic!("{:?}", receipt.outcomes());
    };
    for group in &validators.groups {
        within("applying", group.reached(receipt.height()))
            .await
            .unwrap();
        assert_eq!(group.query(0).as_ref(), Ok(kept));
        assert!(group.status().rejected.contains_key("panic"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_no_replica_looks_healthy_and_a_waiting_command_is_applied_afterwards() {
    let metrics = PrometheusBuilder::new().install_recorder().unwrap();
    let mut validators = Validators::start("outage", None).await;
    let guest = validators.guest().await;
    let (client, observer) = (
        validators.client(&guest).await,
        validators.join(&guest).await,
    );
    within("observing", observer.reached(0)).await.unwrap();
    let healthy = validators.nodes[0].inspect().groups.remove(0);
    assert_eq!(
        (&*healthy.role, healthy.can_lose, healthy.members.len()),
        ("validator", Some(1), 4)
    );
    for group in validators.groups.split_off(2) {
        group.close().await;
    }
    for group in [&validators.groups[0], &observer] {
        let gone = validators.nodes[3].local().id();
        reports(
            group,
            "the missing validator",
            |it| matches!(it, Problem::Unreachable(id, _) if *id == gone),
        )
        .await;
        reports(group, "the stall", |it| matches!(it, Problem::Stale(_))).await;
        reports(group, "the lost quorum", |it| {
            matches!(it, Problem::NoQuorum { .. })
        })
        .await;
        assert!(matches!(group.query(0), Err(Problem::Stale(_))));
    }
    let report = validators.nodes[0].inspect();
    let kinds: Vec<_> = report
        .problems
        .iter()
        .map(|it| (&*it.kind, it.is_error))
        .collect();
    assert!(
        kinds.contains(&("stale replica", true)) && kinds.contains(&("missing validator", false))
    );
    assert!(kinds.contains(&("lost quorum", true)));
    let [group] = &report.groups[..] else {
        panic!("{report:?}");
    };
    let missing = group.members.iter().filter(|it| it.is_missing).count();
    assert_eq!(
        (&*group.kind, group.leader, missing),
        ("byzantine group", None, 2)
    );
    let missing = report
        .problems
        .iter()
        .find(|it| it.kind == "missing validator");
    assert_eq!(missing.unwrap().peers.len(), 2);
    let has_error = || {
        metrics
            .render()
            .contains("mosaik_bft_errors{charter=\"outage\"} 2")
    };
    until("the metrics show the stall", has_error).await;

    let (receipt, _third) = tokio::join!(
        client.execute(note("late")),
        validators.join(&validators.nodes[2])
    );
    within("observing", observer.reached(receipt.unwrap().height()))
        .await
        .unwrap();
    assert_eq!(observer.query(0).unwrap().unwrap().text, "late");
    assert_eq!(observer.query(1), Ok(None));
}

struct AnyPass;

impl TicketValidator for AnyPass {
    fn class(&self) -> UniqueId {
        "pass".into()
    }

    fn signature(&self) -> UniqueId {
        self.class()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_holder_is_served_while_anonymous_clients_are_refused() {
    let validators = Validators::start("notes", None).await;
    let (anonymous, holder) = (validators.guest().await, validators.guest().await);
    holder
        .discovery()
        .add_ticket(Ticket::new(AnyPass.class(), "pass".into()));
    for (node, group) in validators.nodes.iter().zip(&validators.groups) {
        group.reserve_for(AnyPass);
        let entry = || {
            node.discovery()
                .catalog()
                .get(&holder.local().id())
                .cloned()
        };
        until("the ticket is known", || {
            entry().is_some_and(|it| it.validate_ticket(&AnyPass).is_ok())
        })
        .await;
    }
    let (flooder, client) = (
        validators.client(&anonymous).await,
        validators.client(&holder).await,
    );
    // These wait in the validators' budgets for timed envelopes, and there are more than fit.
    let far = Seal::Until(SystemTime::now() + Duration::from_secs(55));
    let flood = (0..600).map(|_| flooder.execute_sealed(note("flood"), far));
    let served = async {
        for group in &validators.groups {
            until("the flood is refused", || {
                group.status().rejected.contains_key("anonymous_busy")
            })
            .await;
        }
        let soon = Seal::Until(SystemTime::now() + Duration::from_secs(10));
        client.execute_sealed(note("a bid"), soon).await.unwrap()
    };
    let receipt = tokio::select! {
        receipt = served => receipt,
        _ = futures::future::join_all(flood) => panic!("the flood was served first"),
    };
    assert_eq!(receipt.sender(), holder.local().id());
    for group in &validators.groups {
        assert!(!group.status().rejected.contains_key("busy"));
    }
}

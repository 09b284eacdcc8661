//! Members that keep their logs on disk.

use {
    super::{
        ledger::{
            Bookkeeper, Ledger, MANY, Member, formed, join, join_group_of, join_late, join_saving,
            join_with,
        },
        support::{data_dirs, groups, network_id, nodes, on_disk, succeeds, until, within},
    },
    mosaik::{
        Network,
        groups::{Consistency, Event, Halted},
    },
    std::{
        io,
        sync::{
            Condvar, Mutex,
            atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
        },
    },
    testkit::TempDir,
};

/// Blocks a snapshot in the middle of saving, until the test opens the gate.
struct Gate {
    reached: AtomicBool,
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    const fn new() -> Self {
        Self {
            reached: AtomicBool::new(false),
            is_open: Mutex::new(false),
            opened: Condvar::new(),
        }
    }

    fn pass(&self) {
        self.reached.store(true, SeqCst);
        let is_open = self.is_open.lock().unwrap();
        drop(self.opened.wait_while(is_open, |open| !*open).unwrap());
    }

    fn is_reached(&self) -> bool {
        self.reached.load(SeqCst)
    }

    fn open(&self) {
        *self.is_open.lock().unwrap() = true;
        self.opened.notify_all();
    }
}

async fn online(node: &Network, saves: bool) -> Member {
    let member = join(node, saves);
    within("online", member.group.when().online()).await;
    member
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restarts_from_its_snapshot_and_log_tail() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    for start in 0..3 {
        let node = on_disk(network, directory.path(), None).await;
        let member = online(&node, true).await;
        assert_eq!(member.ledger().await, Ledger::of(0..start * MANY));
        if start > 0 {
            let trace = member.trace();
            assert!(trace.restored == 1 && trace.applied < MANY, "{trace:?}");
        }
        member.enter(start * MANY..(start + 1) * MANY).await;
        member.is_cut().await;
        drop(member);
        node.close().await;
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_catches_up_after_the_others_compacted() {
    let network = network_id();
    let directories = data_dirs::<3>();
    let mut nodes: Vec<Network> = Vec::new();
    for directory in &directories {
        nodes.push(on_disk(network, directory.path(), nodes.first()).await);
    }
    let mut members = formed(&nodes, true).await;
    members[0].enter(0..5).await;
    for member in &members {
        within("applied", member.group.when().committed().reaches(5u64)).await;
    }
    drop(members.remove(2));
    nodes.remove(2).close().await;
    members[0].enter(5..5 + MANY).await;
    for member in &members {
        member.is_cut().await;
    }
    // Start twice, to check that the member persists the state that it receives on the first start.
    for start in 0..2 {
        let back = on_disk(network, directories[2].path(), nodes.first()).await;
        let member = join_group_of(3, &back, true);
        within("online", member.group.when().online()).await;
        assert_eq!(member.ledger().await, Ledger::of(0..5 + MANY + start));
        let trace = member.trace();
        assert_eq!((trace.sessions, trace.restored), (1 - start, start));
        member.enter([5 + MANY + start]).await;
        drop(member);
        back.close().await;
    }
    assert_eq!(members[1].ledger().await, Ledger::of(0..7 + MANY));
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_joiner_persists_the_state_it_receives() {
    let network = network_id();
    let directories = data_dirs::<2>();
    let first = on_disk(network, directories[0].path(), None).await;
    let one = online(&first, true).await;
    one.enter(0..MANY).await;
    one.is_cut().await;
    let second = on_disk(network, directories[1].path(), Some(&first)).await;
    let two = join_late(&second).await;
    assert_eq!(two.ledger().await, Ledger::of(0..MANY));
    assert!(two.trace().sessions >= 1 && two.trace().saved >= 2);
    until("both vote", || one.group.status().voters().count() == 2).await;
    drop((one, two));
    first.close().await;
    second.close().await;
    let first = on_disk(network, directories[0].path(), None).await;
    let second = on_disk(network, directories[1].path(), Some(&first)).await;
    // Rejoin with the original configuration, in which one voter bootstraps the group.
    let members = [&first, &second].map(|node| join(node, true));
    for member in &members {
        within("online", member.group.when().online()).await;
    }
    members[1].enter([MANY]).await;
    for member in &members {
        assert_eq!(member.ledger().await, Ledger::of(0..=MANY));
        assert_eq!(member.trace().restored, 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_cannot_be_saved_keeps_its_log() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = online(&node, false).await;
    member.enter(0..2 * MANY).await;
    let status = member.group.status();
    assert!(status.log_entries > 2 * MANY && status.snapshot.is_zero());
    drop(member);
    node.close().await;
    let node = on_disk(network, directory.path(), None).await;
    let member = online(&node, false).await;
    assert_eq!(member.ledger().await, Ledger::of(0..2 * MANY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_joiner_halts_if_its_machine_cannot_be_saved() {
    let network = network_id();
    let nodes = nodes(network, 1).await;
    let members = formed(&nodes, false).await;
    members[0].enter(0..MANY).await;
    members[0].is_cut().await;
    let directory = TempDir::new("data");
    let second = on_disk(network, directory.path(), nodes.first()).await;
    let late = join(&second, false);
    until("it has stopped", || {
        late.group.status().halted == Some(Halted::CannotSave)
    })
    .await;
    members[0].enter([1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_snapshot_blocks_only_its_own_group() {
    static GATE: Gate = Gate::new();
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = join_saving(&node, 0, || {
        GATE.pass();
        Ok(())
    });
    let other = groups::join(&node);
    for group in [member.group.when().online(), other.when().online()] {
        within("online", group).await;
    }
    let command = |value| {
        member
            .group
            .execute((value, vec![7; super::ledger::PADDING]))
    };
    let commands: Vec<_> = (0..MANY).map(command).collect();
    until("it is being saved", || GATE.is_reached()).await;
    for value in 1..=20 {
        succeeds("a command", other.execute(value)).await;
    }
    assert_eq!(groups::sum(&other).await, (210, 20));
    GATE.open();
    for command in commands {
        // Ignore the result: a command may have timed out while `GATE` blocked saving the state.
        drop(within("a command", command).await);
    }
    let answer = within("an answer", member.group.query((), Consistency::Weak)).await;
    assert!(answer.expect("an answer").entries > 0);
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejoining_waits_for_a_snapshot_in_progress() {
    static GATE: Gate = Gate::new();
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = join_saving(&node, 0, || {
        GATE.pass();
        Ok(())
    });
    within("online", member.group.when().online()).await;
    let padding = || vec![7; super::ledger::PADDING];
    let commands: Vec<_> = (0..MANY)
        .map(|value| member.group.execute((value, padding())))
        .collect();
    until("it is being saved", || GATE.is_reached()).await;
    let ended = member.group.ended();
    drop((member, commands));
    within("left", ended).await;
    let again = join(&node, true);
    GATE.open();
    within("online", again.group.when().online()).await;
    assert_eq!(again.ledger().await, Ledger::of(0..MANY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_snapshot_is_retried() {
    static TRIED: AtomicU64 = AtomicU64::new(0);
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = join_saving(&node, 0, || {
        if TRIED.fetch_add(1, SeqCst) == 0 {
            return Err(io::Error::other("not today"));
        }
        Ok(())
    });
    within("online", member.group.when().online()).await;
    member.enter(0..MANY).await;
    until("it was tried", || TRIED.load(SeqCst) == 1).await;
    assert!(member.group.status().log_entries > MANY);
    member.enter(MANY..2 * MANY).await;
    member.is_cut().await;
    assert_eq!(member.ledger().await, Ledger::of(0..2 * MANY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_while_saving_stops_the_group_on_this_node() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = join_saving(&node, 0, || panic!("out of ink"));
    within("online", member.group.when().online()).await;
    let command = |value| {
        member
            .group
            .execute((value, vec![7; super::ledger::PADDING]))
    };
    let commands: Vec<_> = (0..MANY).map(command).collect();
    until("it has stopped", || {
        let halted = member.group.status().halted;
        halted.is_some_and(|why| why.to_string().contains("out of ink"))
    })
    .await;
    for command in commands {
        // Each command must complete, but its outcome does not matter.
        drop(within("a command", command).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_restore_stops_the_group_on_this_node() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let member = online(&node, true).await;
    member.enter(0..MANY).await;
    member.is_cut().await;
    drop(member);
    node.close().await;
    for forgets in [true, false] {
        let node = on_disk(network, directory.path(), None).await;
        let machine = Bookkeeper {
            saves: true,
            forgets,
            ..Bookkeeper::default()
        };
        let member = join_with(&node, machine);
        if forgets {
            until("it has stopped", || {
                let halted = member.group.status().halted;
                halted.is_some_and(|why| why.to_string().contains("StateMachine::restore"))
            })
            .await;
        } else {
            within("online", member.group.when().online()).await;
            assert_eq!(member.ledger().await, Ledger::of(0..MANY));
        }
        drop(member);
        node.close().await;
    }
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_recovers_alone_keeps_its_state() {
    let (network, directories) = (network_id(), data_dirs::<3>());
    let first = on_disk(network, directories[0].path(), None).await;
    let second = on_disk(network, directories[1].path(), Some(&first)).await;
    let third = on_disk(network, directories[2].path(), Some(&first)).await;
    let member = online(&first, true).await;
    let lost = [join_late(&second).await, join_late(&third).await];
    member.enter(0..MANY).await;
    member.is_cut().await;
    until("all vote", || {
        lost.iter()
            .all(|lost| lost.group.status().voters().count() == 3)
    })
    .await;
    // Stop two of three voters. Voters with disk storage stay members, so the majority is lost.
    drop(lost);
    tokio::join!(second.close(), third.close());
    let mut events = member.group.events();
    let (from, into) = within("it goes on", async {
        loop {
            // Keep calling `recover`: a leader ignores it until it notices the loss of its
            // majority.
            member.group.recover();
            let next = tokio::time::timeout(core::time::Duration::from_millis(200), events.recv());
            if let Ok(Ok(Event::Continued { from, into })) = next.await {
                return (from, into);
            }
        }
    })
    .await;
    assert_ne!(from, into);
    until("it has a lineage of its own", || {
        member.group.status().lineage.is_some_and(|now| now != from)
    })
    .await;
    within("online", member.group.when().online()).await;
    member.enter([MANY]).await;
    drop(member);
    first.close().await;
    let first = on_disk(network, directories[0].path(), None).await;
    let member = online(&first, true).await;
    assert_eq!(member.ledger().await, Ledger::of(0..=MANY));
    assert_eq!(member.trace().restored, 1);
}

//! Tests catching up from a snapshot after compaction.

use {
    super::{
        catching_up::batches_of,
        world::{Behavior, Notes, Saves, World},
    },
    crate::{
        Cursor, Index, LogReplaySession, LogReplaySyncMessage, StateSync, StateSyncProvider,
        Storage, sync::replay::message::PART_BYTES,
    },
    core::{future::poll_fn, task::Poll, time::Duration},
    mosaik_primitives::time::UnixMillis,
    tokio::time::Instant,
};

/// Creates members with compacted logs and multi-part snapshots.
fn compact(behaviors: &[Behavior]) -> World {
    compact_after(20, behaviors)
}

/// Creates members whose snapshots hold `commands` commands, each a quarter of `PART_BYTES` long.
fn compact_after(commands: u8, behaviors: &[Behavior]) -> World {
    let mut world = World::new(0, behaviors);
    for other in &mut world.others {
        for n in 1..=commands {
            let command = vec![n; PART_BYTES / 4];
            other.log.append_at(command, 1.into(), UnixMillis(n.into()));
        }
        other.committed = other.log.last();
    }
    world.compact();
    world
}

fn check(world: &World) {
    assert_eq!(world.joiner.failed, None);
    assert!(world.joiner.machine == world.others[0].machine);
    assert_eq!(world.joiner.committed, world.others[0].committed);
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_fetched_in_parts_from_one_member_after_compaction() {
    let mut world = compact(&[Behavior::Honest; 3]);
    let mut session = world.session(&batches_of(100));
    let end = world.run(&mut session).await;
    assert_eq!(end, world.others[0].committed);
    check(&world);
    let parts: Vec<_> = world.others.iter().map(|other| other.parts).collect();
    // Five parts of commands, plus one for the encoding overhead.
    assert_eq!(parts.iter().sum::<usize>(), 6, "{parts:?}");
    assert_eq!(parts.iter().filter(|parts| **parts > 0).count(), 1);
    let largest = world.others.iter().map(|other| other.largest).max();
    assert!(largest < Some(PART_BYTES + 100), "{largest:?}");
}

#[tokio::test(start_paused = true)]
async fn catch_up_works_with_a_snapshot_saved_in_the_background() {
    let mut world = compact(&[Behavior::Honest; 2]);
    for other in &mut world.others {
        other.machine.1 = Saves::Copied;
    }
    let mut session = world.session(&batches_of(100));
    world.run(&mut session).await;
    assert!(world.joiner.machine.0 == world.others[0].machine.0);
    assert_eq!(world.joiner.committed, world.others[0].committed);
}

#[tokio::test(start_paused = true)]
async fn snapshot_parts_are_spread_over_members_without_stalling() {
    for behavior in [Behavior::Honest, Behavior::Silent, Behavior::Garbles] {
        let mut world = compact_after(200, &[Behavior::Honest, Behavior::Honest, behavior]);
        world.joiner.machine.1 = Saves::Copied;
        let start = Instant::now();
        let mut session = world.session(&batches_of(100));
        world.run(&mut session).await;
        assert!(world.joiner.machine.0 == world.others[0].machine.0);
        let parts: Vec<_> = world.others.iter().map(|other| other.parts).collect();
        assert!(
            parts.iter().all(|parts| *parts >= 8),
            "{behavior:?}: {parts:?}"
        );
        assert!(
            parts.iter().sum::<usize>() < 51 + 3 * 8,
            "{behavior:?}: {parts:?}"
        );
        assert!(start.elapsed() < Duration::from_secs(5), "{behavior:?}");
    }
}

/// Fetches half of a snapshot and returns the member that served it.
async fn half(world: &mut World, session: &mut LogReplaySession<Notes>) -> usize {
    // Deliver only 2 availability responses, 1 snapshot offer and 3 of the snapshot's 6 parts.
    world.arriving = 2 + 1 + 3;
    let waits = poll_fn(|cx| Poll::Ready(world.step(session, cx).is_pending())).await;
    let from = usize::from(world.others[0].parts == 0);
    assert!(waits && world.others[from].parts == 6);
    world.arriving = usize::MAX;
    world.answers.clear();
    from
}

// Guarantees: G1
#[tokio::test(start_paused = true)]
async fn snapshot_transfer_resumes_from_another_member() {
    let mut world = compact(&[Behavior::Honest; 2]);
    let mut session = world.session(&batches_of(100));
    let first = half(&mut world, &mut session).await;
    world.lose(first);
    let start = Instant::now();
    world.run(&mut session).await;
    check(&world);
    assert_eq!(world.others[1 - first].parts, 3, "missing parts only");
    assert!(start.elapsed() < Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn new_session_resumes_a_partial_snapshot() {
    let mut world = compact(&[Behavior::Honest; 2]);
    let sync = batches_of(100);
    let mut session = world.session(&sync);
    half(&mut world, &mut session).await;
    // Replace the session midway, as the group does when a newer snapshot is offered.
    drop(session);
    let mut session = world.session(&sync);
    world.run(&mut session).await;
    check(&world);
    let parts: usize = world.others.iter().map(|other| other.parts).sum();
    assert_eq!(parts, 6 + 3, "missing parts only");
}

// Guarantees: G1
#[tokio::test(start_paused = true)]
async fn catch_up_completes_despite_bad_snapshots() {
    for behavior in [Behavior::Garbles, Behavior::Strays, Behavior::Silent] {
        let mut world = compact(&[behavior, behavior, Behavior::Honest]);
        let sync = batches_of(100).with_fetch_timeout(Duration::from_secs(5));
        let mut session = world.session(&sync);
        world.run(&mut session).await;
        check(&world);
    }
}

#[tokio::test(start_paused = true)]
async fn lagging_member_serves_no_snapshot() {
    let mut world = compact(&[Behavior::Honest; 2]);
    let target = world.others[0].committed;
    world.others[1].committed = Cursor::new(1.into(), 7.into());
    let mut session = world.session(&batches_of(100));
    assert_eq!(world.run(&mut session).await, target);
    check(&world);
    assert_eq!(world.others[1].parts, 0);
}

#[tokio::test(start_paused = true)]
async fn failure_to_restore_any_snapshot_is_reported() {
    for (saves, said) in [(Saves::Only, "implement"), (Saves::Panics, "panicked")] {
        let mut world = compact(&[Behavior::Honest; 2]);
        world.joiner.machine.1 = saves;
        let mut session = world.session(&batches_of(100));
        poll_fn(|cx| {
            let _ = world.step(&mut session, cx);
            match &world.joiner.failed {
                Some(why) if why.contains(said) => Poll::Ready(()),
                Some(why) => panic!("{why}"),
                None => Poll::Pending,
            }
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_is_allowed_only_with_snapshot_support() {
    for (saves, safe) in [(Saves::Yes, Some(Index::from(20))), (Saves::Not, None)] {
        let mut world = compact(&[Behavior::Honest]);
        let member = &mut world.others[0];
        member.machine.1 = saves;
        let provider = batches_of(1).create_provider(member);
        for _ in 0..2 {
            assert_eq!(provider.safe_to_prune_prefix(member), safe);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn snapshot_cache_is_bounded_and_expires() {
    let mut world = compact(&[Behavior::Honest]);
    let (joiner, member) = (world.joiner.id(), &mut world.others[0]);
    let mut provider = batches_of(1).create_provider(member);
    let mut states = Vec::new();
    for index in 20..30u64 {
        member.committed = Cursor::new(1.into(), index.into());
        let ask = LogReplaySyncMessage::StateRequest(index.into());
        provider.receive(ask, joiner, member).ok().unwrap();
        let (_, answer) = member.outbox.pop().unwrap();
        if let LogReplaySyncMessage::StateResponse { parts, .. } = answer {
            states.push(parts[0]);
        }
    }
    assert_eq!(
        states.len(),
        2,
        "recently requested snapshots are not evicted"
    );
    let start = Instant::now();
    poll_fn(|cx| provider.poll(cx, member)).await;
    assert!(start.elapsed() >= Duration::from_secs(30));
    let ask = LogReplaySyncMessage::PartRequest(states[0]);
    provider.receive(ask, joiner, member).ok().unwrap();
    let (_, answer) = member.outbox.pop().unwrap();
    let is_gone = |part| matches!(part, LogReplaySyncMessage::PartResponse(_, None));
    assert!(is_gone(answer));
}

//! Histories of upgrades.

use {
    crate::{
        chain::{MISTAKE, Mistake, New, Old, Pruned, v1, v2},
        group::{Group, build, client, deposit},
    },
    mosaik_machines::{Codec, Context, Entry, Error, Machine, Origin, Place, Reply, Stopped},
    serde::{Deserialize, Deserializer, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

#[test]
pub(crate) fn an_upgrade_continues_the_chain_and_replays_each_command_by_its_own_rules() {
    let mut group = Group::launched();
    assert_eq!(group.execute(&v1::Command::Seal), Ok(1));
    group.upgrade();
    assert_eq!(group.execute(&deposit(10)), Ok(19));
    assert_eq!(group.execute(&v1::Command::Seal), Ok(2));
    let outputs = group.replica(0).outputs(0).unwrap().outputs;
    group.restart::<New>(1);
    assert_eq!(group.query(1, 1), Ok(19));
    assert_eq!(group.query(1, v2::TREASURY), Ok(1_000));
    assert_eq!(group.replica(1).outputs(0).unwrap().outputs, outputs);
    assert_eq!(group.activate(2), Ok(()));
    assert_eq!(group.query(0, v2::TREASURY), Ok(1_000));
    assert!(matches!(group.activate(1), Err(Error::Invalid(_))));
}

#[test]
pub(crate) fn a_new_variant_at_the_top_does_not_change_stored_commands() {
    let mut group = Group::launched();
    group.restart::<New>(1);
    assert_eq!(group.query(1, 1), Ok(10));
}

#[test]
fn the_old_build_restores_the_new_builds_snapshot_until_the_activation() {
    let mut group = Group::launched();
    group.restart::<New>(1);
    assert_eq!(group.execute(&deposit(5)), Ok(15));
    group.restart_from::<Old>(1, &group.save(1));
    assert_eq!(group.query(1, 1), Ok(15));
}

#[test]
pub(crate) fn a_member_stops_instead_of_dropping_a_new_field() {
    let mut group = Group::launched();
    group.restart::<New>(1);
    MISTAKE.set(Some(Mistake::UsesANewFieldEarly));
    group.execute(&deposit(5)).unwrap();
    MISTAKE.set(None);
    assert!(group.replica(1).save(&mut Vec::new()).is_err());
    assert!(matches!(
        group.stopped(1),
        Some(Stopped::NotInVersion { .. })
    ));
}

#[test]
pub(crate) fn a_member_stops_at_a_snapshot_whose_values_it_would_lose() {
    #[derive(Default, Serialize, Deserialize)]
    struct Forgetful {
        accounts: BTreeMap<u8, u64>,
        touched: BTreeSet<u8>,
        #[serde(deserialize_with = "forget")]
        supply: u64,
        height: u64,
    }
    fn forget<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        u64::deserialize(from).map(|_| 0)
    }
    impl Machine for Forgetful {
        type Command = v1::Command;
        type Outcome = u64;
        type Query = u8;
        type Answer = u64;
        type Output = v1::Block;
        fn apply(&mut self, _: v1::Command, _: &mut Context<'_, Self>) -> u64 {
            0
        }
        fn query(&self, _: u8) -> u64 {
            0
        }
    }
    let mut group = Group::launched();
    group.start(1, build::<Forgetful>(), Some(&group.save(1)), None);
    assert!(matches!(group.stopped(1), Some(Stopped::Unreadable { .. })));
}

#[test]
fn a_new_variant_is_refused_before_the_activation() {
    let mut group = Group::launched();
    let (burn, types) = (v2::Command::Burn { from: 1, amount: 3 }, group.active());
    let encoded = Codec::new(types.command()).encode_request(&burn, 1);
    assert!(matches!(
        encoded,
        Err(Error::NotInVersion { active: 1, .. })
    ));
    group.upgrade();
    assert_eq!(group.execute(&burn), Ok(7));
}

#[test]
pub(crate) fn a_group_starts_at_the_highest_version_that_its_founders_share() {
    let (old, new) = (build::<Old>, build::<New>);
    for (builds, version) in [([new(), new(), old()], 1), ([new(), new(), new()], 2)] {
        let mut group = Group::unfounded(&builds);
        group.settle();
        assert_eq!(group.active().version(), version);
        assert!((0..3).all(|member| group.query(member, v2::TREASURY) == Ok(0)));
    }
}

#[test]
pub(crate) fn an_activation_names_the_voter_that_lacks_the_version() {
    let mut group = Group::launched();
    group.restart::<New>(0);
    group.restart::<New>(1);
    let Err(Error::VotersLackVersion { voters, .. }) = group.activate(2) else {
        panic!("the version was activated");
    };
    assert!(matches!(&voters[..], [voter] if voter.contains("member 2")));
}

#[test]
pub(crate) fn a_silent_voter_may_have_gone_back_to_the_old_build() {
    let mut group = Group::launched();
    (0..3).for_each(|member| group.restart::<New>(member));
    group.start(2, build::<Old>(), None, None);
    group.connect(2, false);
    assert!(matches!(
        group.activate(2),
        Err(Error::VotersLackVersion { .. })
    ));
}

#[test]
pub(crate) fn a_spare_with_the_old_build_blocks_no_activation_and_never_serves() {
    let mut group = Group::launched();
    group.restart::<Old>(3);
    assert!(group.serves(3));
    group.upgrade();
    group.restart_from::<Old>(4, &group.save(0));
    for spare in [3, 4] {
        assert!(matches!(
            group.stopped(spare),
            Some(Stopped::Version { needed: 2, .. })
        ));
        assert!(!group.serves(spare));
    }
}

#[test]
pub(crate) fn a_build_without_version_1_joins_through_the_activations_snapshot() {
    let mut group = Group::launched();
    group.upgrade();
    assert!((0..3).all(|member| group.status(member).compactions > 0));
    group.restart::<Pruned>(3);
    assert!(matches!(
        group.stopped(3),
        Some(Stopped::Version { needed: 1, .. })
    ));
    group.restart_from::<Pruned>(3, &group.save(0));
    assert_eq!(group.query(3, 1), Ok(10));
}

#[test]
pub(crate) fn a_crash_between_the_activations_snapshot_and_its_compaction_is_made_up_for() {
    let mut group = Group::launched();
    group.restart_from::<Old>(1, &group.save(1));
    assert_eq!(group.status(1).compactions, 0);
    group.upgrade();
    group.restart_from::<New>(1, &group.save(1));
    assert!(group.status(1).compactions > 0);
}

#[test]
pub(crate) fn the_entries_of_a_side_that_loses_a_merge_at_version_2_change_nothing() {
    let (mut winner, mut loser) = (Group::launched(), Group::launched());
    // Eras tell the sides apart, as soon as each has had an election of its own.
    (winner.term, loser.term) = (2, 2);
    loser.now *= 2;
    for side in [&mut winner, &mut loser] {
        (0..3).for_each(|member| side.restart::<New>(member));
    }
    winner.execute(&v1::Command::Seal).unwrap();
    let (fork, era) = (loser.log.len(), loser.status(0).era);
    loser.append(loser.batch(Origin::Leader { era }, None, &deposit(1)));
    loser.append(Entry::Stored { era, count: 1 });
    loser.has_topic = true;
    loser.activate(2).unwrap();
    loser.append(loser.batch(client(1, 1, 0), None, &deposit(5)));
    loser.settle();
    for (entry, _) in loser.log.split_off(fork) {
        let expected = match &entry {
            Entry::Execute(batch) if matches!(batch.origin, Origin::Client { .. }) => {
                Reply::OtherVersion
            }
            Entry::RollCall => Reply::Roll(winner.log.len() as u64 + 1),
            Entry::Statement(_) | Entry::Vote { .. } => Reply::Done,
            _ => Reply::Stale,
        };
        assert_eq!(winner.append(entry), Some(expected));
    }
    winner.settle();
    assert_eq!(
        (winner.active().version(), winner.status(0).held_outputs),
        (1, 1)
    );
    assert!((0..3).all(|member| winner.query(member, 1) == Ok(10)));
}

#[test]
fn a_member_stops_at_a_format_that_it_does_not_know() {
    let mut group = Group::launched();
    let place = Place {
        term: 1,
        time_ms: 0,
    };
    assert_eq!(group.replica(0).apply(&[2, 5], place), None);
    assert_eq!(group.replica(1).apply(&[1, 99], place), None);
    let snapshot = group.save(2);
    group.replica(2).restore(&snapshot[..40]);
    assert!((0..3).all(|member| matches!(group.stopped(member), Some(Stopped::Format { .. }))));
}

//! Histories of outputs and their readers.

use {
    crate::group::Group,
    mosaik_machines::{Context, Entry, Link, Machine, Origin, Position, Refused, Succession},
    serde::{Deserialize, Serialize},
};

const KEPT: u64 = 16_384;

/// Emits as many outputs as a command says.
#[derive(Default, Serialize, Deserialize)]
struct Emitter<const VERSION: u32> {
    count: u64,
}

impl<const VERSION: u32> Machine for Emitter<VERSION> {
    const VERSION: u32 = VERSION;
    type Command = u64;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = u64;

    fn apply(&mut self, count: u64, cx: &mut Context<'_, Self>) -> u64 {
        for _ in 0..count {
            self.count += 1;
            cx.emit(&self.count).unwrap();
        }
        self.count
    }

    fn query(&self, _: u8) -> u64 {
        self.count
    }
}

fn with_topic() -> Group {
    let mut group = Group::of::<Emitter<1>>(1);
    group.has_topic = true;
    group.settle();
    group
}

fn links(group: &mut Group, after: u64) -> Vec<Link> {
    let page = group.replica(0).outputs(after).unwrap();
    page.outputs.iter().map(|output| output.link).collect()
}

#[test]
pub(crate) fn a_reader_behind_the_members_tail_gets_a_gap() {
    let mut group = Group::of::<Emitter<1>>(1);
    group.execute(&KEPT).unwrap();
    let start = |group: &mut Group| group.replica(0).outputs(0).unwrap().start;
    assert!(Position::default().meets(&start(&mut group)));
    group.execute(&1_u64).unwrap();
    assert!(!Position::default().meets(&start(&mut group)));
    assert_eq!(start(&mut group).count(), 1);
}

#[test]
pub(crate) fn a_reader_gets_a_gap_when_the_group_is_restored_and_the_topic_is_not() {
    let mut group = with_topic();
    group.execute(&1_u64).unwrap();
    let (backup, entries) = (group.save(0), group.log.len());
    group.execute(&2_u64).unwrap();
    let stored = links(&mut group, 0);
    let reader = Position::after(&stored[2], 3);

    group.log.truncate(entries);
    group.term += 1;
    group.restart_from::<Emitter<1>>(0, &backup);
    group.execute(&3_u64).unwrap();
    // The values are the same, but the topic must not take them for repeats.
    let restored = links(&mut group, 0);
    assert!(restored[0] == stored[0] && restored[1] != stored[1]);
    for link in &restored[1..] {
        assert_eq!(reader.succession(link, 3), Succession::Gap);
    }
    assert!(!reader.meets(&group.replica(0).outputs(3).unwrap().start));
}

/// Reads a topic to its end as the library does, storing the position as text after every step.
/// Returns the offsets of the outputs, and `None` for each gap.
fn read(position: &mut Position, topic: &[Link]) -> Vec<Option<u64>> {
    let (mut found, mut offset) = (Vec::new(), position.offset());
    let end = topic.len() as u64;
    while offset != end {
        let link = topic.get(offset as usize);
        match link.map(|link| (position.succession(link, offset), link)) {
            Some((Succession::Seen, _)) => offset += 1,
            Some((Succession::Follows, link)) => {
                found.push(Some(offset));
                offset += 1;
                position.advance(link, offset);
            }
            _ => {
                found.push(None);
                (*position, offset) = (position.after_gap(offset.min(end)), 0);
            }
        }
        *position = position.to_string().parse().unwrap();
        assert!(found.len() <= 2 * topic.len(), "the reader loops");
    }
    found
}

#[test]
pub(crate) fn after_a_restore_a_reader_gets_one_gap_and_then_the_whole_new_history() {
    for case in 0..16 {
        let (keeps_topic, is_clock_behind) = (case & 1 > 0, case & 2 > 0);
        let emitted: u64 = [1, 2, 4, 9][case / 4];
        let mut group = with_topic();
        group.execute(&2_u64).unwrap();
        let (backup, entries, backed_up_at) = (group.save(0), group.log.len(), group.now);
        group.now *= 100;
        group.execute(&3_u64).unwrap();
        let (mut topic, mut reader) = (links(&mut group, 0), Position::default());
        assert_eq!(read(&mut reader, &topic).len(), 5);

        // A second restore must not bring back the outputs from before the first.
        for _ in 0..=u8::from(keeps_topic) {
            group.log.truncate(entries);
            group.term += 1;
            if is_clock_behind {
                group.now = backed_up_at;
            }
            group.restart_from::<Emitter<1>>(0, &backup);
            group.execute(&emitted).unwrap();
            if !keeps_topic {
                topic.truncate(2);
            }
            // By a clock that is behind, only outputs with higher numbers can be told from old ones.
            let skipped = if is_clock_behind {
                reader.count() - 2
            } else {
                0
            };
            let first = topic.len() as u64 + skipped;
            topic.extend(links(&mut group, 2));
            let gap = (!reader.is_after_gap()).then_some(None);
            let expected: Vec<_> = gap
                .into_iter()
                .chain((first..topic.len() as u64).map(Some))
                .collect();
            assert_eq!(read(&mut reader, &topic), expected, "{case}");
        }
    }
}

#[test]
fn outputs_that_are_stored_again_after_the_topic_has_lost_them_are_not_read_twice() {
    for kept in 1..4 {
        let mut group = with_topic();
        group.execute(&4_u64).unwrap();
        let mut reader = Position::default();
        read(&mut reader, &links(&mut group, 0));
        group.execute(&1_u64).unwrap();
        let topic = links(&mut group, 0);
        assert_eq!(read(&mut reader, &topic[..kept]), [None]);
        assert_eq!(read(&mut reader, &topic), [Some(4)]);
    }
}

#[test]
pub(crate) fn the_next_leader_gives_unnoted_outputs_the_same_ids() {
    let mut group = with_topic();
    group.execute(&3_u64).unwrap();
    let (stored, era) = (links(&mut group, 0), group.status(0).era);
    group.append(Entry::Stored { era, count: 1 });
    group.term += 1;
    group.restart::<Emitter<1>>(0);
    assert_eq!(links(&mut group, 0), stored[1..]);
}

#[test]
fn a_reader_moves_from_the_members_to_a_new_topic_without_repeats() {
    let mut group = Group::of::<Emitter<1>>(1);
    group.execute(&3_u64).unwrap();
    let links = links(&mut group, 0);
    let reader: Position = Position::after(&links[1], 0).to_string().parse().unwrap();
    let found: Vec<_> = links
        .iter()
        .map(|link| reader.succession(link, link.count - 1))
        .collect();
    assert_eq!(
        found,
        [Succession::Seen, Succession::Seen, Succession::Follows]
    );
}

#[test]
fn a_full_outbox_refuses_commands_but_neither_repeats_acknowledgements_nor_activations() {
    let mut group = with_topic();
    assert_eq!(group.execute_as(Some(1), &KEPT), Ok(KEPT));
    group.restart_from::<Emitter<2>>(0, &group.save(0));
    let era = group.status(0).era;
    let reply = group.append(group.batch(Origin::Leader { era }, None, &1_u64));
    assert_eq!(
        crate::group::outcome(reply.unwrap()),
        Err(Refused::OutboxFull)
    );
    assert_eq!(group.execute_as(Some(2), &1_u64), Err(Refused::OutboxFull));
    assert_eq!(group.execute_as(Some(1), &KEPT), Ok(KEPT));
    assert_eq!(group.activate(2), Ok(()));
    group.append(Entry::Stored { era, count: 1 });
    assert_eq!(group.execute_as(Some(2), &1_u64), Ok(KEPT + 1));
    assert_eq!(links(&mut group, 0)[0].count, 2);
}

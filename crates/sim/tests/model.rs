//! Model-checks bootstrap, elections and one membership change among three nodes, over
//! every order of message deliveries, losses and timeouts.
//!
//! The simulator tests the consensus code, whereas this model tests the protocol's rules:
//! - A node accepts only one genesis (bootstrap proposal), which is its vote in term 1.
//! - A node votes only for a candidate with an up-to-date log.
//! - A membership takes effect when it is appended.
//! - A leader changes the membership only after committing in its own term, and counts
//!   replicas only for entries of that term.
//!
//! Disabling a rule must produce a counterexample.

use {
    stateright::{Checker, HasDiscoveries, Model, Property},
    std::collections::BTreeSet,
};

type Id = u8;

/// A bit set of up to eight nodes.
type Set = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Kind {
    /// A membership that takes effect at this entry.
    Members(Set),
    /// The first entry of a term.
    Noop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Entry {
    term: u8,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Message {
    /// Node `from` proposes to bootstrap a group with `members` as voters.
    Genesis {
        from: Id,
        to: Id,
        members: Set,
    },
    GenesisTaken {
        from: Id,
        to: Id,
    },
    Vote {
        from: Id,
        to: Id,
        term: u8,
        last: (u8, usize),
    },
    Voted {
        from: Id,
        to: Id,
        term: u8,
    },
    /// Carries the leader's whole log, because batching is irrelevant to the model.
    Append {
        from: Id,
        to: Id,
        term: u8,
        log: Vec<Entry>,
        commit: usize,
    },
    Stored {
        from: Id,
        to: Id,
        term: u8,
        matched: usize,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    /// The node that bootstrapped this node's Raft history, or `None` if it has not joined one.
    lineage: Option<Id>,
    term: u8,
    vote: Option<Id>,
    log: Vec<Entry>,
    commit: usize,
    leading: bool,
    standing: bool,
    votes: Set,
    matched: [usize; 3],
    /// Whether the node is the tie-breaker: the one of two voters that may go on alone.
    breaks_ties: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: Vec<Node>,
    /// The messages in flight. Loss is modelled by never delivering a message.
    messages: BTreeSet<Message>,
    /// Every committed entry, as `(founder, index, entry)`.
    committed: BTreeSet<(Id, usize, Entry)>,
    /// Every elected leader, as `(founder, term, leader)`.
    leaders: BTreeSet<(Id, u8, Id)>,
    foundings: u8,
    timeouts: u8,
    changes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Action {
    Found(Id),
    Timeout(Id),
    Deliver(Message),
    Change(Id, Set),
}

#[derive(Clone, Copy, PartialEq)]
enum TieBreaker {
    /// The correct rule: once a two-voter membership is committed, its leader is the
    /// tie-breaker and may go on without the other voter, until it votes for another node or
    /// adds a voter.
    Sound,
    /// A deliberate bug: the node stays tie-breaker after voting for the other voter.
    Fixed,
    /// A deliberate bug: the node becomes tie-breaker before the two-voter membership is committed.
    Early,
}

/// The model's configuration: which rules are enabled, and how often each action may occur.
#[derive(Clone, Copy)]
struct Group {
    votes_look_at_logs: bool,
    votes_once: bool,
    commits_own_term_only: bool,
    changes_after_own_term: bool,
    tie_breaker: TieBreaker,
    foundings: u8,
    timeouts: u8,
    changes: u8,
}

const SOUND: Group = Group {
    votes_look_at_logs: true,
    votes_once: true,
    commits_own_term_only: true,
    changes_after_own_term: true,
    tie_breaker: TieBreaker::Sound,
    foundings: 1,
    timeouts: 2,
    changes: 0,
};

const TIE_BREAKER: &str = "nothing is committed without the tie-breaker";

const ALL: Set = 0b111;

fn is_in(set: Set, id: Id) -> bool {
    set & (1 << id) != 0
}

fn is_majority(part: Set, of: Set) -> bool {
    (part & of).count_ones() * 2 > of.count_ones()
}

impl Node {
    fn members(&self) -> Set {
        self.members_at(self.log.len())
    }

    fn update_tie_breaker(&mut self, rule: TieBreaker) {
        if self.leading
            && self.log[..self.commit]
                .last()
                .is_some_and(|entry| entry.term == self.term)
        {
            let is_committed = self.members_at(self.commit).count_ones() <= 2;
            self.breaks_ties =
                self.members().count_ones() == 2 && (is_committed || rule == TieBreaker::Early);
        }
    }

    fn members_at(&self, index: usize) -> Set {
        let latest = self.log[..index]
            .iter()
            .rev()
            .find_map(|entry| match entry.kind {
                Kind::Members(members) => Some(members),
                Kind::Noop => None,
            });
        latest.unwrap_or_default()
    }

    fn last(&self) -> (u8, usize) {
        (
            self.log.last().map_or(0, |entry| entry.term),
            self.log.len(),
        )
    }

    fn take_genesis(&mut self, founder: Id, members: Set) {
        let log = vec![Entry {
            term: 1,
            kind: Kind::Members(members),
        }];
        *self = Self {
            lineage: Some(founder),
            term: 1,
            vote: Some(founder),
            log,
            ..Self::default()
        };
    }

    fn see_term(&mut self, term: u8) {
        if term > self.term {
            (self.term, self.vote) = (term, None);
            (self.leading, self.standing, self.votes) = (false, false, 0);
        }
    }
}

impl World {
    fn lead(&mut self, id: Id) {
        let node = &mut self.nodes[usize::from(id)];
        let Some(lineage) = node.lineage else { return };
        if node.leading || !node.standing || !is_majority(node.votes, node.members()) {
            return;
        }
        (node.leading, node.standing) = (true, false);
        node.log.push(Entry {
            term: node.term,
            kind: Kind::Noop,
        });
        node.matched = [0; 3];
        self.leaders.insert((lineage, node.term, id));
        self.replicate(id);
    }

    fn replicate(&mut self, id: Id) {
        let node = &mut self.nodes[usize::from(id)];
        node.matched[usize::from(id)] = node.log.len();
        let (term, commit, log) = (node.term, node.commit, node.log.clone());
        // Send to all nodes, so that a removed member also learns of the change.
        for to in (0..3).filter(|to| *to != id) {
            let log = log.clone();
            // This append supersedes the earlier ones of this term, so treat those as lost.
            self.messages.retain(|message| {
                !matches!(message, Message::Append { from: f, to: t, term: when, .. }
                    if (*f, *t, *when) == (id, to, term))
            });
            self.messages.insert(Message::Append {
                from: id,
                to,
                term,
                log,
                commit,
            });
        }
    }

    fn advance(&mut self, id: Id, rules: Group) {
        let node = &self.nodes[usize::from(id)];
        let members = node.members();
        let stored = |index: usize| {
            let has = |other: &Id| node.matched[usize::from(*other)] >= index;
            is_majority(
                (0..3).filter(has).fold(0, |set, other| set | 1 << other),
                members,
            )
        };
        let own =
            |index: usize| !rules.commits_own_term_only || node.log[index - 1].term == node.term;
        let reached = (node.commit + 1..=node.log.len())
            .rev()
            .find(|at| stored(*at) && own(*at));
        if let Some(commit) = reached {
            self.nodes[usize::from(id)].commit = commit;
            self.note(id);
            self.replicate(id);
        }
    }

    /// Drops messages that their receiver would always ignore, to reduce the state space.
    fn drop_stale_messages(&mut self) {
        let nodes = &self.nodes;
        self.messages.retain(|message| match message {
            Message::Vote { to, term, .. } | Message::Append { to, term, .. } => {
                *term >= nodes[usize::from(*to)].term
            }
            Message::Voted { to, term, .. } => {
                *term == nodes[usize::from(*to)].term && nodes[usize::from(*to)].standing
            }
            Message::Stored { to, term, .. } => {
                *term == nodes[usize::from(*to)].term && nodes[usize::from(*to)].leading
            }
            Message::Genesis { .. } | Message::GenesisTaken { .. } => true,
        });
    }

    fn note(&mut self, id: Id) {
        let node = &self.nodes[usize::from(id)];
        let Some(lineage) = node.lineage else { return };
        for (index, entry) in node.log.iter().enumerate().take(node.commit) {
            self.committed.insert((lineage, index, *entry));
        }
    }

    fn append(&mut self, from: Id, to: Id, term: u8, log: Vec<Entry>, commit: usize) {
        let lineage = self.nodes[usize::from(from)].lineage;
        let node = &mut self.nodes[usize::from(to)];
        // A node that has no Raft history (lineage) yet adopts that of the sending leader.
        if node.lineage.is_none() {
            *node = Node {
                lineage,
                ..Node::default()
            };
        }
        if node.lineage != lineage || term < node.term {
            return;
        }
        node.see_term(term);
        node.standing = false;
        let matched = log.len();
        let contradicts = node
            .log
            .iter()
            .zip(&log)
            .any(|(ours, theirs)| ours != theirs);
        if contradicts || node.log.len() < log.len() {
            node.log = log;
        }
        node.commit = node.commit.max(commit.min(matched));
        self.note(to);
        self.messages.retain(|message| {
            !matches!(message, Message::Stored { from: f, to: t, term: when, .. }
                if (*f, *t, *when) == (to, from, term))
        });
        self.messages.insert(Message::Stored {
            from: to,
            to: from,
            term,
            matched,
        });
    }

    fn deliver(&mut self, message: Message, rules: Group) {
        match message {
            Message::Genesis { from, to, members } => {
                let node = &mut self.nodes[usize::from(to)];
                if node.lineage.is_none() {
                    node.take_genesis(from, members);
                    self.messages
                        .insert(Message::GenesisTaken { from: to, to: from });
                }
            }
            Message::GenesisTaken { from, to } => {
                let node = &mut self.nodes[usize::from(to)];
                if node.term == 1 && node.standing && node.lineage == Some(to) {
                    node.votes |= 1 << from;
                }
                self.lead(to);
            }
            Message::Vote {
                from,
                to,
                term,
                last,
            } => {
                let lineage = self.nodes[usize::from(from)].lineage;
                let node = &mut self.nodes[usize::from(to)];
                if node.lineage != lineage || term < node.term {
                    return;
                }
                node.see_term(term);
                let free = node.vote.is_none_or(|vote| vote == from) || !rules.votes_once;
                let behind = rules.votes_look_at_logs && last < node.last();
                if free && !behind && !node.leading && !node.standing {
                    node.breaks_ties &= rules.tie_breaker == TieBreaker::Fixed;
                    node.vote = Some(from);
                    self.messages.insert(Message::Voted {
                        from: to,
                        to: from,
                        term,
                    });
                }
            }
            Message::Voted { from, to, term } => {
                let node = &mut self.nodes[usize::from(to)];
                if node.term == term && node.standing {
                    node.votes |= 1 << from;
                }
                self.lead(to);
            }
            Message::Append {
                from,
                to,
                term,
                log,
                commit,
            } => self.append(from, to, term, log, commit),
            Message::Stored {
                from,
                to,
                term,
                matched,
            } => {
                let node = &mut self.nodes[usize::from(to)];
                if !node.leading || node.term != term {
                    return;
                }
                let known = &mut node.matched[usize::from(from)];
                *known = matched.max(*known);
                self.advance(to, rules);
            }
        }
    }
}

impl Model for Group {
    type Action = Action;
    type State = World;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            nodes: vec![Node::default(); 3],
            messages: BTreeSet::new(),
            committed: BTreeSet::new(),
            leaders: BTreeSet::new(),
            foundings: 0,
            timeouts: 0,
            changes: 0,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for id in 0..3 {
            let node = &world.nodes[usize::from(id)];
            // The third node never bootstraps; it can only be added.
            if node.lineage.is_none() && id < 2 && world.foundings < self.foundings {
                actions.push(Action::Found(id));
            }
            if node.lineage.is_some()
                && is_in(node.members(), id)
                && !node.leading
                && world.timeouts < self.timeouts
            {
                actions.push(Action::Timeout(id));
            }
            let last_committed = node
                .commit
                .checked_sub(1)
                .and_then(|index| node.log.get(index));
            let settled = !self.changes_after_own_term
                || last_committed.is_some_and(|entry| entry.term == node.term);
            let pending = node
                .log
                .iter()
                .skip(node.commit)
                .any(|entry| matches!(entry.kind, Kind::Members(_)));
            if node.leading && settled && !pending && world.changes < self.changes {
                for other in (0..3).filter(|other| *other != id) {
                    actions.push(Action::Change(id, node.members() ^ (1 << other)));
                }
            }
        }
        actions.extend(world.messages.iter().cloned().map(Action::Deliver));
    }

    fn next_state(&self, before: &World, action: Action) -> Option<World> {
        let mut world = before.clone();
        match action {
            Action::Found(id) => {
                world.foundings += 1;
                // Node 0 bootstraps with all three nodes, and node 1 only with node 0.
                let members = if id == 0 { ALL } else { 0b011 };
                let node = &mut world.nodes[usize::from(id)];
                node.take_genesis(id, members);
                (node.standing, node.votes) = (true, 1 << id);
                for to in (0..3).filter(|to| *to != id && is_in(members, *to)) {
                    world.messages.insert(Message::Genesis {
                        from: id,
                        to,
                        members,
                    });
                }
                world.lead(id);
            }
            Action::Timeout(id) => {
                world.timeouts += 1;
                let node = &mut world.nodes[usize::from(id)];
                (node.term, node.vote) = (node.term + 1, Some(id));
                (node.standing, node.votes) = (true, 1 << id);
                let (term, last, members) = (node.term, node.last(), node.members());
                for to in (0..3).filter(|to| *to != id && is_in(members, *to)) {
                    world.messages.insert(Message::Vote {
                        from: id,
                        to,
                        term,
                        last,
                    });
                }
                world.lead(id);
            }
            Action::Deliver(message) => {
                world.messages.remove(&message);
                world.deliver(message, *self);
                world.drop_stale_messages();
            }
            Action::Change(id, members) => {
                world.changes += 1;
                let node = &mut world.nodes[usize::from(id)];
                node.log.push(Entry {
                    term: node.term,
                    kind: Kind::Members(members),
                });
                world.replicate(id);
                world.advance(id, *self);
            }
        }
        for node in &mut world.nodes {
            node.update_tie_breaker(self.tie_breaker);
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one leader a term and lineage", |_, world: &World| {
                let mut terms = BTreeSet::new();
                world
                    .leaders
                    .iter()
                    .all(|(lineage, term, _)| terms.insert((*lineage, *term)))
            }),
            Property::always("commits never change", |_, world: &World| {
                let mut places = BTreeSet::new();
                world
                    .committed
                    .iter()
                    .all(|(lineage, index, _)| places.insert((*lineage, *index)))
            }),
            Property::always("leaders hold all committed entries", |_, world: &World| {
                world.nodes.iter().filter(|node| node.leading).all(|node| {
                    world.committed.iter().all(|(lineage, index, entry)| {
                        Some(*lineage) != node.lineage
                            || entry.term > node.term
                            || node.log.get(*index) == Some(entry)
                    })
                })
            }),
            // The tie-breaker may continue without the other voter, so it must hold every committed
            // entry. Continuing itself is not modelled, because other nodes see only message loss.
            Property::always(TIE_BREAKER, |_, world: &World| {
                world
                    .nodes
                    .iter()
                    .filter(|node| node.breaks_ties)
                    .all(|node| {
                        world.committed.iter().all(|(lineage, index, entry)| {
                            Some(*lineage) != node.lineage || node.log.get(*index) == Some(entry)
                        })
                    })
            }),
            Property::sometimes("a group changes its membership", |_, world: &World| {
                let members = |(_, index, entry): &(Id, usize, Entry)| {
                    *index > 0 && matches!(entry.kind, Kind::Members(_))
                };
                world.committed.iter().any(members)
            }),
        ]
    }

    fn within_boundary(&self, world: &World) -> bool {
        world
            .nodes
            .iter()
            .all(|node| node.term <= 3 && node.log.len() <= 5)
    }
}

/// A safety limit on explored states, far above the number that the correct model has.
const MAX_STATES: usize = 6_000_000;

fn exhaust(rules: Group) {
    let checker = rules
        .checker()
        .threads(2)
        .target_state_count(MAX_STATES)
        .spawn_bfs()
        .join();
    println!(
        "{} states, {} of them unique",
        checker.state_count(),
        checker.unique_state_count()
    );
    assert!(
        checker.state_count() < MAX_STATES,
        "the scope was not exhausted"
    );
    for property in ["one leader a term and lineage", "commits never change"] {
        checker.assert_no_discovery(property);
    }
    checker.assert_no_discovery("leaders hold all committed entries");
    checker.assert_no_discovery(TIE_BREAKER);
    if rules.changes > 0 {
        let _found = checker.assert_any_discovery("a group changes its membership");
    }
}

#[test]
fn concurrent_founders_never_share_a_lineage() {
    exhaust(Group {
        foundings: 2,
        timeouts: 0,
        ..SOUND
    });
}

#[test]
fn an_election_loses_nothing() {
    exhaust(Group {
        timeouts: 1,
        ..SOUND
    });
}

#[test]
fn a_membership_change_loses_nothing() {
    exhaust(Group {
        timeouts: 1,
        changes: 1,
        ..SOUND
    });
}

fn finds(rules: Group, property: &'static str) {
    let checker = rules
        .checker()
        .threads(2)
        .finish_when(HasDiscoveries::AnyOf([property].into()))
        .target_state_count(MAX_STATES)
        .spawn_bfs()
        .join();
    assert!(
        checker.discovery(property).is_some(),
        "no counterexample for: {property}"
    );
}

#[test]
fn voting_twice_in_a_term_elects_two_leaders() {
    finds(
        Group {
            votes_once: false,
            ..SOUND
        },
        "one leader a term and lineage",
    );
}

#[test]
fn voting_for_stale_logs_loses_committed_entries() {
    finds(
        Group {
            votes_look_at_logs: false,
            ..SOUND
        },
        "leaders hold all committed entries",
    );
}

// Guarantees: H1 to H4
#[test]
fn a_tie_breaker_that_is_fixed_or_early_splits_the_group() {
    for tie_breaker in [TieBreaker::Fixed, TieBreaker::Early] {
        finds(
            Group {
                tie_breaker,
                timeouts: 1,
                changes: 1,
                ..SOUND
            },
            TIE_BREAKER,
        );
    }
}

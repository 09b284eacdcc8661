//! The change of validators that half of the runs have, in the middle of their storm.

use {
    super::{
        behaviours::Behaviour,
        judge::Violation,
        network::draw,
        world::{Event, Node, START, World, secret_key},
    },
    crate::{
        Problem, Status, VoteError, keys::Rng, limits::Millis, roster::Validators,
        validator::ballot::Ballot,
    },
    futures::FutureExt,
    mosaik::{PeerId, SecretKey},
    std::collections::BTreeMap,
    tokio::sync::oneshot::{self, error::TryRecvError},
};

pub(super) struct Change {
    pub(super) next: Validators,
    pub(super) newcomers: Vec<SecretKey>,
    voting_at: Millis,
    /// The votes that have been cast, and have not failed. `None` once a vote counts.
    votes: BTreeMap<PeerId, Option<oneshot::Receiver<Result<(), VoteError>>>>,
    /// The node that stays down until the change is complete.
    pub(super) absentee: Option<usize>,
    pub(super) is_complete: bool,
}

impl Change {
    /// Replaces none, some or all of the founders, and may add one more. The list never shrinks, so
    /// it tolerates the faulty founders.
    pub(super) fn draw(
        behaviour: Behaviour,
        founders: &[SecretKey],
        seed: u64,
        rng: &mut Rng,
    ) -> Option<Self> {
        let is_missed = behaviour == Behaviour::MissChange;
        if draw(rng, 0..2) == 0 && !is_missed {
            return None;
        }
        let size = founders.len();
        let leaving = [0, 1, 1, 2, size][draw(rng, 0..5 - u64::from(is_missed)) as usize];
        let first = draw(rng, 0..size as u64) as usize;
        let staying: Vec<_> = (leaving..size).map(|at| (first + at) % size).collect();
        let joining = leaving + usize::from(draw(rng, 0..3) == 0);
        let newcomers: Vec<_> = (0..joining).map(|at| secret_key(seed, 50 + at)).collect();
        let keys = staying.iter().map(|at| &founders[*at]).chain(&newcomers);
        Some(Self {
            next: Validators::new(keys.map(SecretKey::public)).unwrap(),
            absentee: staying.first().copied().filter(|_| is_missed),
            newcomers,
            voting_at: START + draw(rng, 500..3_000),
            votes: BTreeMap::new(),
            is_complete: false,
        })
    }

    /// Has an honest founder vote, again after a crash.
    fn vote(&mut self, node: &Node, status: &Status) {
        let (Some(life), own) = (&node.life, node.key.public()) else {
            return;
        };
        match self.votes.get_mut(&own) {
            Some(vote) => match vote.as_mut().map(oneshot::Receiver::try_recv) {
                None | Some(Err(TryRecvError::Empty)) => {}
                Some(Ok(Ok(()))) => *vote = None,
                Some(_) => drop(self.votes.remove(&own)),
            },
            None if status.is_validator && status.epoch == 0 => {
                let (ballot, answered) = Ballot::new(self.next.clone());
                // If the queue is full, the dropped ballot is cast again.
                let _ = life.inbox.of_program(own, ballot).now_or_never();
                self.votes.insert(own, Some(answered));
            }
            None => {}
        }
    }
}

impl World {
    pub(super) fn drive_change(&mut self) {
        let honest = || self.nodes.iter().filter(|it| it.is_honest);
        let statuses: Vec<_> = honest().filter_map(|it| Some((it, it.status()?))).collect();
        let is_elected = |list: &[PeerId]| {
            *list == **self.charter.founders()
                || self.change.as_ref().is_some_and(|it| *list == *it.next)
        };
        let pending = statuses
            .iter()
            .flat_map(|it| &it.1.problems)
            .filter_map(|it| match it {
                Problem::Changing(list) => Some(&list[..]),
                _ => None,
            });
        let rosters = || self.clients.iter().map(|it| &it.session.guide.roster);
        let lists = statuses
            .iter()
            .map(|it| &it.1.validators[..])
            .chain(pending);
        if let Some(list) = lists
            .chain(rosters().map(|it| &*it.validators))
            .find(|it| !is_elected(it))
        {
            self.judge
                .lock()
                .fail(Violation::Usurped, format!("{list:?}"));
        }
        let is_due = |it: &&mut Change| self.now >= it.voting_at && !it.is_complete;
        let Some(change) = self.change.as_mut().filter(is_due) else {
            return;
        };
        // New validators have not admitted what the old ones have.
        self.judge.lock().excuse(None);
        for (node, status) in &statuses {
            change.vote(node, status);
        }
        let absentee = change.absentee;
        let has_entered = |(node, _): &(&Node, Status)| node.has_entered();
        change.is_complete = statuses.len() + usize::from(absentee.is_some()) == honest().count()
            && statuses.iter().all(has_entered)
            && rosters().all(|it| it.epoch > 0);
        let next = change.next.clone();
        if change.is_complete {
            self.complete_change(&next, absentee);
        } else if let Some(at) = absentee {
            self.nodes[at].is_retired = true;
            self.happen(Event::Crash(at));
        }
    }

    /// Shuts the former validators down. If one has missed the change, the group now needs it.
    fn complete_change(&mut self, next: &Validators, absentee: Option<usize>) {
        let is_next = |node: &Node| next.contains(&node.key.public());
        let honest = self.nodes.iter().filter(|it| it.is_honest && is_next(it));
        self.judge.lock().honest = honest.map(|it| it.key.public()).collect();
        // Newcomers that started from a checkpoint have no earlier receipts, so such calls end as unknown.
        let judge = self.judge.lock();
        if !judge
            .honest
            .iter()
            .any(|it| self.charter.founders().contains(it))
        {
            for client in &mut self.clients {
                client.unsettled.retain(|tag, _| !judge.has_applied(*tag));
            }
        }
        drop(judge);
        let mut spare = absentee.map_or(0, |_| next.max_faulty());
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            if Some(at) == absentee {
                node.is_retired = false;
                self.happen(Event::Start(at));
            } else if node.is_honest && node.has_store && (!is_next(node) || spare > 0) {
                spare -= usize::from(is_next(node));
                node.is_retired = true;
                self.happen(Event::Crash(at));
            }
        }
    }

    /// Checks that the nodes which know of the change have erased the secrets of the founding.
    pub(super) fn check_erasure(&self) {
        for node in self
            .nodes
            .iter()
            .filter(|it| it.is_honest && it.has_entered())
        {
            if node
                .secrets
                .0
                .lock()
                .keys()
                .any(|key| key.starts_with(&[0; 8]))
            {
                self.judge
                    .lock()
                    .fail(Violation::KeptShare, format!("{:?}", node.peer));
            }
        }
    }
}

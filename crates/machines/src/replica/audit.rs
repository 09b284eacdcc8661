//! [`Audit`]: records the members' digests in the log, and stops a member that differs.
//!
//! The leader *marks* a position, and each voter proposes its digest there as a *vote*. The digest
//! that a majority of those voters has is the *record*. Every member compares its own digest with the
//! record, also when it replays the log, whatever the other members compute by then. While votes
//! differ and there is no later record, the machine is *disputed*, and no member serves.

use {
    super::{
        Replica,
        skips::{Paused, index_of},
    },
    crate::{
        Stopped,
        entry::{Entry, Subject},
        fingerprint::{Fingerprint, mix},
        planted,
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::{
        collections::VecDeque,
        sync::{Arc, OnceLock},
    },
};

/// How many marks of each subject wait for votes.
const MAX_MARKS: usize = 16;

/// Hashes a copy of the state. Run it where blocking is allowed.
pub type Job = Box<dyn FnOnce() + Send>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Mark {
    /// Differs between histories, unlike `index`.
    id: u64,
    index: u64,
    voters: Vec<Digest>,
    votes: Vec<(Digest, u64)>,
    /// The value of [`Audit::effects`] at the mark.
    effects: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Ballots {
    /// The marks that have no record yet, the oldest first.
    open: VecDeque<Mark>,
    /// Whether the subject has changed since its latest mark.
    has_changed: bool,
    /// The index of the latest mark with different votes, until it or a later one has a record.
    disputed: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Audit {
    /// This member's running hash of all outcomes and outputs. A snapshot passes it on.
    effects: u64,
    /// Indexed by [`Subject`].
    ballots: [Ballots; 2],
}

impl Audit {
    pub(super) fn note_change(&mut self, fingerprint: u64) {
        self.effects = mix(self.effects, fingerprint);
        for ballots in &mut self.ballots {
            ballots.has_changed = true;
        }
    }

    /// Returns the index of a mark at which voters disagree without a majority.
    pub(super) fn disputed(&self) -> Option<u64> {
        self.ballots.iter().find_map(|ballots| ballots.disputed)
    }

    /// Returns whether the latest record is not about the current value of the subject.
    pub(super) fn needs_mark(&self, subject: Subject) -> bool {
        let ballots = &self.ballots[subject as usize];
        ballots.has_changed || !ballots.open.is_empty()
    }
}

/// The size of a state, in parts to hash and in approximate bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) parts: u64,
    pub(super) bytes: u64,
}

impl From<&Fingerprint> for Size {
    fn from(&Fingerprint { parts, bytes, .. }: &Fingerprint) -> Self {
        Self { parts, bytes }
    }
}

/// The digest of this member's state at one mark.
#[derive(Clone, Debug)]
struct StateDigest {
    mark: u64,
    index: u64,
    /// The hash and the size, once the [`Job`] has run.
    own: Arc<OnceLock<(u64, Size)>>,
    recorded: Option<u64>,
}

/// The digests of the state, which this member may not have finished when their record is applied.
#[derive(Default)]
pub(super) struct OwnDigests {
    states: VecDeque<StateDigest>,
    job: std::sync::Mutex<Option<Job>>,
    /// The size that the state had when it was last hashed.
    pub(super) size: Size,
}

/// A copy of a replica is only saved, so it compares nothing.
impl Clone for OwnDigests {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl core::fmt::Debug for OwnDigests {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.states.fmt(f)
    }
}

impl OwnDigests {
    /// Adds work for another thread.
    pub(super) fn add_job(&mut self, job: Job) {
        let earlier = self.job.get_mut().ok().and_then(Option::take);
        let both: Job = Box::new(move || earlier.into_iter().chain([job]).for_each(|job| job()));
        self.job = Some(both).into();
    }

    pub(super) fn forget_from(&mut self, index: u64) {
        self.states.retain(|state| state.index < index);
    }

    pub(super) fn is_hashing(&self) -> bool {
        self.states.iter().any(|state| state.own.get().is_none())
    }
}

impl Replica {
    /// Takes the work that the latest entries have left for another thread.
    pub fn take_job(&mut self) -> Option<Job> {
        self.own.digests.job.get_mut().ok()?.take()
    }

    pub(super) fn mark(&mut self, subject: Subject, voters: Vec<Digest>) -> Result<(), Stopped> {
        let (ledger, digests) = (&mut self.ledger, &mut self.own.digests);
        let (id, index) = (mix(ledger.era, ledger.index), ledger.index);
        let ballots = &mut ledger.audit.ballots[subject as usize];
        ballots.has_changed = false;
        if ballots.open.len() == MAX_MARKS {
            ballots.open.pop_front();
        }
        ballots.open.push_back(Mark {
            id,
            index,
            voters,
            votes: Vec::new(),
            effects: ledger.audit.effects,
        });
        // A member that replays passes marks faster than it can hash its state, and so skips some.
        let is_hashable = self.own.paused.is_none() && !self.undo.is_replaying();
        let program = self.program.as_ref().filter(|_| is_hashable);
        let Some(program) = program.filter(|_| subject == Subject::State && !digests.is_hashing())
        else {
            return Ok(());
        };
        let own = Arc::new(OnceLock::new());
        if let Some(copy) = program.freeze() {
            let (own, stopped) = (Arc::clone(&own), Arc::clone(&self.own.stopped));
            let job: Job = Box::new(move || match copy.fingerprint() {
                Ok(found) => {
                    own.get_or_init(|| (found.hash, Size::from(&found)));
                }
                Err(why) => {
                    stopped.get_or_init(|| why);
                }
            });
            digests.add_job(job);
        } else {
            let found = program.fingerprint()?;
            own.get_or_init(|| (found.hash, Size::from(&found)));
        }
        self.compare_states()?;
        let states = &mut self.own.digests.states;
        if states.len() == MAX_MARKS {
            states.pop_front();
        }
        states.push_back(StateDigest {
            mark: id,
            index,
            own,
            recorded: None,
        });
        Ok(())
    }

    pub(super) fn vote(&mut self, id: u64, member: Digest, digest: u64) -> Result<(), Stopped> {
        for subject in [Subject::Effects, Subject::State] {
            let ballots = &mut self.ledger.audit.ballots[subject as usize];
            let Some(mark) = ballots.open.iter_mut().find(|mark| mark.id == id) else {
                continue;
            };
            if !mark.awaits(&member) {
                break;
            }
            mark.votes.push((member, digest));
            let agreeing = mark.votes.iter().filter(|vote| vote.1 == digest).count();
            let (index, effects) = (mark.index, mark.effects);
            self.ledger.skips.settle(index);
            if 2 * agreeing <= mark.voters.len() && !planted("records-any-vote") {
                if agreeing < mark.votes.len() {
                    ballots.disputed = ballots.disputed.max(Some(index));
                }
                break;
            }
            if let Some(position) = self.own.paused.as_ref().map(Paused::position)
                && index_of(position) < index
                && !planted("pauses-alone")
            {
                return Err(Stopped::Paused { position });
            }
            ballots.open.retain(|mark| mark.index > index);
            ballots.disputed.take_if(|disputed| *disputed <= index);
            if subject == Subject::State {
                let mut states = self.own.digests.states.iter_mut();
                if let Some(state) = states.find(|state| state.mark == id) {
                    state.recorded = Some(digest);
                }
                return self.compare_states();
            }
            if effects != digest {
                return self.differs(index, "its outcomes and outputs");
            }
        }
        Ok(())
    }

    /// Compares the state's digests that are complete and have a record.
    pub(super) fn compare_states(&mut self) -> Result<(), Stopped> {
        let digests = &mut self.own.digests;
        let mut differing = None;
        digests.states.retain(|state| {
            let Some((own, size)) = state.own.get() else {
                return true;
            };
            digests.size = *size;
            if state.recorded.is_some_and(|recorded| recorded != *own) {
                differing = differing.or(Some(state.index));
            }
            state.recorded.is_none()
        });
        differing.map_or(Ok(()), |index| self.differs(index, "its state"))
    }

    fn differs(&mut self, index: u64, what: &'static str) -> Result<(), Stopped> {
        let own = &mut self.own;
        if own.overruled == Some(index) && !core::mem::replace(&mut own.is_overruling, true) {
            tracing::warn!(index, "the recorded digests are overruled from here on");
            // A state's digest may be completed after the member has caught up.
            own.compactions += u64::from(own.stated.is_some());
        }
        let is_before_start = own.stated.is_none_or(|(first, _)| index < first);
        if own.is_overruling && is_before_start || planted("ignores-records") {
            return Ok(());
        }
        Err(Stopped::Diverged { index, what })
    }

    /// Returns this member's votes on the latest mark of each subject for which it has a digest.
    pub(super) fn votes(&self) -> impl Iterator<Item = Entry> {
        let member = self.own.member;
        let digest = |subject, mark: &Mark| match subject {
            Subject::Effects => Some(mark.effects),
            Subject::State => {
                let mut states = self.own.digests.states.iter();
                Some(states.find(|state| state.mark == mark.id)?.own.get()?.0)
            }
        };
        [Subject::Effects, Subject::State]
            .into_iter()
            .filter_map(move |subject| {
                let mut open = self.ledger.audit.ballots[subject as usize]
                    .open
                    .iter()
                    .rev();
                let (mark, digest) = open.find_map(|mark| Some((mark, digest(subject, mark)?)))?;
                mark.awaits(&member).then_some(Entry::Vote {
                    mark: mark.id,
                    member,
                    digest,
                })
            })
    }
}

impl Mark {
    fn awaits(&self, member: &Digest) -> bool {
        self.voters.contains(member) && self.votes.iter().all(|vote| vote.0 != *member)
    }
}

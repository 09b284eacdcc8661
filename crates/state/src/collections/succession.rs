//! [`Succession`]: a collection's part in migrations, and whatever else blocks its writes (ADR 33).
//!
//! The successor decides whether a migration succeeds, and the sealed collection follows. Each
//! [`Transition`] names the state that it continues, so a late or repeated one has no effect.

use {
    super::{
        Cx, Declared, Fence, Fingerprint, Notes, Schemas, State, planted::planted,
        snapshot::Content,
    },
    crate::ids::Key,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

type GroupId = Digest;

/// The most earlier collections that a successor remembers.
pub const MAX_ANCESTORS: usize = 256;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Succession {
    /// The number of transitions that have had an effect.
    pub transitions: u64,
    pub arrival: Option<Arrival>,
    pub seal: Option<Seal>,
    /// How often the collection has forgotten its types.
    pub retyped: u32,
    /// Whether the servers have reached their limit on data.
    pub is_full: bool,
    /// The index of the latest operation that was blocked.
    pub last_blocked: u64,
}

/// A migration into this collection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Arrival {
    pub from: GroupId,
    /// Changes whenever the copy starts again.
    pub round: u64,
    /// The seal whose content is being copied, or has been.
    pub source: Option<Digest>,
    pub copied: u64,
    /// The latest seal whose copy was aborted, and which must be lifted.
    pub aborted: Option<Digest>,
    /// The collections that this one continues, the first one first. Empty until the copy is complete.
    pub ancestors: Vec<GroupId>,
    /// Whether the predecessor knows the outcome, so that no migrator needs to open it again.
    pub is_confirmed: bool,
}

/// A migration out of this collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// Random, so that it differs between the sides of a fork and after a restore.
    pub id: Digest,
    pub successor: GroupId,
    pub phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    Pending,
    Complete,
    /// The successor was copied from another state of this collection, so it may lack writes.
    Stray,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub round: u64,
    pub seal: Digest,
}

/// What a successor takes over besides the entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Legacy {
    pub entries: u64,
    pub ancestors: Vec<GroupId>,
    pub fences: Vec<Fence>,
    /// An upper bound on the fencing tokens issued so far.
    pub token: u64,
    /// The time since the latest recovery, which may have lost leases.
    pub epoch_age: Option<u64>,
}

/// Add new variants last, because they are encoded by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transition<'a, O> {
    /// Reserves an empty collection for the content of another.
    Prepare(GroupId),
    /// Applies only if the collection has had `after` transitions.
    Seal {
        after: u64,
        seal: Seal,
    },
    /// Adds `count` entries, if exactly `offset` have been copied.
    Copy {
        attempt: Attempt,
        offset: u64,
        count: u64,
        #[serde(borrow)]
        schema: Declared<'a>,
        operations: Vec<O>,
    },
    Open(Attempt, Legacy),
    Abort(Attempt),
    /// Gives a pending seal its final phase, or lifts it.
    Resolve(Digest, Option<Phase>),
    Confirm,
    /// Removes the content that a successor has replaced. The seal stays.
    Discard,
    /// Makes this the only type of an empty collection.
    Retype(#[serde(borrow)] Declared<'a>),
    Full(bool),
    /// Adds ids of the predecessor's writes, so that a repeat of one does not run here.
    Ids(Attempt, Vec<Key>),
}

impl<O> Transition<'_, O> {
    /// Returns whether a merge repeats the transition. A copy must survive if its side loses, but a seal
    /// would hide the winning side's writes.
    pub const fn is_carried(&self) -> bool {
        !matches!(
            self,
            Self::Seal { .. } | Self::Resolve(..) | Self::Discard | Self::Full(_)
        )
    }
}

impl Seal {
    /// Returns a seal that closes an empty collection whose name goes to another. It has no successor.
    pub const fn of_handover(id: Digest) -> Self {
        Self {
            id,
            successor: Digest::zero(),
            phase: Phase::Pending,
        }
    }
}

/// Stands among the ancestors after a migration that has changed the meaning of the values.
pub const NEW_MEANING: GroupId = Digest::from_bytes([0xff; 32]);

impl Succession {
    pub fn handover(&self) -> Option<Seal> {
        self.seal.filter(|seal| seal.successor == Digest::zero())
    }

    /// Returns the seal of a migration out of this collection.
    pub fn migration(&self) -> Option<Seal> {
        self.seal.filter(|seal| seal.successor != Digest::zero())
    }

    /// Returns whether a migration has closed the collection.
    pub fn is_migrating(&self) -> bool {
        self.migration().is_some() || self.is_arriving()
    }

    pub fn has_new_meaning(&self) -> bool {
        self.ancestors().contains(&NEW_MEANING)
    }

    pub fn ancestors(&self) -> &[GroupId] {
        self.arrival
            .as_ref()
            .map_or(&[], |arrival| &arrival.ancestors)
    }

    pub fn has_arrived(&self) -> bool {
        !self.ancestors().is_empty()
    }

    pub fn is_arriving(&self) -> bool {
        self.arrival.is_some() && !self.has_arrived()
    }

    pub fn is_confirmed(&self) -> bool {
        self.arrival
            .as_ref()
            .is_some_and(|arrival| arrival.is_confirmed)
    }

    /// Returns whether operations are blocked and the clock stands still.
    pub fn is_closed(&self) -> bool {
        self.seal.is_some() && !planted("writes-when-sealed")
            || self.is_arriving() && !planted("writes-during-copy")
    }

    /// Returns the id that fencing tokens name. A successor keeps that of its first ancestor.
    pub fn token_id(&self, own: &GroupId) -> Digest {
        *self.ancestors().first().unwrap_or(own)
    }

    fn continued_by(&mut self, attempt: Attempt) -> Option<&mut Arrival> {
        self.arrival.as_mut().filter(|it| {
            (it.ancestors.is_empty() || planted("aborts-when-open"))
                && (it.round == attempt.round || planted("any-round"))
                && it.source.is_none_or(|source| source == attempt.seal)
        })
    }
}

impl<S: State> Content<S> {
    pub(super) fn blocks(&self, schema: Fingerprint, operation: &S::Operation<'_>) -> bool {
        self.succession.is_closed()
            || self.has_forgotten(schema) && !planted("forgotten-type")
            || self.succession.is_full && S::grows(operation)
    }

    pub fn has_forgotten(&self, schema: Fingerprint) -> bool {
        self.succession.retyped > 0 && !self.schemas.knows(schema)
    }

    /// Returns what the successor of this collection, whose id is `own`, takes over with `entries`.
    pub fn legacy(&self, own: GroupId, entries: u64) -> Legacy {
        let (timers, mut ancestors) = (self.state.timers(), self.succession.ancestors().to_vec());
        ancestors.truncate(MAX_ANCESTORS - 1);
        ancestors.push(own);
        Legacy {
            entries,
            ancestors,
            fences: self.fences.saved(),
            token: timers.map_or(0, |timers| timers.token(self.version)),
            epoch_age: timers.and_then(super::Timers::epoch_age),
        }
    }

    fn forget_types(&mut self) {
        self.schemas = Schemas::default();
        self.succession.retyped = self.succession.retyped.saturating_add(1);
    }

    fn empty(&mut self, notes: &mut Notes) {
        notes.clear(&self.state);
        self.state.clear();
    }

    /// Returns `None` if the transition has no effect.
    pub(super) fn transition(
        &mut self,
        transition: Transition<'_, S::Operation<'_>>,
        cx: Cx,
        notes: &mut Notes,
    ) -> Option<()> {
        let require = |condition: bool| condition.then_some(());
        let (now, len) = (&mut self.succession, self.state.len() as u64);
        let round = now.transitions;
        match transition {
            Transition::Prepare(from) => {
                require(len == 0 && now.seal.is_none() || planted("prepares-any"))?;
                // The program may have corrected the predecessor's types.
                require(
                    now.arrival
                        .as_ref()
                        .is_none_or(|it| it.from != from && it.source.is_none()),
                )?;
                now.arrival = Some(Arrival {
                    from,
                    round,
                    source: None,
                    copied: 0,
                    aborted: None,
                    ancestors: Vec::new(),
                    is_confirmed: false,
                });
                self.forget_types();
            }
            Transition::Seal { after, seal } => {
                require(
                    now.seal.is_none() && !now.is_arriving() && after == now.transitions
                        || planted("seals-again"),
                )?;
                now.seal = Some(seal);
            }
            Transition::Copy {
                attempt,
                offset,
                count,
                schema,
                operations,
            } => {
                let arrival = now.continued_by(attempt)?;
                require(arrival.copied == offset || planted("any-offset"))?;
                (arrival.source, arrival.copied) =
                    (Some(attempt.seal), offset.saturating_add(count));
                if !self.schemas.knows(schema.fingerprint) {
                    self.schemas.declare(&schema);
                }
                for operation in operations {
                    self.state.apply(
                        operation,
                        Cx {
                            schema: schema.fingerprint,
                            ..cx
                        },
                        notes,
                    );
                }
            }
            Transition::Open(attempt, legacy) => {
                let arrival = now.continued_by(attempt)?;
                require(
                    len == legacy.entries && (1..=MAX_ANCESTORS).contains(&legacy.ancestors.len()),
                )?;
                (arrival.source, arrival.ancestors) = (Some(attempt.seal), legacy.ancestors);
                self.fences.inherit(legacy.fences);
                if let Some(timers) = self.state.timers_mut() {
                    timers.inherit(legacy.token, legacy.epoch_age, cx);
                }
            }
            Transition::Abort(attempt) => {
                let arrival = now.continued_by(attempt)?;
                (arrival.round, arrival.aborted) = (round, Some(attempt.seal));
                (arrival.source, arrival.copied) = (None, 0);
                self.empty(notes);
                self.forget_types();
                self.forget_inherited_ids();
            }
            Transition::Resolve(id, phase) => {
                let seal = now.seal.filter(|it| {
                    it.id == id && it.phase == Phase::Pending || planted("lifts-any-seal")
                })?;
                now.seal = phase.map(|phase| Seal { phase, ..seal });
            }
            Transition::Confirm => {
                require(now.has_arrived())?;
                now.arrival.as_mut()?.is_confirmed = true;
            }
            Transition::Discard => {
                require(now.seal?.phase != Phase::Pending)?;
                self.empty(notes);
            }
            Transition::Retype(schema) => {
                require(len == 0 && !now.is_closed() || planted("retypes-any"))?;
                self.forget_types();
                self.schemas.declare(&schema);
            }
            Transition::Full(is_full) => now.is_full = is_full,
            Transition::Ids(attempt, keys) => {
                now.continued_by(attempt)?.source = Some(attempt.seal);
                self.inherit_ids(keys, cx);
            }
        }
        self.succession.transitions = round.saturating_add(1);
        Some(())
    }
}

#[test]
fn commands_are_pinned() {
    use super::snapshot::{Command, encode};
    let (id, schema) = (Digest::hash(b"id"), super::Schema::of::<u8>());
    let attempt = Attempt { round: 1, seal: id };
    let all = [
        Transition::Prepare(id),
        Transition::Seal {
            after: 2,
            seal: Seal {
                id,
                successor: Digest::zero(),
                phase: Phase::Stray,
            },
        },
        Transition::Copy {
            attempt,
            offset: 3,
            count: 4,
            schema: schema.declared(),
            operations: vec![5u8],
        },
        Transition::Open(attempt, Legacy::default()),
        Transition::Abort(attempt),
        Transition::Resolve(id, Some(Phase::Complete)),
        Transition::Confirm,
        Transition::Discard,
        Transition::Retype(schema.declared()),
        Transition::Full(true),
    ];
    let pinned = crate::pin(all.map(|it| encode(&Command::Transition(it)).unwrap()));
    assert_eq!(pinned, "8edbdd5d2b34e185");
}

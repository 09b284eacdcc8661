//! [`History`]: the verified successor records of one instance.

use {
    super::{
        error::SuccessorError,
        fingerprint::{DeploymentId, Fingerprint, Intent},
        successor::Successor,
    },
    mosaik_peers::peer::PeerEntry,
    std::collections::{BTreeMap, btree_map::Entry},
};

/// Maximum number of steps that are kept, besides those of deployments that this node is bound to.
/// Only the operator can add steps.
const MAX_STEPS: usize = 1_024;

/// What is known about the successor of one deployment.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// The record that was seen first.
    pub(super) record: Successor,
    /// A record that contradicts it.
    pub(super) conflicting: Option<Successor>,
}

impl Step {
    pub(super) fn conflict(&self) -> Option<[Successor; 2]> {
        Some([self.record.clone(), self.conflicting.clone()?])
    }
}

/// The steps, by the epoch and the id of the deployment that they replace.
#[derive(Debug, Default)]
pub(super) struct History(BTreeMap<(u32, DeploymentId), Step>);

impl History {
    pub(super) fn after(&self, fingerprint: &Fingerprint) -> Option<&Step> {
        self.0.get(&(fingerprint.epoch(), fingerprint.id()))
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = (&(u32, DeploymentId), &Step)> {
        self.0.iter()
    }

    /// Returns the known step for the deployment that `record` replaces.
    pub(super) fn step_of(&self, record: &Successor) -> Option<&Step> {
        self.0.get(&key(record)?)
    }

    /// Adds a verified record. The step that replaces the deployment `own` is added even if the
    /// history is full.
    pub(super) fn add(&mut self, record: Successor, own: Option<DeploymentId>) {
        let has_capacity = self.0.len() < MAX_STEPS || own == Some(record.from());
        match self
            .0
            .entry(key(&record).expect("a verified epoch is not 0"))
        {
            Entry::Vacant(entry) if has_capacity => {
                let conflicting = None;
                entry.insert(Step {
                    record,
                    conflicting,
                });
            }
            Entry::Occupied(entry) if entry.get().record.contradicts(&record) => {
                entry.into_mut().conflicting.get_or_insert(record);
            }
            _ => {}
        }
    }

    /// Verifies and adds the records that a peer advertises.
    ///
    /// Stops at the first invalid record, which an honest peer never has. A forger thus costs one
    /// signature check for each version of its entry, which is as much as the entry itself costs.
    pub(super) fn read(
        &mut self,
        peer: &PeerEntry,
        intent: &Intent,
        own: Option<DeploymentId>,
    ) -> Result<(), SuccessorError> {
        for record in Successor::all_of(peer, intent.id()) {
            let is_known =
                |step: &Step| step.conflicting.is_some() || !step.record.contradicts(&record);
            if !self.step_of(&record).is_some_and(is_known) {
                record.verify_for(intent)?;
                self.add(record, own);
            }
        }
        Ok(())
    }
}

fn key(record: &Successor) -> Option<(u32, DeploymentId)> {
    Some((record.epoch().checked_sub(1)?, record.from()))
}

//! [`Permits`]: the servers' verdicts on which services may use this node's streams and functions (ADR 75).
//!
//! Only servers hold grants. A node asks once for each service, right and name, and again when a server's notice shows
//! another revision. A verdict lasts until a server replaces it. Sending the questions is left to the keepers' client.

use {
    super::{Access, Refused},
    crate::tickets::Changes,
    mosaik_primitives::Digest,
    mosaik_state::cluster::grants::{Need, Target},
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
    tokio::{sync::Notify, time::Instant},
};

/// The most questions in one request.
pub const MAX_QUESTIONS: usize = 256;
const MAX_PERMITS: usize = 65_536;

/// Asks whether a service has a right on a stream or function.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Question {
    pub service: String,
    pub need: Need,
    pub(super) id: Digest,
    /// The asking node's name for the id, or empty. The answer applies only to that node, so
    /// servers need not check the name.
    pub(super) name: String,
}

impl Question {
    pub fn target(&self) -> Target {
        Target::exchanged(&self.id, &self.name)
    }
}

/// A server's answers, in the order of the questions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Verdicts {
    pub revision: u64,
    pub are_granted: Vec<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Permit {
    /// No server has answered since this time.
    Asked(Instant),
    Granted,
    Denied,
}

struct Entry {
    permit: Permit,
    /// The revision of the grants on which the verdict is based.
    revision: Option<u64>,
    is_due: bool,
}

#[derive(Default)]
pub(super) struct Permits {
    entries: Mutex<BTreeMap<Question, Entry>>,
    due: Notify,
    /// Fires when a verdict has changed.
    pub(super) changes: Changes,
}

impl Permits {
    /// Returns the latest verdict. A new question is queued for the servers.
    pub(super) fn look_up(&self, question: &Question) -> Permit {
        let mut entries = self.entries.lock();
        if let Some(known) = entries.get(question) {
            return known.permit;
        }
        let is_full = entries.len() >= MAX_PERMITS;
        if is_full {
            entries.clear();
        }
        let entry = Entry {
            permit: Permit::Asked(Instant::now()),
            revision: None,
            is_due: true,
        };
        let permit = entries.entry(question.clone()).or_insert(entry).permit;
        drop(entries);
        self.due.notify_one();
        if is_full {
            // Revalidate the admitted peers, so that their questions are asked again. Otherwise no
            // revocation would reach them.
            self.changes.tell();
        }
        permit
    }

    /// Queues every question again whose verdict is from another revision. That includes higher
    /// ones, because a restore lowers the revision.
    pub(super) fn requeue_outdated(&self, revision: u64) {
        for entry in self.entries.lock().values_mut() {
            if entry.revision != Some(revision) {
                entry.is_due = true;
                self.due.notify_one();
            }
        }
    }
}

impl Access {
    /// Waits for questions, whose outcome the caller must pass to [`settle`](Self::settle).
    pub async fn questions(&self) -> Vec<Question> {
        loop {
            let questions: Vec<_> = (self.permits.entries.lock().iter_mut())
                .filter_map(|(question, entry)| {
                    core::mem::take(&mut entry.is_due).then(|| question.clone())
                })
                .take(MAX_QUESTIONS)
                .collect();
            if !questions.is_empty() {
                return questions;
            }
            self.permits.due.notified().await;
        }
    }

    /// Stores a server's verdicts, and returns `true`. Without valid verdicts, queues the questions
    /// again and returns `false`.
    pub fn settle(&self, questions: &[Question], verdicts: Option<Verdicts>) -> bool {
        let verdicts = verdicts.filter(|answer| answer.are_granted.len() == questions.len());
        let (only_reports, mut has_changed) = (!self.enforces_exchanges(), false);
        let mut entries = self.permits.entries.lock();
        for (at, question) in questions.iter().enumerate() {
            let Some(entry) = entries.get_mut(question) else {
                continue;
            };
            let Some(verdicts) = &verdicts else {
                entry.is_due = true;
                continue;
            };
            let permit = if verdicts.are_granted[at] {
                Permit::Granted
            } else {
                Permit::Denied
            };
            entry.revision = Some(verdicts.revision);
            if core::mem::replace(&mut entry.permit, permit) != permit {
                has_changed = true;
                if only_reports && permit == Permit::Denied {
                    warn!("would refuse: {}", self.permit_refusal(question).reason());
                }
            }
        }
        drop(entries);
        if has_changed {
            self.permits.changes.tell();
        }
        verdicts.is_some()
    }

    pub(super) fn permit_refusal(&self, question: &Question) -> Refused {
        self.grant_refusal(&question.service, question.need, &question.target())
    }

    /// Returns the grants that peers of this node's streams and functions have lacked, and still lack.
    pub(super) fn missing_permits(&self, max: usize) -> Vec<Refused> {
        let entries = self.permits.entries.lock();
        let denied = entries
            .iter()
            .filter(|(_, entry)| entry.permit == Permit::Denied);
        denied
            .take(max)
            .map(|(question, _)| self.permit_refusal(question))
            .collect()
    }
}

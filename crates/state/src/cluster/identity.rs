//! Clusters, epochs and generations, and what clients and servers conclude from them.

use {
    crate::{
        collections::planted::planted,
        request::{NoObject, Refusal},
    },
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// The span from one recovery or restore of a cluster to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// Orders epochs, in Unix milliseconds. Zero until the first epoch has begun.
    pub time: u64,
    /// The start of the registry's lineage. Data never goes back while this stays the same.
    pub id: u64,
}

/// The place in the registry's history at which an object was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Generation {
    pub epoch: u64,
    pub index: u64,
}

impl Generation {
    /// The generation of data that is older than its record: adopted, or created before the first epoch.
    pub const ADOPTED: Self = Self { epoch: 0, index: 0 };
}

/// Says which data a message is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub cluster: u64,
    pub epoch: Epoch,
    pub generation: Option<Generation>,
}

impl Stamp {
    /// Returns whether this data has every write that was acknowledged under `earlier`.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.cluster == earlier.cluster
            && (self.epoch.id == earlier.epoch.id || planted("continues-any-epoch"))
            && (earlier.generation.is_none()
                || self.generation == earlier.generation
                || planted("continues-any-generation"))
    }

    /// Succeeds if a server with this stamp may answer a client that has `expected` the other one.
    pub fn meets(&self, expected: &Self, is_handshake: bool) -> Result<(), Refusal<NoObject>> {
        self.follows(expected)?;
        if is_handshake || self.continues(expected) {
            Ok(())
        } else {
            Err(Refusal::temporary("the data has been restored or replaced"))
        }
    }

    /// Succeeds if a client that has seen `earlier` may use the server with this stamp.
    pub fn follows(&self, earlier: &Self) -> Result<(), Distrust> {
        let (ours, theirs) = (earlier.epoch, self.epoch);
        if self.cluster != earlier.cluster && !planted("any-cluster") {
            Err(Distrust::OtherCluster {
                ours: earlier.cluster,
                theirs: self.cluster,
            })
        } else if ours.time > 0
            && theirs.id != ours.id
            && theirs.time <= ours.time
            && !planted("any-epoch")
        {
            Err(Distrust::EarlierEpoch)
        } else {
            Ok(())
        }
    }
}

/// Why a client does not use a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distrust {
    OtherCluster { ours: u64, theirs: u64 },
    EarlierEpoch,
    Unidentified,
}

impl fmt::Display for Distrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster { ours, theirs } => write!(f,
                "wrong cluster: this node uses cluster {ours:016x}, but the servers in reach are cluster {theirs:016x}. \
                 Start its servers with their data directories. To change clusters, correct --cluster (MOSAIK_CLUSTER), or restart this program"),
            Self::EarlierEpoch => f.write_str(
                "outdated servers: those in reach have the data from before a recovery or restore that this node has seen. \
                 Start the servers that continued the cluster"),
            Self::Unidentified => f.write_str(
                "the server does not state its cluster, because it has not joined one yet"),
        }
    }
}

/// The cluster that a node uses, and the latest epoch that it has seen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trust {
    seen: Option<Stamp>,
    is_pinned: bool,
}

impl Trust {
    pub fn new(pinned: Option<u64>) -> Self {
        Self {
            seen: pinned.map(|cluster| Stamp {
                cluster,
                epoch: Epoch::default(),
                generation: None,
            }),
            is_pinned: pinned.is_some(),
        }
    }

    pub const fn seen(&self) -> Option<Stamp> {
        self.seen
    }

    pub const fn is_pinned(&self) -> bool {
        self.is_pinned
    }

    /// Returns the stamp for a request of the handle with this history. Fails if the handle needs a
    /// new handshake, because another handle has seen a later epoch.
    pub fn expectation(
        &self,
        history: &History,
        is_handshake: bool,
    ) -> Result<Option<Stamp>, Distrust> {
        let generation = history.stamp.and_then(|stamp| stamp.generation);
        let latest = self.seen.map(|seen| Stamp { generation, ..seen });
        match history.stamp.zip(latest) {
            Some((own, latest)) if !is_handshake => own.follows(&latest).map(|()| Some(own)),
            _ => Ok(latest),
        }
    }

    /// Checks the stamp of a server's reply. The first one decides the cluster.
    pub fn accept(&mut self, stamp: Option<Stamp>) -> Result<(), Distrust> {
        let time = self.seen.map_or(0, |seen| seen.epoch.time);
        let Some(stamp) = stamp else {
            // Only a server that has not joined a cluster states none.
            return if (self.is_pinned || time > 0) && !planted("unidentified") {
                Err(Distrust::Unidentified)
            } else {
                Ok(())
            };
        };
        self.seen.map_or(Ok(()), |seen| stamp.follows(&seen))?;
        if stamp.epoch.time >= time {
            self.seen = Some(Stamp {
                generation: None,
                ..stamp
            });
        }
        Ok(())
    }
}

/// The data that one handle has used.
#[derive(Clone, Copy, Debug, Default)]
pub struct History {
    pub stamp: Option<Stamp>,
    /// How often that data has been replaced, by a recovery, a restore or a drop.
    pub resets: u64,
}

impl History {
    /// Adopts the stamp of a handshake, and returns whether the data has been replaced.
    pub fn greeted(&mut self, stamp: Option<Stamp>) -> bool {
        let is_reset = !self.answered(stamp);
        if is_reset {
            (self.stamp, self.resets) = (stamp, self.resets + 1);
        }
        is_reset
    }

    /// Returns whether a reply is about this handle's data.
    pub fn answered(&mut self, stamp: Option<Stamp>) -> bool {
        let Some(mut stamp) = stamp else { return true };
        // Keep the known generation if the reply has none. It may be a late reply from before the
        // object's first write.
        let known = self.stamp.filter(|known| known.epoch.id == stamp.epoch.id);
        stamp.generation = stamp
            .generation
            .or(known.and_then(|known| known.generation));
        let continues = self.stamp.is_none_or(|known| stamp.continues(&known));
        if continues {
            self.stamp = Some(stamp);
        }
        continues
    }
}

/// What a server publishes about its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The start of the registry's first lineage.
    pub cluster: u64,
    pub founded_at: u64,
    pub epoch: Epoch,
}

/// How another server's cluster and epoch relate to this server's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    Same,
    YoungerCluster,
    OlderCluster,
    EarlierEpoch,
    LaterEpoch,
}

impl Identity {
    pub const fn stamp(&self, generation: Option<Generation>) -> Stamp {
        Stamp {
            cluster: self.cluster,
            epoch: self.epoch,
            generation,
        }
    }

    /// Sorts the cluster that was founded first to the front.
    pub const fn seniority(&self) -> (u64, u64) {
        (self.founded_at, self.cluster)
    }

    pub fn relation(&self, other: &Self) -> Relation {
        match (
            self.cluster == other.cluster,
            self.epoch.id == other.epoch.id,
        ) {
            (false, _) if other.seniority() < self.seniority() => Relation::OlderCluster,
            (false, _) => Relation::YoungerCluster,
            (true, true) => Relation::Same,
            (true, false) if other.epoch.time > self.epoch.time => Relation::LaterEpoch,
            (true, false) => Relation::EarlierEpoch,
        }
    }
}

impl Relation {
    /// Returns whether a server refuses new clients while such servers have a majority, and are in
    /// contact.
    pub fn suspends(self) -> bool {
        match self {
            Self::Same => false,
            Self::YoungerCluster => planted("yields-to-younger"),
            Self::OlderCluster => !planted("ignores-older"),
            Self::EarlierEpoch | Self::LaterEpoch => !planted("both-epochs-serve"),
        }
    }
}

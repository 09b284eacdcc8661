//! [`Stall`]: why a group cannot continue.

use {
    super::status::Role,
    core::fmt,
    mosaik_peers::util::{GroupId, NetworkId, PeerId, texts::VOTERS_MISSING},
    mosaik_primitives::ShortFmtExt,
};

/// Why a group cannot commit commands. Its `Display` names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stall {
    /// The id of the stalled group.
    pub group: GroupId,
    /// The network of the group.
    pub network: NetworkId,
    /// The voters that this member cannot reach, or that came back without their data. Empty if
    /// this member has not been able to learn who votes.
    pub missing: Vec<PeerId>,
    /// The number of voters, including the missing ones.
    pub voters: usize,
    /// How many more writers (nodes that may write and vote) must start for the group to resume
    /// without an operator's help. Zero if starting new writers would not end the stall.
    pub writers_needed: usize,
    /// How many of the missing voters are running, but lost their vote because they started from a
    /// backup or without their data.
    pub restarted: usize,
    /// Set if some members run from a restored backup and others from the original data. Holds a
    /// member of the restored side (its leader, unless voters are missing), then the leader of the
    /// original side.
    pub restore_conflict: Option<Box<(PeerId, PeerId)>>,
    /// The id of a process on this machine that holds the group's state but does not answer. This
    /// member has no state yet, and waits for that process instead of starting the group empty.
    pub silent_process: Option<u32>,
    /// Set if this node's disk is full: how much space must be freed. Until then this node refuses
    /// commands but answers queries, and other members may continue without it.
    pub needed_bytes: Option<u64>,
    /// Whether this node fails its own network-wide ticket
    /// requirement. The missing members may then
    /// be running, and refusing this node.
    pub lacks_ticket: bool,
    /// Why credentials or releases keep this node apart from the missing voters, with the remedy.
    pub(crate) refusal: Option<Box<str>>,
    /// Whether the group is in a trust zone, where only the owner can recover it.
    pub(crate) is_guarded: bool,
    /// Whether the group is under keepers.
    pub(crate) is_kept: bool,
    /// What this member was doing when the stall was found.
    pub(crate) role: Role,
    /// Whether this node abstains because the end of its journal was damaged.
    pub(crate) is_damaged: bool,
    /// Whether a keeper that is to hold the group is not connected, and so may have its state.
    pub(crate) lacks_keeper: bool,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(bytes) = self.needed_bytes {
            return write!(
                f,
                "the disk of this node's data directory is full: it serves reads, and accepts writes \
                 again once at least {} MiB are freed",
                bytes >> 20
            );
        }
        f.write_str("the group cannot continue: ")?;
        if let Some(refusal) = &self.refusal {
            return write!(f, "{refusal} Do not recover the group before that");
        }
        if self.lacks_ticket {
            f.write_str(
                "this node has no valid ticket for its network, so the other members probably refuse \
                 it. Give it valid credentials, or add a ticket with `Discovery::add_ticket`, before you do \
                 anything else. If they require no ticket: ",
            )?;
        }
        // Name the network too, because groups in different networks can have the same id.
        let (group, network) = (self.group.short(), self.network.short());
        let remedy = if self.is_guarded {
            "have the zone's owner run `mosaik zone recover`".to_owned()
        } else if self.is_kept {
            format!("run `mosaik keeper recover -n {network}`")
        } else {
            format!("run `mosaik group recover {group} -n {network}`")
        };
        if let Some(process) = self.silent_process.filter(|_| self.is_kept) {
            return write!(
                f,
                "process {process} on this machine holds its state, but does not answer or has not admitted this node. \
                 `mosaik inspect -n {network}` shows the problems of both"
            );
        }
        if let Some(process) = self.silent_process {
            return write!(
                f,
                "process {process} on this machine holds its state but does not answer. If it requires \
                 credentials or tickets, give this node valid ones. It may only be busy, so this node waits for it. \
                 If `ps {process}` shows that it is suspended, send it SIGCONT"
            );
        }
        if let Some((restored, earlier)) = self.restore_conflict.as_deref() {
            let (restored, earlier) = (restored.fmt_short(), earlier.fmt_short());
            if !self.missing.is_empty() {
                return write!(
                    f,
                    "this node follows a restored backup whose voters are missing, while {earlier} \
                     leads the data from before that restore. To use the earlier data, restart this \
                     node and all readers that saw the restore, without their data. To keep the \
                     restore, stop the earlier side and start the restored voters"
                );
            }
            return write!(
                f,
                "it runs twice, from a restored backup (leader {restored}) and from the data before \
                 that restore (leader {earlier}). The sides stay apart, and both refuse writes. Stop \
                 every node of one side; `mosaik group status -n {network}` lists them. Keep their data \
                 directories, which may hold writes that the other side lacks, and restart them with \
                 new ones. If the earlier side loses its majority first, its remaining nodes follow the \
                 backup and move their data to `set-aside/`"
            );
        }
        if self.is_kept && self.voters == 0 && self.role == Role::Joining {
            f.write_str(
                "the keepers' registry says that it exists, but no reachable member has its state. \
                 Start or reconnect the nodes that have it",
            )?;
            if !self.lacks_keeper {
                write!(
                    f,
                    ". None of its keepers has it. To start it empty instead, run \
                     `mosaik group recover {group} -n {network}`"
                )?;
            }
            return Ok(());
        }
        // Recovering a group whose members are only slow would fork it. A zone needs its owner's
        // order even if all members are there.
        if !self.is_guarded && self.missing.is_empty() && self.writers_needed == 0 {
            let cause = match self.role {
                _ if self.is_damaged => "this node is fetching what its damaged journal lacks",
                Role::Merging => "it is merging into another side, which has not answered yet",
                Role::Joining => "the members that have its state know no leader yet",
                _ if self.is_kept => "a majority of the voters is connected, but has no leader yet",
                _ => "no voter is missing, but they have not elected a leader yet",
            };
            write!(
                f,
                "{cause}. Members may only be busy, so check their load and disks, and \
                 `mosaik group status -n {network}`"
            )?;
            if self.role == Role::Joining {
                write!(
                    f,
                    ". Only if it shows that a majority is gone for good, {remedy}"
                )?;
            }
            return Ok(());
        }
        if self.is_guarded && self.voters == 0 {
            return write!(
                f,
                "no reachable member has its state, and the zone does not permit it to start empty. \
                 Start or reconnect its members. If they are gone for good, {remedy}"
            );
        }
        if self.is_damaged {
            f.write_str(
                "the end of this node's journal was damaged, so it does not vote until it has the \
                 other voters' log: ",
            )?;
        }
        if self.missing.is_empty() {
            f.write_str("too few voters are reachable")?;
        } else {
            let names = self.missing.iter().map(|peer| peer.fmt_short().to_string());
            let names = names.collect::<Vec<_>>().join(", ");
            let (missing, voters) = (self.missing.len(), self.voters);
            write!(f, "{missing} of {voters} {VOTERS_MISSING} ({names})")?;
        }
        if let restarted @ 1.. = self.restarted {
            write!(
                f,
                ", including {restarted} that restarted from a backup or without data"
            )?;
        }
        match self.writers_needed {
            0 if !self.is_kept && self.voters == 2 && self.missing.len() == 1 => f.write_str(
                ". If that voter was the follower and one voter is enough, the leader continues alone \
                 within about 10 s. If the stall lasts longer, start or reconnect that voter. If it is \
                 gone for good,",
            )?,
            0 if self.is_guarded => f.write_str(
                ". Reconnect them if they are running. A voter that restarts has lost its vote, so if \
                 they have stopped, start them with their disks and",
            )?,
            0 => f.write_str(". Start or reconnect them. If they are gone for good,")?,
            1 => f.write_str(". Start one more voting writer (a keeper), or")?,
            n => write!(f, ". Start {n} more voting writers (keepers), or")?,
        }
        write!(f, " {remedy}")?;
        if self.is_kept {
            f.write_str(" on a server that holds the group")?;
        } else if !self.is_guarded {
            f.write_str(" on a machine where a voting writer runs")?;
        }
        Ok(())
    }
}

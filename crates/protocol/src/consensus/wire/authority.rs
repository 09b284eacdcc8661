//! [`Authority`]: which messages require write permission.
//!
//! A group can admit read-only members. The core treats all members alike, so the driver must drop
//! their messages if these would append commands or could make the sender a voter or leader.

use crate::consensus::{
    membership::Preference,
    message::{Body, Message},
};

/// The permission that the sender of a message needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority {
    /// Any member may send the message.
    Member,
    /// Requires write permission. If a read-only member sends the message, it is ignored, but
    /// the sender is not considered to be misbehaving.
    Writer,
    /// Requires write permission. A read-only member that sends the message is misbehaving.
    OnlyWriter,
}

impl Message {
    /// Marks the sender as a read-only member, so that the core trusts neither the sender's copy of
    /// the state nor its reports about other members.
    pub fn distrust(&mut self) {
        if let Body::Hello(hello) = &mut self.body {
            hello.profile.trusted = false;
        }
    }

    /// Returns the permission that the driver must check before passing this message to the core.
    pub fn authority(&self) -> Authority {
        let reads_only = |preference: &Preference| *preference == Preference::Observer;
        match &self.body {
            Body::Forward(_)
            | Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Snapshot(_)
            | Body::Forgot { .. }
            | Body::Genesis(_)
            | Body::PreVote { .. }
            | Body::Vote { .. }
            | Body::TimeoutNow
            | Body::Removed => Authority::OnlyWriter,
            // Asking to be a voter requires write permission. A request without it is not treated
            // as misbehaviour, because the sender may have gained the permission without this node
            // knowing yet.
            Body::Hello(hello) if !reads_only(&hello.preference) => Authority::Writer,
            Body::Hello(hello) if hello.leader == Some(self.from) => Authority::OnlyWriter,
            Body::Join { preference, .. } if !reads_only(preference) => Authority::Writer,
            Body::Leave { member } if *member != self.from => Authority::Writer,
            // In a merge, only members with write permission resubmit commands. Read-only members
            // may send only an empty `Resubmit`, which queries the progress of the merge.
            Body::Resubmit(resubmit) if !resubmit.commands.is_empty() => Authority::Writer,
            Body::Foreign { .. }
            | Body::Farewell { .. }
            | Body::Copy { .. }
            | Body::CopySnapshot(_)
            | Body::Outlived { .. }
            | Body::GenesisAnswer { .. }
            | Body::PreVoteAnswer { .. }
            | Body::VoteAnswer { .. }
            | Body::ForwardAnswer(_)
            | Body::ReadIndexAnswer { .. }
            | Body::ResubmitAnswer { .. } => Authority::Writer,
            Body::Hello(_)
            | Body::Join { .. }
            | Body::Leave { .. }
            | Body::Resubmit(_)
            | Body::AppendAck { .. }
            | Body::AppendReject { .. }
            | Body::HeartbeatAck { .. }
            | Body::ReadIndex { .. }
            | Body::CopyRequest { .. }
            | Body::Ping
            | Body::Pong => Authority::Member,
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::consensus::{
            ids::{Lineage, Member, PeerKey, Term},
            message::{Forward, Hello},
        },
    };

    // Guarantees: T1
    #[test]
    fn readers_cannot_write_or_lead() {
        let (me, other) = (
            Member::new(PeerKey([1; 32]), 1),
            Member::new(PeerKey([2; 32]), 1),
        );
        let asks = |body| {
            let message = Message {
                lineage: Lineage([7; 32]),
                from: me,
                to: other,
                term: Term::ZERO,
                body,
            };
            message.authority()
        };
        let hello = |preference, leader| {
            Body::Hello(Box::new(Hello {
                preference,
                leader,
                ..Hello::default()
            }))
        };
        let (observer, voter) = (Preference::Observer, Preference::Normal);
        assert_eq!(asks(hello(observer, Some(other))), Authority::Member);
        assert_eq!(asks(hello(observer, Some(me))), Authority::OnlyWriter);
        assert_eq!(asks(hello(voter, None)), Authority::Writer);
        let join = |preference| Body::Join {
            member: me,
            preference,
        };
        assert_eq!(asks(join(observer)), Authority::Member);
        assert_eq!(asks(join(voter)), Authority::Writer);
        assert_eq!(asks(Body::Leave { member: other }), Authority::Writer);
        let forward = Forward {
            after: 0,
            first: 1,
            commands: Vec::new(),
        };
        assert_eq!(asks(Body::Forward(forward)), Authority::OnlyWriter);
        assert_eq!(asks(Body::TimeoutNow), Authority::OnlyWriter);
    }
}

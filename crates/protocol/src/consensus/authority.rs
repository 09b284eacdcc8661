//! [`Authority`]: which messages mean something only where their sender may write.
//!
//! A group can let members in that may only read. The core treats all members alike, so whoever hands
//! it a message has to hold back what such a member may not say: what puts commands into the log, and
//! what could make it a voter or leader, which would let it do that.

use super::{
    membership::Preference,
    message::{Body, Message},
};

/// What a message asks of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority {
    /// To be a member.
    Member,
    /// To be one that may write. Others say it in good faith, and are not listened to.
    Writer,
    /// To be one that may write. No correct member that may only read says it.
    OnlyWriter,
}

impl Message {
    /// Marks the message as coming from a member that may only read, whose copy of the state and
    /// whose word about others must not be relied on.
    pub fn distrust(&mut self) {
        if let Body::Hello(hello) = &mut self.body
            && let Some(profile) = &mut hello.profile
        {
            profile.trusted = false;
        }
    }

    /// What has to be known of the sender before the message is handed to a core.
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
            // What it is going to be allowed may not be known here yet.
            Body::Hello(hello) if !reads_only(&hello.preference) => Authority::Writer,
            Body::Hello(hello) if hello.leader == Some(self.from) => Authority::OnlyWriter,
            Body::Join { preference, .. } if !reads_only(preference) => Authority::Writer,
            Body::Leave { member } if *member != self.from => Authority::Writer,
            // Whoever may write hands the same commands over. Others only ask how far they are.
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

    #[test]
    fn who_may_only_read_can_neither_write_nor_come_to_lead() {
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

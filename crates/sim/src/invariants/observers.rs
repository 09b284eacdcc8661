//! Observers never lead, vote, campaign, become voters or resubmit commands.

use {
    super::{Fact, Scene, Stateless, Subject},
    crate::chronicle::membership_of,
    mosaik_protocol::consensus::{Body, Preference, Write},
};

pub(super) const INVARIANT: Stateless = Stateless("observers never vote or lead", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, _: &Scene<'_>) -> Result<(), String> {
    if subject.preference != Preference::Observer {
        return Ok(());
    }
    match fact {
        Fact::Leads => Err("leads, though it is an observer".to_owned()),
        Fact::Sends(message) => match &message.body {
            Body::Resubmit(batch) if !batch.commands.is_empty() => {
                Err("resubmits commands, though it is an observer".to_owned())
            }
            Body::Vote { .. }
            | Body::PreVote { .. }
            | Body::VoteAnswer { granted: true }
            | Body::PreVoteAnswer { granted: true, .. }
            | Body::GenesisAnswer { granted: true }
            | Body::Genesis(_) => Err(format!(
                "sends {:?}, though it is an observer",
                message.body
            )),
            _ => Ok(()),
        },
        Fact::Writes {
            write: Write::Append(entries),
            ..
        } => {
            let voter = entries
                .iter()
                .filter_map(membership_of)
                .any(|members| members.is_voter(&subject.member));
            if voter {
                Err("is a voter, though it is an observer".to_owned())
            } else {
                Ok(())
            }
        }
        _ => Ok(()),
    }
}

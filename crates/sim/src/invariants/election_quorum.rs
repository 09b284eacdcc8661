//! Every leader has persisted votes from a majority, and no member votes twice in a term.

use {
    super::{Fact, Scene, Stateless, Subject},
    crate::chronicle::latest_membership,
};

pub(super) const INVARIANT: Stateless = Stateless(
    "a leader has a majority of durable votes, one per voter",
    see,
);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    let votes = &scene.chronicle.votes;
    match fact {
        Fact::Synced => {
            let hard = &subject.durable.hard;
            let place = (hard.member, hard.lineage, hard.term);
            // After damage, a member cannot know its vote, and gives it to nobody else.
            let has_forgotten = hard.vote.is_none_or(|vote| vote == hard.member)
                && scene
                    .undamaged(hard.member)
                    .any(|image| image.hard.term >= hard.term);
            match (votes.get(&place), hard.vote) {
                _ if has_forgotten => Ok(()),
                (Some(before), now) if now != Some(*before) => Err(format!(
                    "voted for {before} in term {} and now stores {now:?}",
                    hard.term
                )),
                _ => Ok(()),
            }
        }
        Fact::Leads => {
            let Some(members) = latest_membership(subject.written) else {
                return Err("leads without a membership".to_owned());
            };
            let voted = |voter: &_| {
                votes.get(&(*voter, subject.lineage, subject.term)) == Some(&subject.member)
            };
            if members.is_quorum(voted) {
                return Ok(());
            }
            let for_it: Vec<_> = members.voters().iter().filter(|v| voted(v)).collect();
            Err(format!(
                "leads term {} with votes from {for_it:?} out of {:?}",
                subject.term,
                members.voters()
            ))
        }
        _ => Ok(()),
    }
}

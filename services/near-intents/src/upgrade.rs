//! Upgrades the auction's rules when a client first needs that, and every member can follow.

use {
    crate::{Failure, council::Council, machine::Proposal},
    mosaik::{Tag, groups::Standing},
    near_intents_core::{Refusal, Verified, auction::Command},
    std::time::Duration,
};

/// The tag of nodes that can apply [`Command::Upgrade`].
pub(crate) const TAG: &str = "near-intents.routes";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Makes sure that all members can apply `proposal`, or refuses it.
pub(crate) async fn prepare(
    council: &Council,
    proposal: &Proposal,
) -> Result<Result<(), Refusal>, Failure> {
    let feature = match proposal {
        Proposal::RoutedQuote(..) => "other_quote_hashes",
        _ if proposal.messages().iter().any(Verified::needs_upgrade) => "this form of message",
        _ => return Ok(Ok(())),
    };
    if !council.is_upgraded().await? && all_members_can_follow(council)? {
        council.execute(Command::Upgrade, TIMEOUT).await?;
    }
    if council.is_upgraded().await? {
        return Ok(Ok(()));
    }
    Ok(Err(Refusal::Unsupported(format!(
        "{feature}, until all auctioneers, gateways and relayers run a version that supports it"
    ))))
}

fn all_members_can_follow(council: &Council) -> Result<bool, Failure> {
    let (members, catalog) = (
        council.raft()?.status().members,
        council.discovery.catalog(),
    );
    Ok(!members.is_empty()
        && members.iter().all(|member| {
            match catalog.iter().find(|peer| *peer.id() == member.peer) {
                Some(peer) => peer.tags().contains(&Tag::from(TAG)),
                // A stopped auctioneer may return with its old version, and be needed for a majority.
                None => member.standing == Standing::Observer,
            }
        }))
}

//! Decides whether a client's message may be proposed, reading the chain where necessary.
//!
//! Only relayers talk to the chain. Other members ask for a reading through the group's log, which
//! authenticates both the request and the answer.

use {
    crate::{
        Failure,
        council::Council,
        machine::{Assessment, Proposal},
        market::Asset,
        quota::{self, Quota},
    },
    mosaik::UniqueId,
    near_intents_core::{
        Hash, Refusal, Signed, Verified,
        auction::{ChainCommand, Command, Needs},
        gas::TGAS,
    },
    std::time::{Duration, Instant},
};

/// How often a request for a reading is repeated, in case the active relayer has changed.
const REPEAT_INTERVAL: Duration = Duration::from_millis(1500);
/// How long to wait for a reading if the cache accepts the message anyway. The relayer's simulation
/// still protects the counterparty.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a reading otherwise. This covers a relayer's takeover, and is shorter than
/// the timeout of the SDK.
const REQUIRED_TIMEOUT: Duration = Duration::from_secs(20);
/// Clients read the salt from the newest block, which becomes final about this much later.
const FINALITY_DELAY: Duration = Duration::from_millis(2500);
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many of the market's tokens are read to find out whether an account has funds.
const MAX_LISTED_TOKENS: usize = 32;

/// When to read a message's accounts from the chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Read {
    /// Before accepting it, so that the client hears the contract's verdict at once.
    Always,
    /// Only if the cache refuses it. This keeps the RPC server out of the busy path.
    IfRefused,
}

/// Verifies a message's signature, and that the contract can parse it.
pub(crate) fn verify(signed: Signed) -> Result<Verified, Refusal> {
    let verified = Verified::new(signed)?;
    verified.check_format().map(|()| verified)
}

pub(crate) fn is_cancellation(message: &Verified) -> bool {
    message.payload().intents.is_empty()
}

/// Refuses a proposal that must stay out of the log, whatever the auction would say about it.
/// Upgrades the auction's rules if the proposal is the first to need that.
pub(crate) async fn screen(
    council: &Council,
    proposal: &Proposal,
) -> Result<Result<(), Refusal>, Failure> {
    let market = &council.market;
    let shard = match proposal {
        Proposal::Ask(request) => Ok(market.shards.of_pair(&request.asset_in, &request.asset_out)),
        Proposal::Publish(messages, _) if !messages.iter().all(is_cancellation) => {
            market.shard_of(messages)
        }
        // Quotes and cancellations belong wherever their subjects are.
        _ => Ok(market.shard_number()),
    };
    if shard != Ok(market.shard_number()) {
        return Ok(shard.and(Err(Refusal::AcrossShards)));
    }
    let gas = quota::transactions(proposal.messages()).max().unwrap_or(0);
    let (tgas, max) = (gas.div_ceil(TGAS), council.market.gas_tgas);
    if tgas > max {
        let why = format!("it needs about {tgas} Tgas, but a transaction gets at most {max}");
        return Ok(Err(Refusal::Unsupported(why)));
    }
    let needs_upgrade = matches!(proposal, Proposal::RoutedQuote(..))
        || proposal.messages().iter().any(Verified::needs_upgrade);
    if needs_upgrade && !council.is_upgraded().await? {
        council.execute(Command::Upgrade, UPGRADE_TIMEOUT).await?;
    }
    Ok(Ok(()))
}

/// Returns whether the auction would accept `proposal`. Fails if that depends on a chain that cannot
/// be read, or on a reading that exceeds the `quota`.
pub(crate) async fn check(
    council: &Council,
    proposal: &Proposal,
    read: Read,
    quota: &Quota,
) -> Result<Assessment, Failure> {
    let mut assessment = council.assess(proposal.clone()).await?;
    for attempt in 0..2 {
        let must_read = match &assessment.verdict {
            Ok(()) => read == Read::Always,
            Err(why) => why.may_be_stale(),
        };
        if !must_read || council.overview(0).await?.chain.is_none() {
            break;
        }
        let mut needs = council.needs(proposal.clone()).await?;
        if needs.calls() > Needs::MAX_CALLS {
            assessment.verdict = Err(Refusal::TooLarge);
            break;
        }
        // A cancellation names no token, so look for its signer's funds among the market's tokens.
        if let (None, [first, ..]) = (&assessment.funded, proposal.messages())
            && first.tokens().is_empty()
        {
            let listed = council.market.assets.iter().take(MAX_LISTED_TOKENS);
            (needs.account(&first.payload().signer_id).tokens).extend(listed.map(Asset::token));
        }
        let is_optional = assessment.verdict.is_ok();
        match quota.take_reading(needs.calls()).await {
            Ok(_permit) => want(council, needs, is_optional).await?,
            Err(_) if is_optional => {}
            Err(why) => return Err(why.into()),
        }
        assessment = council.assess(proposal.clone()).await?;
        if assessment.verdict != Err(Refusal::InvalidSalt) || read != Read::Always || attempt > 0 {
            break;
        }
        tokio::time::sleep(FINALITY_DELAY).await;
    }
    Ok(assessment)
}

/// Has a relayer read `needs` into the ledger.
async fn want(council: &Council, needs: Needs, is_optional: bool) -> Result<(), Failure> {
    let timeout = if is_optional {
        OPTIONAL_TIMEOUT
    } else {
        REQUIRED_TIMEOUT
    };
    let (id, begun) = (Hash(*UniqueId::random().as_bytes()), Instant::now());
    let mut answer = council.waiters.register(council.answer_id(id));
    let command = Command::Chain(ChainCommand::Want { id, needs });
    while let Some(left) = timeout.checked_sub(begun.elapsed()) {
        council.execute(command.clone(), left).await?;
        let answered = tokio::time::timeout(REPEAT_INTERVAL, answer.woken());
        if answered.await.is_ok() {
            return Ok(());
        }
        let chain = council.overview(0).await?.chain;
        if let Some(why) = chain.and_then(|chain| chain.trouble) {
            return Err(unreadable(&why));
        }
    }
    if is_optional {
        return Ok(());
    }
    Err(unreadable(&format!(
        "no relayer answered within {timeout:?}"
    )))
}

fn unreadable(why: &str) -> Failure {
    format!("cannot read the chain: {why}").into()
}

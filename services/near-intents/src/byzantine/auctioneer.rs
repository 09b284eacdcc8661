//! The auctioneer of a Byzantine market: a validator, which also reads the chain and relays.

use {
    super::{
        input::{Fact, Input},
        member::{self, Host, Member},
        quotas::PERIOD_MS,
    },
    crate::{
        Failure, auctioneer::Settings, council::Backend, failures::FailureLog, market::Market,
        node::Node, relayer::shared,
    },
    mosaik::{discovery::Discovery, tickets::Jwt},
    mosaik_bft::Seal,
    std::{sync::Arc, time::Duration},
};

const VOUCH_INTERVAL: Duration = Duration::from_secs(2);
/// The most commands in an envelope.
const MAX_VOUCHES: usize = 256;

/// Serves until the replica halts.
pub(crate) async fn run(
    node: &Node,
    market: Arc<Market>,
    settings: &Settings,
) -> Result<(), Failure> {
    if settings.funding.credentials.is_empty() {
        return Err("in a market with a `charter`, an auctioneer needs --credentials".into());
    }
    let chain = settings.funding.connect(&market).await?;
    let network = node.join(&market, "auctioneer").await?;
    if network.data_dir().is_none() {
        return Err("in a market with a `charter`, an auctioneer needs --data-dir".into());
    }
    let tickets = market.tickets.gateways.as_ref();
    let tickets = tickets.map(|rule| rule.load(&network, &market.tickets.directory));
    let tickets = tickets.transpose()?;
    let host = if settings.corrupt {
        Host::CorruptAuctioneer
    } else {
        Host::Role
    };
    let (council, notices) = member::join(&network, &market, host).await?;
    let Backend::Byzantine(member) = council.backend.clone() else {
        unreachable!("`join` returns no other");
    };
    if let Some(validator) = tickets {
        member.group.reserve_for(validator.clone());
        tokio::spawn(vouch(
            Arc::clone(&member),
            network.discovery().clone(),
            validator,
        ));
    }
    tokio::select! {
        never = shared::run(&network, council.clone(), member, chain, notices) => match never {},
        why = council.ended() => Err(why),
    }
}

/// Reports the nodes that hold a ticket. The state machine cannot see tickets itself.
async fn vouch(member: Arc<Member>, discovery: Discovery, validator: Jwt) {
    let failures = FailureLog::new("reports of tickets");
    loop {
        tokio::time::sleep(VOUCH_INTERVAL).await;
        let catalog = discovery.catalog();
        let gateways = catalog
            .iter()
            .filter(|it| it.tickets_of(Jwt::CLASS).next().is_some());
        // A replica that lags has nothing to report, and says so elsewhere.
        let Ok((period, due)) = member.group.read(|machine| {
            let period = machine.now_ms() / PERIOD_MS;
            let due =
                gateways.filter(|it| machine.vouched_until_ms(it.id()) < (period + 2) * PERIOD_MS);
            (period, due.collect::<Vec<_>>())
        }) else {
            continue;
        };
        let holders = due
            .into_iter()
            .filter(|it| it.validate_ticket(&validator).is_ok());
        let reports = holders.map(|it| Input::Report(Fact::Holder(*it.id(), period)));
        let reports: Vec<_> = reports.take(MAX_VOUCHES).collect();
        if !reports.is_empty()
            && let Err(why) = member.client.execute_all(reports, Seal::None).await
        {
            failures.add(&why);
        }
    }
}

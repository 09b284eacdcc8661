//! Relays for all shards of a market.
//!
//! Each shard has its own lease, queue and readings. All share the connection to the chain, the keys,
//! the gas budget and `max_in_flight`.

use {
    super::{
        Relayer, Settings,
        link::{self, Link},
        watch::Watch,
    },
    crate::{Failure, council::Council, market::Market, node::Node, shards::Councils},
    mosaik::futures::future::try_join_all,
    std::{convert::Infallible, sync::Arc, time::Duration},
    tokio::{sync::Semaphore, time::timeout},
};

/// How long a shard without a leader may keep keys and slots from the others. An election is quicker.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(
    node: &Node,
    market: &Arc<Market>,
    settings: &Settings,
) -> Result<(), Failure> {
    if settings.settlements.is_some() {
        return Err(
            "a relayer cannot check the balances of a market with `shards`, because no \
                    shard knows all of them; leave out the number of settlements"
                .into(),
        );
    }
    let connection = settings.funding.connect(market).await?;
    let network = node.join(market, "relayer").await?;
    let (councils, notices) = Councils::join(node, &network, market).await?;
    let (me, account) = connection.keys.identity();
    let first = Link::new(me, councils.all[0].clone(), connection);
    let links: Vec<_> = (councils.all.iter())
        .map(|council| first.for_shard(council.clone()))
        .collect();
    let in_flight = Arc::new(Semaphore::new(market.max_in_flight));
    let relayers = links.iter().zip(notices).map(|(link, notices)| {
        let mut relayer = Relayer::new(&link.council, &notices, node, Arc::clone(&in_flight));
        (relayer.me, relayer.link) = (me, Some(Arc::clone(link)));
        relay(relayer, Arc::clone(link))
    });
    let relayers = try_join_all(relayers);
    let _inspected = link::inspect(&network, links, market.subject());
    println!("relays as {account}");
    tokio::select! {
        failed = relayers => failed.map(drop),
        why = councils.ended() => Err(why),
    }
}

async fn relay(mut relayer: Relayer, link: Arc<Link>) -> Result<Infallible, Failure> {
    loop {
        link.council.online().await?;
        let work = async {
            let watch = Watch::start(Arc::clone(&link)).await?;
            tokio::try_join!(watch.run(), take_turns(&mut relayer))
        };
        tokio::select! {
            Err(why) = work => return Err(why),
            began = outage(&link.council) => began?,
        }
        let prefix = link.council.market.prefix();
        eprintln!("{prefix}no leader, so its settlements wait");
        // All work starts from the group's records, so it can be dropped.
        relayer.stand_by().await;
    }
}

async fn take_turns(relayer: &mut Relayer) -> Result<Infallible, Failure> {
    loop {
        relayer.turn(false).await?;
    }
}

async fn outage(council: &Council) -> Result<(), Failure> {
    let when = council.raft()?.when();
    loop {
        when.offline().await;
        if timeout(OUTAGE_TIMEOUT, when.online()).await.is_err() {
            return Ok(());
        }
    }
}

//! Measures how the busiest auctioneer's work for each match falls when auctioneers are added.
//!
//! One market with twelve pairs runs on three auctioneers and then on nine. Processor time, unlike
//! throughput, shows the effect even though all of them share this machine.

use {
    crate::{
        Credentials, Failure, Status, User,
        auctioneer_key::AuctioneerKey,
        config,
        machine::Seat,
        market::{self, Market},
        nodes::Nodes,
        shards::Directory,
        simulated::{Chain, Conditions, Genesis},
    },
    mosaik::{
        GroupKey, Network, Weak,
        futures::{StreamExt, TryStreamExt, future::try_join_all, stream},
        network::Preset,
    },
    near_intents_core::{Fee, Ledger, Salt, TokenId, Wallet},
    std::{fs, net::Ipv4Addr, path::Path, thread, time::Duration},
    tokio::time::{Instant, sleep, sleep_until, timeout},
};

const SIZES: [usize; 2] = [3, 9];
const PAIRS: usize = 12;
/// Each user calls one holder of a shard, so it takes many to spread their signatures over all holders.
const USERS: usize = 25;
const RELAYER_KEYS: usize = 64;
/// The most matches that are not final yet.
const MAX_OPEN: usize = 200;
const SPREAD_TIMEOUT: Duration = Duration::from_mins(2);
const MATCH_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Linux reports processor time in hundredths of a second.
const TICK_MS: f64 = 10.0;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Plan {
    /// How many matches to settle with each number of auctioneers
    #[arg(value_parser = clap::value_parser!(u32).range(100..=1_000_000))]
    matches: u32,
    /// Matches per second. By default, as many as this machine settles
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
}

/// Returns the token that all pairs share for 0, and otherwise the other token of a pair.
fn token(number: usize) -> TokenId {
    let id = format!("nep141:token-{number}.near");
    id.parse().expect("a token id")
}

pub(crate) async fn run(plan: &Plan) -> Result<(), Failure> {
    let matches = plan.matches as usize;
    processor_ms(std::process::id())?;
    let (mut nodes, output) = Nodes::new();
    // The nodes print a line for each settlement, and would block if nobody read them.
    thread::spawn(move || output.into_iter().for_each(drop));
    let (name, files) = (nodes.network().to_owned(), tempfile::tempdir()?);
    let wallet = |who: usize| market::wallet(&name, &who.to_string());
    let wallets: Vec<_> = (0..USERS).map(wallet).collect();
    let payers: Vec<_> = (USERS..USERS + RELAYER_KEYS).map(wallet).collect();
    let (chain, credentials) = start_chain(&wallets, payers, files.path()).await?;
    // Without --group-secret, the nodes derive the same key.
    let key = GroupKey::from_secret(name.as_str());
    let (market, option) = write_market(&chain, &key, files.path())?;
    nodes.share(&["--preset=local", &option]);
    let mut relayer = vec!["relayer", "--gas-budget=1000000000"];
    relayer.extend(credentials.iter().map(String::as_str));
    nodes.start("relayer", &relayer)?;

    let network = Network::builder(name.as_str()).with_preset(Preset::Local);
    let network = Box::pin(network.build()).await?;
    let directory = Directory::join(&network, &market, key, Seat::Relayer);
    let (mut auctioneers, mut users, mut busiest) = (Vec::new(), Vec::new(), Vec::new());
    for size in SIZES {
        while auctioneers.len() < size {
            let node = nodes.start("auctioneer", &["auctioneer"])?;
            auctioneers.push(nodes.process_id(node));
        }
        let spread = timeout(SPREAD_TIMEOUT, wait_until_spread(&directory, size)).await;
        spread.map_err(|_| format!("the shards did not spread over {size} auctioneers"))??;
        if users.is_empty() {
            let bind = |wallet: &Wallet| User::bind(&network, &market, wallet.clone());
            users = try_join_all(wallets.iter().map(bind)).await?;
        }
        // This brings every account into every shard's cache, and opens the connections.
        trade(&users, USERS * PAIRS, None).await?;
        let times =
            || -> Result<Vec<_>, _> { auctioneers.iter().copied().map(processor_ms).collect() };
        let (before, begun) = (times()?, Instant::now());
        trade(&users, matches, plan.rate).await?;
        let spent = times()?
            .into_iter()
            .zip(before)
            .map(|(after, before)| after - before);
        let mut each: Vec<_> = spent.map(|spent| spent / matches as f64).collect();
        each.sort_by(|one, other| other.total_cmp(one));
        let rate = matches as f64 / begun.elapsed().as_secs_f64();
        println!(
            "{size} auctioneers, {rate:.0} matches in a second, processor ms for each match: {each:.2?}"
        );
        busiest.push(each[0]);
    }
    let ([few, many], ratio) = (SIZES, busiest[1] / busiest[0]);
    println!("the busiest of {many} works {ratio:.2} times as much as the busiest of {few}");
    network.close().await;
    Ok(())
}

/// Returns the chain, and the options that give a relayer the keys of `payers`.
async fn start_chain(
    users: &[Wallet],
    payers: Vec<Wallet>,
    directory: &Path,
) -> Result<(Chain, Vec<String>), Failure> {
    let rules = market::rules();
    let mut ledger = Ledger::new(rules.contract, rules.collector, Fee::ZERO, Salt::default());
    for user in users {
        for number in 0..=PAIRS {
            ledger.set_balance(user.account(), &token(number), u64::MAX.into());
        }
    }
    let (mut access_keys, mut options) = (Vec::new(), Vec::new());
    for wallet in payers {
        let account = wallet.account().clone();
        let path = directory.join(format!("{account}.json"));
        let credentials = Credentials { account, wallet };
        credentials.write(&path)?;
        access_keys.push(credentials.access_key());
        options.push(format!("--credentials={}", path.display()));
    }
    let genesis = Genesis {
        ledger,
        access_keys,
        block_ms: 20,
    };
    let listen = (Ipv4Addr::LOCALHOST, 0).into();
    Ok((
        Chain::start(genesis, Conditions::default(), listen).await?,
        options,
    ))
}

/// Returns a market with a shard for each pair, and the option that names its file.
fn write_market(
    chain: &Chain,
    key: &GroupKey,
    directory: &Path,
) -> Result<(Market, String), Failure> {
    // The last pair has the shard for unlisted pairs to itself.
    let pairs = (1..PAIRS).map(|number| [0, number].map(|number| token(number).to_string()));
    let text = format!(
        "name = 'scale'\nchain_id = 'simulated'\ncontract = 'intents.near'\nrpc = ['{}']\n\
         max_in_flight = {RELAYER_KEYS}\nclient_tgas_per_hour = 1000000000\nshards = {:?}\n{}\n",
        chain.url(),
        pairs.collect::<Vec<_>>(),
        AuctioneerKey::of(key),
    );
    let path = directory.join("market.toml");
    fs::write(&path, &text)?;
    Ok((
        config::parse(&text)?,
        format!("--config={}", path.display()),
    ))
}

async fn wait_until_spread(directory: &Directory, auctioneers: usize) -> Result<(), Failure> {
    while !directory.placement(Weak).await?.is_spread_over(auctioneers) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Settles `matches` pairs of opposite orders, in all pairs of tokens alike.
async fn trade(users: &[User<Wallet>], matches: usize, rate: Option<u32>) -> Result<(), Failure> {
    let begun = Instant::now();
    let deal = async |number: usize| {
        if let Some(rate) = rate {
            sleep_until(begun + Duration::from_secs(number as u64) / rate).await;
        }
        // The amount keeps the orders of different deals from matching each other.
        let (base, other, amount) = (token(0), token(1 + number % PAIRS), 1 + number as u128);
        let half = async |user: usize, gives, gets| {
            let user = &users[user % USERS];
            let order = user
                .sign_swap((gives, amount), (gets, amount), 2 * MATCH_TIMEOUT)
                .await?;
            match user.publish(&order).await?.outcome().await? {
                Status::Settled(_) => Ok::<_, Failure>(()),
                other => Err(format!("intent {} ended as {other:?}", order.hash()).into()),
            }
        };
        let both = async {
            tokio::try_join!(half(number, &base, &other), half(number + 1, &other, &base))
        };
        timeout(MATCH_TIMEOUT, both)
            .await
            .map_err(|_| "a trade did not settle in time")?
            .map(drop)
    };
    let deals = stream::iter(0..matches).map(deal);
    deals.buffer_unordered(MAX_OPEN).try_collect().await
}

/// Returns the time that a process has run, in user and kernel mode.
fn processor_ms(process: u32) -> Result<f64, Failure> {
    let path = format!("/proc/{process}/stat");
    let stat = fs::read_to_string(&path).map_err(|why| format!("{path} (Linux only): {why}"))?;
    // See proc_pid_stat(5). The program's name, in brackets, may contain spaces.
    let fields = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace();
    let ticks: Result<Vec<f64>, _> = fields.skip(11).take(2).map(str::parse).collect();
    Ok(ticks?.iter().sum::<f64>() * TICK_MS)
}

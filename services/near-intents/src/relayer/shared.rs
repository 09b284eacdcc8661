//! The relayer in each auctioneer of a Byzantine market.
//!
//! There is no lease. Every auctioneer answers every request for a reading, and follows every
//! settlement, with its own RPC servers. The group counts what f + 1 of them report identically.

use {
    super::{
        MAX_PARKED, MAX_READINGS, POLL_INTERVAL,
        link::{self, Connection, Link},
        queue::Queue,
        settle,
    },
    crate::{
        Failure,
        byzantine::{self, Member, Want},
        council::Council,
        machine::Notice,
        meter,
    },
    mosaik::Network,
    near_intents_core::{
        Hash,
        auction::{ChainCommand, Command},
    },
    std::{
        collections::{BTreeSet, HashSet},
        convert::Infallible,
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{
        sync::{Semaphore, broadcast::Receiver},
        task::JoinSet,
        time::{sleep, timeout},
    },
};

/// After this long without agreement, a reading is made again at a newer block.
const ROUND: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(500);
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_secs(40);
const KEY_INTERVAL: Duration = Duration::from_mins(5);

struct Relayer {
    link: Arc<Link>,
    member: Arc<Member>,
    /// The ids of the readings in progress, which their tasks return.
    busy: HashSet<Hash>,
    readings: JoinSet<Hash>,
    queue: Queue,
    settlements: JoinSet<Result<Hash, Failure>>,
    in_flight: Arc<Semaphore>,
}

pub(crate) async fn run(
    network: &Network,
    council: Council,
    member: Arc<Member>,
    connection: Connection,
    mut notices: Receiver<Notice>,
) -> Infallible {
    let mut relayer = Relayer {
        in_flight: Arc::new(Semaphore::new(council.market.max_in_flight)),
        link: Link::new(Hash::default(), council, connection),
        member,
        busy: HashSet::new(),
        readings: JoinSet::new(),
        queue: Queue::default(),
        settlements: JoinSet::new(),
    };
    let mut health = JoinSet::new();
    health.spawn(watch_health(Arc::clone(&relayer.link)));
    let subject = byzantine::subject(&relayer.member.group);
    let _inspected = link::inspect(network, vec![Arc::clone(&relayer.link)], subject);
    let mut was_validator = None;
    loop {
        let is_validator = relayer.member.group.status().is_validator;
        if was_validator.replace(is_validator) != Some(is_validator) {
            println!(
                "{}",
                if is_validator {
                    "validates and relays"
                } else {
                    "observes, until it is voted in"
                }
            );
        }
        if !is_validator {
            relayer.stop().await;
        } else if let Err(why) = relayer.turn().await {
            // All work starts from the group's state, so it can be dropped.
            relayer.link.note_failure(&why);
            relayer.stop().await;
            sleep(RETRY_DELAY).await;
        }
        // Work is also found by polling, so neither a timeout nor missed notices matter.
        let _ = timeout(POLL_INTERVAL, notices.recv()).await;
        notices = notices.resubscribe();
    }
}

impl Relayer {
    async fn stop(&mut self) {
        self.readings.shutdown().await;
        self.settlements.shutdown().await;
        self.busy.clear();
        self.queue = Queue::default();
    }

    /// Starts the work that is due.
    async fn turn(&mut self) -> Result<(), Failure> {
        while let Some(id) = self.readings.try_join_next() {
            self.busy.remove(&id?);
        }
        while let Some(id) = self.settlements.try_join_next() {
            self.queue.finish(&id??);
        }
        let mut wants: Vec<_> = self.member.group.read(|machine| {
            let new = machine
                .wants()
                .iter()
                .filter(|(id, _)| !self.busy.contains(id));
            new.map(|(id, want)| (!want.is_urgent, want.since_ms, *id))
                .collect()
        })?;
        wants.sort_unstable();
        for (can_wait, _, id) in wants {
            if self.readings.len() < MAX_READINGS / (1 + usize::from(can_wait)) {
                self.busy.insert(id);
                let (link, member) = (Arc::clone(&self.link), Arc::clone(&self.member));
                self.readings.spawn(answer(link, member, id));
            }
        }
        let council = &self.link.council;
        if let Some(oldest) = council.overview(1).await?.unsettled.first() {
            self.queue.fill(council, *oldest).await?;
        }
        let slots = council.market.max_in_flight;
        while self.settlements.len() < slots + MAX_PARKED
            && let Some((rank, id)) = self.queue.pop(self.in_flight.available_permits(), slots)
        {
            let permit = Arc::clone(&self.in_flight).try_acquire_owned()?;
            let settling = settle::settle(Arc::clone(&self.link), id, rank, permit, String::new());
            self.settlements.spawn(settling);
        }
        Ok(())
    }
}

/// Reports readings until the group has agreed on one or given up, and returns the id.
async fn answer(link: Arc<Link>, member: Arc<Member>, id: Hash) -> Hash {
    let wanted = || member.group.read(|it| it.wants().get(&id).cloned()).ok()?;
    while wanted().is_some() {
        let round = timeout(READ_TIMEOUT, read_round(&link, id, &wanted)).await;
        if let Err(why) = round.unwrap_or_else(|_| Err("a reading timed out".into())) {
            link.note_failure(&why);
            sleep(RETRY_DELAY).await;
        }
    }
    id
}

/// Reports the facts at the final block, and then at each later block that another auctioneer has
/// chosen. So all honest auctioneers come to the highest honest choice, and none reports an older
/// block than its own server has shown, at which a deposit could be missing.
async fn read_round(
    link: &Link,
    id: Hash,
    wanted: &impl Fn() -> Option<Want>,
) -> Result<(), Failure> {
    let (begun, contract) = (Instant::now(), &link.contract);
    let known = link.council.overview(0).await?.chain.unwrap_or_default();
    let first = contract.final_block(known.height).await?;
    let (mut next, mut read, mut followed) = (Some(first), BTreeSet::new(), HashSet::new());
    while let Some(want) = wanted() {
        if let Some(block) = next.take() {
            read.insert(block.height);
            let reading = contract.read(&want.needs, block).await?;
            link.commit(Some(id), reading).await?;
            continue;
        }
        let mut later = want.heights;
        later.retain(|who, height| {
            *height > first.height && !read.contains(height) && !followed.contains(who)
        });
        if !later.is_empty() {
            // A corrupt auctioneer can name a block that does not exist.
            let last = contract.final_block(0).await?.height;
            let highest = later
                .into_iter()
                .filter(|it| it.1 <= last)
                .max_by_key(|it| it.1);
            if let Some((who, height)) = highest {
                followed.insert(who);
                match contract.block_by(height).await {
                    Ok(block) => next = Some(block),
                    Err(why) => link.note_failure(&why),
                }
                continue;
            }
        }
        if begun.elapsed() >= ROUND {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Checks the keys, and tells the operator and the group when the chain cannot be read.
async fn watch_health(link: Arc<Link>) {
    let (mut probed, mut keys_checked) = (Instant::now(), Instant::now());
    loop {
        sleep(HEALTH_INTERVAL).await;
        let (was_readable, failed) = {
            let state = link.state();
            (state.unreadable.is_none(), state.failed)
        };
        // A failed reading is only a cause to look, because a client can ask for one that fails.
        if !was_readable || failed > Some(probed) || probed.elapsed() >= PROBE_INTERVAL {
            probed = Instant::now();
            let probe = link.contract.probe().await;
            link.note_poll(probe.err().map(|why| why.to_string()));
        }
        meter::chain_usable(link.is_healthy());
        let unreadable = link.state().unreadable.clone();
        if let Some(why) = unreadable {
            let command = Command::Chain(ChainCommand::Trouble(why));
            if let Err(why) = link.council.execute(command, READ_TIMEOUT).await {
                link.note_failure(&why);
            }
            continue;
        }
        let is_routine = keys_checked.elapsed() >= KEY_INTERVAL;
        if is_routine
            || link.keys.trouble().is_some() && keys_checked.elapsed() >= 5 * HEALTH_INTERVAL
        {
            keys_checked = Instant::now();
            for key in link.keys.iter() {
                if let Err(why) = key
                    .check(&link.contract, link.council.market.gas_tgas)
                    .await
                {
                    eprintln!("cannot check whether the relayer can pay for gas: {why}");
                }
            }
        }
    }
}

//! What timers, replies between shards and a panicking command cost, on three servers.

use {
    crate::{end::job::Result, fleet::Fleet, load::repeat, nodes},
    core::{cell::Cell, ops::Range, time::Duration},
    futures::future::try_join_all,
    mosaik::{
        Network,
        keepers::Role,
        machines::{ClientOf, Context, Error, Machine, Skipped},
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        time::{Instant, SystemTime},
    },
    tokio::time::sleep,
};

const MILLION: u64 = 1_000_000;
const BURST: u64 = 100_000;
/// The number of accounts or timers that one command creates.
const BATCH: u64 = 10_000;
const CALLERS: u64 = 512;
const WINDOW: Duration = Duration::from_secs(3);
const LATENESS_SAMPLES: u64 = 200;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Counts {
    /// The timers that have run in order and not early, and all that have run.
    punctual: u64,
    fired: u64,
    unanswered: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Book {
    balances: BTreeMap<String, u64>,
    counts: Counts,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Open(Range<u64>),
    Schedule(Range<u64>, SystemTime),
    Fire(u64, SystemTime),
    /// Credits the receiver on the payer's shard.
    Move(String, String),
    Pay(String, String),
    Credit(String),
    Panic,
}

fn name(account: u64) -> String {
    format!("account {account}")
}

impl Book {
    fn add(&mut self, account: String, amount: i64) {
        let balance = self.balances.entry(account).or_insert(MILLION);
        *balance = balance.wrapping_add_signed(amount);
    }
}

impl Machine for Book {
    type Command = Command;
    type Outcome = ();
    type Query = ();
    type Answer = Counts;
    type Output = ();

    fn key(command: &Command) -> Option<&str> {
        match command {
            Command::Move(key, _) | Command::Pay(key, _) | Command::Credit(key) => Some(key),
            _ => None,
        }
    }

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) {
        match command {
            Command::Open(accounts) => accounts.for_each(|account| self.add(name(account), 0)),
            Command::Schedule(numbers, time) => {
                for number in numbers {
                    cx.at(time, number.to_le_bytes(), &Command::Fire(number, time));
                }
            }
            Command::Fire(number, time) => {
                let counts = &mut self.counts;
                counts.punctual += u64::from(number == counts.fired && cx.time() >= time);
                counts.fired += 1;
            }
            Command::Move(from, to) => {
                self.add(from, -1);
                self.add(to, 1);
            }
            Command::Pay(from, to) => {
                self.add(from, -1);
                self.counts.unanswered += 1;
                cx.call(&Command::Credit(to));
            }
            Command::Credit(to) => self.add(to, 1),
            Command::Panic => panic!("the benchmark asks for a panic"),
        }
    }

    fn replied(
        &mut self,
        _: Command,
        _: core::result::Result<(), Skipped>,
        _: &mut Context<'_, Self>,
    ) {
        self.counts.unanswered -= 1;
    }

    fn query(&self, (): ()) -> Counts {
        self.counts
    }
}

mosaik::machine!(Timers = Book, "timers");
mosaik::machine!(Accounts = Book, "accounts");
mosaik::machine!(Sharded = Book, "sharded", shards: 4);

pub(super) async fn member(network: &Network) -> Result<()> {
    let members = [Timers::member, Accounts::member, Sharded::member];
    let [timers, accounts, sharded] = members.map(|member| member(network));
    let (timers, accounts, sharded) = (timers?, accounts?, sharded?);
    let why = tokio::select! {
        why = timers.stopped() => why,
        why = accounts.stopped() => why,
        why = sharded.stopped() => why,
    };
    Err(why.into())
}

async fn in_batches(
    book: &ClientOf<Book>,
    numbers: Range<u64>,
    command: impl Fn(Range<u64>) -> Command,
) -> Result<()> {
    for first in numbers.clone().step_by(BATCH as usize) {
        let batch = first..numbers.end.min(first + BATCH);
        book.execute(command(batch)).await?;
    }
    Ok(())
}

/// Returns how long after `due` a query has shown that `count` timers have run.
async fn wait_for_timers(book: &ClientOf<Book>, due: SystemTime, count: u64) -> Result<Duration> {
    sleep(due.duration_since(SystemTime::now())?).await;
    loop {
        let counts = book.query(()).await?;
        if counts.punctual != counts.fired {
            return Err("a timer has run early or out of order".into());
        } else if counts.fired == count {
            return Ok(due.elapsed()?);
        }
        sleep(Duration::from_micros(100)).await;
    }
}

/// Returns the longest command of one caller, until `work` ends.
async fn longest_command<T>(
    book: &ClientOf<Book>,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, Duration)> {
    let has_ended = Cell::new(false);
    let command = async || {
        let began = Instant::now();
        book.execute(Command::Move(name(0), name(1))).await?;
        Ok(began.elapsed())
    };
    let work = async {
        let result = work.await;
        has_ended.set(true);
        result
    };
    let (result, times) = tokio::try_join!(work, repeat(|_| has_ended.get(), command))?;
    Ok((result, times.into_iter().max().unwrap_or_default()))
}

/// Returns the servers' processor time in a window, and whether one has written a file.
async fn idle_cost(fleet: &Fleet) -> Result<(Duration, bool)> {
    // The members first record their digests.
    sleep(2 * WINDOW).await;
    let (before, began) = (fleet.processor_times()?, SystemTime::now());
    sleep(WINDOW).await;
    let spent = fleet.processor_times()?.into_iter().zip(before);
    let spent = spent.map(|(after, before)| after.saturating_sub(before));
    Ok((spent.sum(), has_changed(&fleet.servers[0].data, began)?))
}

fn has_changed(directory: &std::path::Path, since: SystemTime) -> Result<bool> {
    for entry in std::fs::read_dir(directory)? {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if metadata.modified()? >= since || metadata.is_dir() && has_changed(&path, since)? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn timers(fleet: &Fleet, book: &ClientOf<Book>) -> Result<()> {
    let mut delays = Vec::new();
    for number in 0..LATENESS_SAMPLES {
        let due = SystemTime::now() + Duration::from_millis(80);
        book.execute(Command::Schedule(number..number + 1, due))
            .await?;
        delays.push(wait_for_timers(book, due, number + 1).await?);
    }
    delays.sort();
    let [median, p99] = [50, 99].map(|percent| delays[delays.len() * percent / 100 - 1]);
    println!("a timer's lateness, with a query: median {median:.1?}, p99 {p99:.1?} (goal: 20 ms)");

    let (due, end) = (SystemTime::now() + WINDOW, LATENESS_SAMPLES + BURST);
    in_batches(book, LATENESS_SAMPLES..end, |batch| {
        Command::Schedule(batch, due)
    })
    .await?;
    let (took, longest) = longest_command(book, wait_for_timers(book, due, end)).await?;
    println!(
        "{BURST} timers run in {took:.0?} (goal: 2 s); the longest command takes {longest:.0?}"
    );

    let (without, _) = idle_cost(fleet).await?;
    let due = SystemTime::now() + Duration::from_hours(24);
    in_batches(book, end..end + MILLION, |batch| {
        Command::Schedule(batch, due)
    })
    .await?;
    let (with, has_written) = idle_cost(fleet).await?;
    println!(
        "processor time of three servers in {WINDOW:?}: {without:.1?} without timers, {with:.1?} \
         with a million; files written: {has_written}"
    );
    Ok(())
}

/// Returns the transfers a second, until every reply has arrived.
async fn transfers(
    book: &ClientOf<Book>,
    accounts: u64,
    command: fn(String, String) -> Command,
) -> Result<f64> {
    let (began, turns) = (Instant::now(), Cell::new(0u64));
    let caller = || async {
        let turn = turns.replace(turns.get() + 1);
        let [from, to] = [7_919, 104_729].map(|step| name(turn * step % accounts));
        match book.execute(command(from, to)).await {
            Err(Error::OutboxFull) => Ok(0u32),
            outcome => Ok(outcome.map(|()| 1)?),
        }
    };
    let callers = (0..CALLERS).map(|_| repeat(|_| began.elapsed() >= WINDOW, caller));
    let count: u32 = try_join_all(callers).await?.into_iter().flatten().sum();
    for shard in book.shards().await? {
        while shard.query(()).await?.unanswered > 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

async fn panics(client: &Network) -> Result<()> {
    let culprit = nodes::seeded(Some(client.local().addr()))
        .with_role(Role::Client)
        .build()
        .await?;
    let (book, culprits_book) = (Accounts::client(client), Accounts::client(&culprit));
    in_batches(&book, 0..MILLION, Command::Open).await?;
    for _ in 0..3 {
        // The members must replay these.
        transfers(&book, MILLION, Command::Move).await?;
        let panic = async {
            let patient = culprits_book.with_timeout(Duration::from_mins(1));
            match patient.execute(Command::Panic).await {
                Err(Error::Skipped { .. }) => Ok(()),
                other => Err(format!("the panic gives {other:?}").into()),
            }
        };
        let ((), longest) = longest_command(&book, panic).await?;
        println!(
            "others' longest pause for a panic, with a million accounts: {longest:.2?} (goal: 2 s)"
        );
    }
    culprit.close().await;
    Ok(())
}

pub(super) async fn measure() -> Result<()> {
    let (client, fleet) = Fleet::with_client(super::program("books")?, 3).await?;
    let sharded = Sharded::client(&client);
    for _ in 0..3 {
        let within = transfers(&sharded, 1_001, Command::Move).await?;
        let across = transfers(&sharded, 1_001, Command::Pay).await?;
        println!(
            "transfers a second: {within:.0} within a shard, {across:.0} with a reply, ratio {:.2} \
             (goal: 0.33)",
            across / within
        );
    }
    timers(&fleet, &Timers::client(&client)).await?;
    panics(&client).await
}

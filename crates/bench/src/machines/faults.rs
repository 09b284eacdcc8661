//! The example's sequencer, while its leader is killed, paused and stopped, its rules are upgraded,
//! and all its servers are replaced. An indexer checks every block, and a wallet its balance.

use {
    super::chain::{Block, Chain, Command},
    crate::{
        end::job::Result,
        fleet::{Fleet, READY_TIMEOUT},
    },
    core::time::Duration,
    mosaik::{
        Digest, Network,
        machines::{self, ClientOf, Member},
        primitives::encoding::try_serialize,
    },
    std::{
        sync::{Arc, Mutex},
        time::SystemTime,
    },
    tokio::time::sleep,
};

const BLOCK_TIME: Duration = Duration::from_millis(200);
/// How long a leader stays paused or dead, and how long the chain is watched after each fault.
const OUTAGE: Duration = Duration::from_millis(1_500);

mosaik::machine!(L2 = Chain<2>, "l2", election_timeout: Duration::from_millis(250));

/// Prints the time of each block that this member has sealed.
pub(super) async fn member<const VERSION: u32>(network: &Network) -> Result<()> {
    let member = Member::<Chain<VERSION>>::with_config(network, "l2", &L2::config())?;
    member.while_leading(|term| async move {
        while term.execute(Command::Seal).await?.is_ok() {
            println!(
                "{:020}",
                SystemTime::UNIX_EPOCH
                    .elapsed()
                    .unwrap_or_default()
                    .as_millis()
            );
            term.sleep(BLOCK_TIME).await;
        }
        Err::<(), _>(machines::Error::Invalid("a block was refused".to_owned()))
    });
    Err(member.stopped().await.into())
}

fn leader(fleet: &Fleet) -> usize {
    let latest = |nth: &usize| fleet.servers[*nth].process.lines().pop();
    (0..3).max_by_key(latest).unwrap_or_default()
}

/// Follows the chain, and fails at a gap or at a block that does not continue it.
async fn index(mut blocks: machines::Outputs<Block>, times: Arc<Mutex<Vec<SystemTime>>>) -> String {
    let (mut height, mut head) = (0, Digest::zero());
    loop {
        match blocks.next().await {
            Ok(block) if (block.height, block.parent) == (height + 1, head) => {
                let bytes = try_serialize(&block).expect("a block encodes");
                (height, head) = (block.height, Digest::hash(&bytes));
                times.lock().expect("no holder panics").push(block.time);
            }
            Ok(block) => return format!("block {} does not follow {height}", block.height),
            Err(error) => return error.to_string(),
        }
    }
}

/// Sends transfers, and fails unless each is accepted once. A repeat would have the wrong nonce.
async fn spend(chain: ClientOf<Chain<2>>) -> String {
    let opens = ["ada", "bob"].map(|name| Command::Open(name.to_owned()));
    let transfers = (0..).map(|nonce| super::transfer("ada".to_owned(), "bob".to_owned(), nonce));
    for command in opens.into_iter().chain(transfers) {
        match chain.execute(command.clone()).await {
            Ok(Ok(_)) => sleep(BLOCK_TIME / 10).await,
            failed => return format!("{command:?}: {failed:?}"),
        }
    }
    unreachable!("the transfers do not end")
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Kill,
    Pause,
    Stop,
    Upgrade,
    Activate,
    Replace,
}

/// Injects the `nth` fault of its kind, and waits until three servers are ready again.
async fn inject(client: &Network, fleet: &mut Fleet, fault: Fault, nth: usize) -> Result<()> {
    let victim = match fault {
        Fault::Activate => return Ok(L2::client(client).activate(2).await?),
        Fault::Replace => {
            fleet.destroy_oldest()?;
            sleep(OUTAGE).await;
            return fleet.add().map(drop);
        }
        Fault::Upgrade => nth,
        Fault::Kill | Fault::Pause | Fault::Stop => leader(fleet),
    };
    let process = &mut fleet.servers[victim].process;
    match fault {
        Fault::Pause => {
            process.signal("STOP");
            sleep(OUTAGE).await;
            process.signal("CONT");
            return Ok(());
        }
        Fault::Stop | Fault::Upgrade => {
            process.terminate();
            process.wait(READY_TIMEOUT);
        }
        _ => process.kill(),
    }
    sleep(OUTAGE).await;
    fleet.restart(victim);
    fleet.wait_ready(victim)
}

pub(super) async fn measure() -> Result<()> {
    let (client, mut fleet) = Fleet::with_client(super::program("chain1")?, 3).await?;
    let times = Arc::<Mutex<Vec<SystemTime>>>::default();
    let indexer = tokio::spawn(index(L2::outputs(&client), Arc::clone(&times)));
    let wallet = tokio::spawn(spend(L2::client(&client)));
    sleep(OUTAGE).await;
    for (fault, count, machine) in [
        (Fault::Kill, 10, "chain1"),
        (Fault::Pause, 10, "chain1"),
        (Fault::Stop, 5, "chain1"),
        (Fault::Upgrade, 3, "chain2"),
        (Fault::Activate, 1, "chain2"),
        (Fault::Replace, 3, "chain2"),
    ] {
        fleet.program = super::program(machine)?;
        let mut gaps = Vec::new();
        for nth in 0..count {
            let began = SystemTime::now();
            inject(&client, &mut fleet, fault, nth).await?;
            let ended = SystemTime::now() + OUTAGE;
            let has_arrived = || times.lock().expect("no holder panics").last() > Some(&ended);
            while !has_arrived() {
                if indexer.is_finished() || wallet.is_finished() {
                    let (why, _) = futures::future::select(indexer, wallet)
                        .await
                        .factor_first();
                    return Err(format!("after {fault:?}: {}", why?).into());
                }
                sleep(BLOCK_TIME).await;
            }
            let times = times.lock().expect("no holder panics");
            let pairs = times.windows(2).filter(|pair| pair[1] > began);
            let longest = pairs
                .filter_map(|pair| pair[1].duration_since(pair[0]).ok())
                .max();
            gaps.push(longest.unwrap_or_default().as_millis());
        }
        gaps.sort_unstable();
        println!("{fault:?}: the longest times between blocks, in ms: {gaps:?}");
    }
    let blocks = times.lock().expect("no holder panics").len();
    println!("{blocks} blocks form one chain, and every transfer was applied once");
    Ok(())
}

//! Four validators, of which one lies and another is killed, and a client that checks the result.

use {
    crate::{
        Failure,
        cluster::{Cluster, Report, SIZE},
        ledger::Ledger,
    },
    core::time::Duration,
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::{Bytes, Digest, PeerId},
    mosaik_bft::{Client, Receipt, Seal},
    std::{collections::BTreeMap, ops::Range, time::SystemTime},
    tokio::time::{sleep, timeout},
};

const LIAR: usize = 0;
const VICTIM: usize = 1;
/// In each of the three phases.
const COMMANDS: u64 = 100;
const DOWNTIME: Duration = Duration::from_secs(2);
const SEALED_FOR: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_mins(1);

type Entry = (Bytes, Receipt<(u64, Digest)>);

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::new().await?;
    (0..SIZE).try_for_each(|index| cluster.start(index, index == LIAR))?;
    println!(
        "Started {SIZE} validators as processes. Validator {LIAR} equivocates, and censors every command."
    );
    let (network, client) = cluster.client().await?;
    let key = client.group_key().to_string();
    println!(
        "They have generated the group's key {}…, whose secret none of them knows.",
        &key[..16]
    );

    let mut entries = send(&client, 0..COMMANDS).await?;
    println!(
        "{COMMANDS} commands have receipts. Killing validator {VICTIM}, while {COMMANDS} more are sent."
    );
    let restart = async {
        cluster.kill(VICTIM)?;
        sleep(DOWNTIME).await;
        cluster.start(VICTIM, false)
    };
    let (during, ()) = tokio::try_join!(send(&client, COMMANDS..2 * COMMANDS), restart)?;
    println!("Validator {VICTIM} has restarted. Sending {COMMANDS} more.");
    entries.extend(during);
    entries.extend(send(&client, 2 * COMMANDS..3 * COMMANDS).await?);

    // A bid must be ordered in time, which the liar can prevent while another validator is missing.
    let mut reports = cluster.reports.subscribe();
    let is_back = |reports: &[Report; SIZE]| {
        reports[VICTIM]
            .ledger
            .is_some_and(|(count, _)| count == 3 * COMMANDS)
    };
    timeout(TIMEOUT, reports.wait_for(is_back)).await??;
    let (bid, opens) = (Bytes::from("a bid"), SystemTime::now() + SEALED_FOR);
    let receipt = client
        .execute_sealed(bid.clone(), Seal::Until(opens))
        .await?;
    let late = receipt.time().duration_since(opens)?.as_millis();
    println!(
        "A command that was sealed for {SEALED_FOR:?} opened {late} ms after that, by the group's clock."
    );
    entries.push((bid, receipt));

    let (count, hash) = replay(&entries, network.local().id(), &client)?;
    println!(
        "All {count} receipts verify with the key alone, and show each command once, in one order."
    );
    let agree = |reports: &[Report; SIZE]| {
        let honest = || reports.iter().skip(LIAR + 1);
        honest().all(|it| it.ledger == Some((count, hash)))
            && honest().any(|it| it.has_caught_a_liar)
    };
    if timeout(TIMEOUT, reports.wait_for(agree)).await.is_err() {
        return Err(format!("the validators report {:?}", *cluster.reports.borrow()).into());
    }
    println!(
        "The honest validators hold that ledger, and have caught validator {LIAR} voting twice."
    );
    network.close().await;
    Ok(())
}

/// Sends the numbered commands, every tenth one sealed.
async fn send(client: &Client<Ledger>, numbers: Range<u64>) -> Result<Vec<Entry>, Failure> {
    let calls = stream::iter(numbers).map(|number| async move {
        let seal = if number % 10 == 0 {
            Seal::UntilOrdered
        } else {
            Seal::None
        };
        let command = Bytes::from(format!("entry {number}"));
        let receipt = client.execute_sealed(command.clone(), seal).await?;
        Ok((command, receipt))
    });
    calls.buffer_unordered(20).try_collect().await
}

/// Builds the ledger from the positions in the receipts, and checks each receipt's hash against it.
fn replay(
    entries: &[Entry],
    sender: PeerId,
    client: &Client<Ledger>,
) -> Result<(u64, Digest), Failure> {
    let mut by_position = BTreeMap::new();
    for (command, receipt) in entries {
        let receipt = Receipt::<(u64, Digest)>::verify(&receipt.to_bytes(), client.group_key())?;
        let (position, hash) = *receipt.result().ok_or("a receipt has no result")?;
        if by_position.insert(position, (command, hash)).is_some() {
            return Err(format!("two commands have position {position}").into());
        }
    }
    let mut ledger = (0, Digest::zero());
    for (position, (command, hash)) in by_position {
        ledger = (
            ledger.0 + 1,
            ledger.1.derive(sender.as_bytes()).derive(command),
        );
        if ledger != (position, hash) {
            return Err(format!("the ledger has other commands before position {position}").into());
        }
    }
    Ok(ledger)
}

//! How long a durable member with a million accounts answers nothing while it saves and hashes them.

use {
    crate::{end::job::Result, nodes},
    bytes::Bytes,
    core::time::Duration,
    mosaik::{
        Digest,
        machines::{Context, Machine, Member},
    },
    serde::{Deserialize, Serialize},
    std::time::Instant,
};

const ACCOUNTS: u64 = 1_000_000;
const BATCH: u64 = 1_000;
const SNAPSHOTS: usize = 3;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    balance: u64,
    nonce: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Ledger<const FREEZES: bool>(imbl::OrdMap<[u8; 20], Account>);

impl<const FREEZES: bool> Machine for Ledger<FREEZES> {
    /// The first of the accounts to credit, their number, and filler that makes the log grow.
    type Command = (u64, u64, Bytes);
    type Outcome = ();
    type Query = ();
    type Answer = ();
    type Output = ();

    fn apply(&mut self, (first, count, _): Self::Command, _: &mut Context<'_, Self>) {
        for number in first..first + count {
            let digest = Digest::hash(&number.to_le_bytes());
            let address = *digest.as_bytes().first_chunk().expect("32 bytes");
            self.0.entry(address).or_default().balance += 1_000_000;
        }
    }

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Self> {
        FREEZES.then(|| self.clone())
    }
}

async fn longest_pause<const FREEZES: bool>() -> Result<Duration> {
    let directory = tempfile::tempdir()?;
    let builder = nodes::builder(None).with_data_dir(directory.path());
    let network = builder.build().await?;
    let member = Member::<Ledger<FREEZES>>::new(&network, "ledger")?;
    for batch in 0..ACCOUNTS / BATCH {
        member.execute((batch * BATCH, BATCH, Bytes::new())).await?;
    }
    let (filler, mut longest) = (Bytes::from(vec![0; 100_000]), Duration::ZERO);
    let writing = async {
        let mut numbers = (0..ACCOUNTS).step_by(10).cycle();
        for _ in 0..SNAPSHOTS {
            let before = member.status().snapshot;
            while member.status().snapshot == before {
                let first = numbers.next().unwrap_or_default();
                member.execute((first, 10, filler.clone())).await?;
            }
        }
        Ok::<_, mosaik::machines::Error>(())
    };
    let probing = async {
        loop {
            let asked = Instant::now();
            if let Err(error) = member.query_local(()).await {
                return error;
            }
            longest = longest.max(asked.elapsed());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        written = writing => written?,
        error = probing => return Err(error.into()),
    }
    network.close().await;
    Ok(longest)
}

pub(super) async fn measure() -> Result<()> {
    println!("with `freeze`: {:.0?}", longest_pause::<true>().await?);
    println!("without: {:.0?}", longest_pause::<false>().await?);
    Ok(())
}

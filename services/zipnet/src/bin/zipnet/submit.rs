//! `zipnet submit` and `zipnet cover`.

use {
    crate::{
        Failure, input,
        node::{User, stopped, when_served},
        text::Format,
    },
    futures::StreamExt,
    mosaik::Network,
    std::{collections::VecDeque, io::Write},
    tokio::sync::mpsc,
    zipnet::{Outcome, Role, Untyped},
};

/// Lines are read only while fewer messages wait, so that receipts are never held up.
const MAX_PENDING: usize = 64;

#[derive(clap::Args)]
pub(crate) struct Submit {
    #[command(flatten)]
    user: User,
    /// The messages [default: each line of standard input]
    #[arg(value_name = "MESSAGE")]
    messages: Vec<String>,
    /// Keep taking part after the last message. A client that leaves right after its message has
    /// appeared is easy to identify, and the others may be too few without it
    #[arg(long)]
    stay: bool,
    /// Send each message in at most this many rounds. Without `safe_resends` in the configuration, the
    /// limit is 1 [default: 32]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    max_attempts: Option<u32>,
    /// Send messages again although the configuration lacks `safe_resends`. An attacker that destroys a
    /// message can then identify its sender
    #[arg(long)]
    allow_unsafe_resends: bool,
}

#[derive(Default)]
struct Tally {
    /// The numbers of the messages without a receipt.
    pending: VecDeque<u64>,
    failed: usize,
}

impl Submit {
    pub(crate) async fn run(self, attended: bool) -> Result<(), Failure> {
        let file = self.user.file()?;
        let mut config = self.user.deployment(&file).config().clone();
        if let Some(attempts) = self.max_attempts {
            config = config.with_max_attempts(attempts);
        }
        if self.allow_unsafe_resends {
            config = config.allow_unsafe_resends();
        }
        let deployment = Untyped::new(config, file.deployment().datum());
        let lines = self.lines(Format::of(file.deployment()))?;
        let network = self.user.join(&file, Role::Client).await?;
        let mut tally = Tally::default();
        let ended = tokio::select! {
            () = stopped(false) => match tally.pending.len() {
                0 if self.stay => Ok(()),
                0 => Err("interrupted".into()),
                MAX_PENDING => Err(format!(
                    "interrupted before {MAX_PENDING} of the messages landed; the first may still do so. \
                     Any after message {} were not sent",
                    tally.pending[MAX_PENDING - 1]
                ).into()),
                count => Err(format!(
                    "interrupted before {count} of the messages landed; the first may still do so"
                ).into()),
            },
            ended = self.send(&deployment, &network, lines, attended, &mut tally) => ended,
        };
        network.close().await;
        ended?;
        match tally.failed {
            0 => Ok(()),
            count => Err(format!("{count} of the messages did not land").into()),
        }
    }

    /// Checks all arguments before anything is sent.
    fn lines(&self, format: Format) -> Result<mpsc::Receiver<input::Line>, Failure> {
        if self.messages.is_empty() {
            return Ok(input::lines(format.max_line_bytes()));
        }
        let (sender, receiver) = mpsc::channel(self.messages.len());
        for (number, message) in (1..).zip(&self.messages) {
            let checked = format.encode(message);
            checked.map_err(|why| format!("message {number}: {why}; nothing was sent"))?;
            sender.try_send((number, Ok(message.clone())))?;
        }
        Ok(receiver)
    }

    async fn send(
        &self,
        deployment: &Untyped,
        network: &Network,
        mut lines: mpsc::Receiver<input::Line>,
        attended: bool,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let gone = async {
            while !(attended && lines.is_closed()) {
                tokio::time::sleep(core::time::Duration::from_secs(1)).await;
            }
        };
        let mut submitter = tokio::select! {
            submitter = when_served(async || deployment.submit(network).await) => submitter?,
            () = gone => return Ok(()),
        };
        let mut receipts = deployment.receipts(network).await?;
        eprintln!("submitting to {}", deployment.config().name());
        let mut has_input = true;
        while has_input || !attended && (self.stay || !tally.pending.is_empty()) {
            tokio::select! {
                line = lines.recv(), if has_input && tally.pending.len() < MAX_PENDING => {
                    let Some((number, line)) = line else {
                        has_input = false;
                        continue;
                    };
                    match line.and_then(|line| Format::of(deployment).encode(&line)) {
                        Ok(datum) => {
                            submitter.send(datum.into()).await?;
                            tally.pending.push_back(number);
                        }
                        Err(why) => {
                            eprintln!("zipnet: line {number} was not sent: {why}");
                            tally.failed += 1;
                        }
                    }
                }
                receipt = receipts.next() => {
                    let receipt = receipt.ok_or(zipnet::Error::Closed)?;
                    let number = tally.pending.pop_front().ok_or("a receipt without a message")?;
                    let outcome = match receipt.outcome {
                        Outcome::Landed => "landed",
                        Outcome::Collided => "was jammed, last",
                        Outcome::Dropped => "was dropped, last",
                        Outcome::Lost => "was lost, and may have been read,",
                        _ => "may have landed",
                    };
                    tally.failed += usize::from(receipt.outcome != Outcome::Landed);
                    writeln!(std::io::stdout(), "message {number} {outcome} in round {}", receipt.round)?;
                }
            }
        }
        Ok(())
    }
}

pub(crate) async fn cover(user: &User, attended: bool) -> Result<(), Failure> {
    let file = user.file()?;
    let network = user.join(&file, Role::Client).await?;
    let deployment = user.deployment(&file);
    let take_part = async {
        let mut receipts = when_served(async || deployment.receipts(&network).await).await?;
        eprintln!("covering {}", file.deployment().config().name());
        // Without submissions, the stream yields nothing until the client stops.
        receipts.next().await;
        Err(zipnet::Error::Closed.into())
    };
    let ended = tokio::select! {
        () = stopped(attended) => Ok(()),
        ended = take_part => ended,
    };
    network.close().await;
    ended
}

//! The ends of the other systems. They take the same arguments as `mosaik-bench end`.

mod etcd;
mod floor;
mod nats;
mod zenoh;

pub(crate) use zenoh::write_certificate;
use {
    crate::job::{self, Job, Result},
    std::time::Duration,
};

/// The argument that makes this program an end. The name of a system and a job follow it.
pub(crate) const COMMAND: &str = "end";

pub(crate) fn run(mut words: impl Iterator<Item = String>) -> Result<()> {
    let system = words.next().unwrap_or_default();
    let job = Job::parse(words).map_err(|error| format!("{error}\n\n{}", job::USAGE))?;
    let runtime = tokio::runtime::Runtime::new()?;
    let measured = runtime.block_on(async {
        match (system.as_str(), system.strip_prefix("zenoh-")) {
            (_, Some(transport)) => zenoh::run(&job, transport).await,
            ("nats" | "jetstream" | "synced-jetstream", _) => nats::run(&job).await,
            ("etcd", _) => etcd::run(&job).await,
            ("floor", _) => floor::run(&job).await,
            _ => Err(format!("unknown system `{system}`").into()),
        }
    })?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}

/// Repeats a step of the setup while servers start. If the runner's deadline passes first, it
/// reports the last error that was printed.
async fn eventually<T>(step: impl AsyncFn() -> Result<T>) -> T {
    loop {
        match step().await {
            Ok(value) => return value,
            Err(error) => eprintln!("{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

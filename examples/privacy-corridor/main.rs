//! A privacy corridor: wallet → gateway zone → vault zone, as separate processes.
//!
//! The gateway checks who may write, and passes notes on without the account's name. The vault
//! keeps them in a replicated map, on encrypted disks. The demo founds both zones, stores a note,
//! kills a member of the vault, and shows that the note survives and is readable in no file.
//!
//! The hardware is simulated, so the example runs anywhere. `docs/zones.md` is the manual.
//!
//! ```text
//! privacy-corridor                          the demo
//! privacy-corridor DIRECTORY gateway NUMBER one role; the demo prepares the directory
//! privacy-corridor DIRECTORY vault NUMBER
//! privacy-corridor DIRECTORY wallet         reads `put KEY TEXT` and `get KEY`
//! ```

mod demo;
#[path = "../processes.rs"]
mod processes;
mod roles;
mod setup;

use {
    setup::{Failure, Setup},
    std::{
        env,
        io::{self, IsTerminal},
        path::Path,
    },
    tracing_subscriber::EnvFilter,
};

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| "error".into());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(io::stderr().is_terminal())
        .with_writer(io::stderr)
        .init();
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let [directory, role @ ..] = &arguments[..] else {
        return Box::pin(demo::run()).await;
    };
    let setup = Setup::read(Path::new(directory))?;
    match role {
        ["gateway", number] => roles::gateway(&setup, number.parse()?).await,
        ["vault", number] => roles::vault(&setup, number.parse()?).await,
        ["wallet"] => roles::wallet(&setup).await,
        _ => Err("expected `gateway NUMBER`, `vault NUMBER` or `wallet`".into()),
    }
}

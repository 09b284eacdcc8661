//! `mosaik call`: calls a function once and prints the response.

use {
    crate::{
        args::{NetworkArgs, TimeoutArgs},
        commands::serve::definition,
        failure::Failure,
        names,
        session::{self, interrupted, meanwhile},
    },
    clap::Args,
    core::time::Duration,
    mosaik::functions::CallError,
    std::io::{self, Read, Write},
};

/// The practically infinite timeout that applies without `--timeout`.
const NO_TIMEOUT: Duration = Duration::from_secs(1 << 30);

pub(crate) const HELP: &str = "\
The answer goes to standard output. If the function returns an error, it goes to standard error, and the
exit code is 1. Programs answer such calls as a function `String -> Result<String, String>`:
  mosaik::function!(Upper = String -> Result<String, String>, \"upper\");
This command cannot call a handler that requires tickets. If it finds only such handlers, it says so
and keeps waiting for another one until --timeout.";

#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    /// The function's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    function: String,
    /// The request [default: all of standard input]
    #[arg(allow_hyphen_values = true)]
    request: Option<String>,
}

pub(crate) async fn run(args: CallArgs) -> Result<(), Failure> {
    session::warn_odd_names([args.function.as_str()]);
    let request = match args.request {
        Some(request) => request,
        None => tokio::task::spawn_blocking(|| {
            let mut request = String::new();
            match io::stdin().read_to_string(&mut request) {
                Err(why) if why.kind() == io::ErrorKind::InvalidData => Err(Failure::new(
                    "the request on standard input is not valid UTF-8",
                )),
                read => Ok(read.map(|_| request)?),
            }
        })
        .await
        .map_err(|error| Failure::new(error.to_string()))??,
    };
    let network = args.network.join().await?;
    let caller = network.functions().caller_of(definition(&args.function));
    let caller = caller.build();
    let call = caller.request(request);
    let call = call.timeout(args.timeout.timeout.unwrap_or(NO_TIMEOUT));
    let answer = tokio::select! {
        answer = meanwhile(call.send(), "waiting for an answer") => answer,
        () = interrupted() => return Err(Failure::interrupted()),
    };
    network.close().await;
    let mut out = io::stdout().lock();
    let answer = answer.map_err(|error| match error {
        CallError::Application(text) => Failure::new(text),
        // The library retries unreachable handlers until the deadline, so `Unavailable` and
        // `Transport` also mean that the call timed out.
        CallError::Timeout | CallError::Unavailable | CallError::Transport(_) => {
            Failure::timeout(error.to_string())
        }
        CallError::Rejected(ref close) if error.is_ticket_mismatch() => {
            Failure::timeout(String::from_utf8_lossy(&close.reason))
        }
        other => Failure::new(other.to_string()),
    })?;
    out.write_all(answer.as_bytes())?;
    if !answer.is_empty() && !answer.ends_with('\n') {
        out.write_all(b"\n")?;
    }
    Ok(out.flush()?)
}

//! `mosaik serve`: serves a function by running a command for each call.

use {
    crate::{
        admission::FunctionTickets,
        args::NetworkArgs,
        failure::Failure,
        names,
        process::{
            job::{self, Job},
            program,
        },
        session::{self, interrupted, say},
    },
    clap::{Args, ValueHint},
    core::time::Duration,
    mosaik::{CallContext, FunctionId, functions::FunctionDef},
    std::{ffi::OsString, process::Output, sync::Arc},
};

/// How long calls in progress may take at shutdown to finish and deliver their answers.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const HELP: &str = "\
The command gets the request on its standard input, and the caller's id as MOSAIK_CALLER. What it
writes to its standard output is the answer, which must be text of less than 64 MiB. If it fails,
the caller gets what it wrote to its standard error.
  mosaik serve -n office upper -- tr a-z A-Z
  mosaik call -n office upper 'hello'
The command runs directly, without a shell. Every node that the network admits can call it,
unless the function requires a ticket, or credentials require a grant.
If a caller gives up, the command and its child processes are killed. On SIGTERM, SIGINT or SIGHUP,
running commands get 10 s to finish and deliver their answers. Another signal, a second or more
later, kills them at once.";

#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    tickets: FunctionTickets,
    /// Maximum number of concurrent calls.
    #[arg(long, value_name = "CALLS", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    at_once: u16,
    /// The function's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    function: String,
    /// The command and its arguments, after `--`.
    #[arg(last = true, required = true, value_hint = ValueHint::CommandName)]
    command: Vec<OsString>,
}

/// Defines the function for `serve`. Requests, responses and errors are strings.
fn definition(function: &str) -> FunctionDef<String, String, String> {
    FunctionDef::with_function_id(FunctionId::from(function))
}

/// Serves calls until interrupted.
pub(crate) async fn run(args: ServeArgs) -> Result<(), Failure> {
    args.tickets.services.check(&args.network)?;
    session::warn_odd_names([args.function.as_str()]);
    program::check_command(&args.command)?;
    let network = args.network.join().await?;
    let command = Arc::new(args.command);
    let mut handler = network.functions().handler_of(definition(&args.function));
    for name in args.tickets.services.names() {
        handler = handler.require_service(name);
    }
    for validator in args.tickets.of_callers() {
        handler = handler.require_caller_ticket(validator);
    }
    for validator in args.tickets.of_handlers() {
        handler = handler.require_handler_ticket(validator);
    }
    let handler = handler
        .with_max_concurrent(args.at_once.into())
        .serve(move |request, context| {
            let command = Arc::clone(&command);
            async move { answer(&command, request, &context).await }
        })
        .map_err(Failure::new)?;
    say!("answering {} as {}", args.function, network.local().id());
    tokio::select! {
        () = interrupted() => {}
        () = session::report_peers(&network) => {}
    }
    let cut = handler.drain(DRAIN_TIMEOUT).await;
    network.close().await;
    match cut {
        0 => Ok(()),
        cut => Err(Failure::lost(format!(
            "{cut} calls timed out without an answer"
        ))),
    }
}

/// Runs the command for one call. Dropping the future kills the command and its children.
async fn answer(
    command: &[OsString],
    request: String,
    context: &CallContext,
) -> Result<String, String> {
    let failed = |error| format!("{}: {error}", command[0].display());
    let mut command = job::command(command);
    command.env("MOSAIK_CALLER", context.caller().id().to_string());
    let job = Job::start(&mut command).map_err(failed)?;
    let Output {
        status,
        stdout,
        stderr,
    } = job.finish(request.as_bytes()).await.map_err(failed)?;
    if status.success() {
        return String::from_utf8(stdout).map_err(|_| "the answer is not text".to_owned());
    }
    let said = String::from_utf8_lossy(&stderr).trim().to_owned();
    Err(if said.is_empty() {
        status.to_string()
    } else {
        said
    })
}

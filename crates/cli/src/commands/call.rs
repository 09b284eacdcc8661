//! `mosaik call`: calls a function once and prints the response.

use {
    crate::{
        admission::{FunctionTickets, refusal},
        args::{NetworkArgs, TimeoutArgs},
        failure::Failure,
        io::{
            input,
            json::{self, TypeArgs},
        },
        names,
        session::{self, interrupted, meanwhile, say, searching},
    },
    clap::Args,
    core::{convert::Infallible, time::Duration},
    mosaik::{
        Network,
        dynamic::{Node, Shape, Value},
        functions::{CallError, Caller, Shapes, caller::Builder},
        futures::StreamExt,
        gateway::Rejection,
        primitives::text,
    },
    std::{
        io::{self, Write},
        time::Instant,
    },
};

/// The practically infinite timeout that applies without `--timeout`.
const NO_TIMEOUT: Duration = Duration::from_secs(1 << 30);

const MISMATCH_POLL: Duration = Duration::from_millis(250);
const TICKET_FLAGS: &str = "state the handler's requirements with --require-ticket, \
     --require-caller-ticket or --require-handler-ticket, and present a ticket with --ticket";

pub(crate) const HELP: &str = "\
The answer goes to standard output. If the function returns an error, it goes to standard error, and the
exit code is 1.

The handler says which types the function has. A function that takes a string, such as one of
`mosaik serve`, gets the request as it is. Any other function takes JSON, and its answer or error is
printed as JSON:
  mosaik call orders '{\"item\": \"tea\", \"count\": 2}'
A request that does not fit is refused with the field's path, and the function does not run. An empty
request stands for `null`. A function that answers with a stream prints a line for each answer.
--show-types prints the types instead of calling the function.";

#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    #[command(flatten)]
    tickets: FunctionTickets,
    #[command(flatten)]
    typing: TypeArgs,
    /// Print the function's types, and do not call it.
    #[arg(long, conflicts_with_all = ["request", "json", "shape"])]
    show_types: bool,
    /// The function's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    function: String,
    /// The request [default: all of standard input]
    #[arg(allow_hyphen_values = true)]
    request: Option<String>,
}

const MAX_FRAME_BYTES: usize = 64 << 20;
/// The largest frame takes up to four times as much in JSON.
const MAX_INPUT_MEBIBYTES: u64 = 256;

pub(crate) async fn run(mut args: CallArgs) -> Result<(), Failure> {
    args.tickets.services.check(&args.network)?;
    session::warn_odd_names([args.function.as_str()]);
    let request = match args.request.take() {
        Some(request) => request.into_bytes(),
        None if args.show_types => Vec::new(),
        None => input::read_all("a request", MAX_INPUT_MEBIBYTES).await?,
    };
    // Text is passed on unchanged if it is UTF-8, so a byte-order mark stays.
    let request = String::from_utf8(request)
        .or_else(|other| text::decode(other.as_bytes()))
        .map_err(|_| Failure::new("the request on standard input is not valid UTF-8"))?;
    let network = args.network.join().await?;
    let function = Function {
        network: &network,
        args: &args,
        started: Instant::now(),
    };
    let outcome = tokio::select! {
        outcome = function.run(&request) => outcome,
        () = interrupted() => return Err(Failure::interrupted()),
    };
    network.close().await;
    outcome
}

struct Function<'f> {
    network: &'f Network,
    args: &'f CallArgs,
    started: Instant,
}

/// A request, and the types with which to send it.
struct Call {
    request: Value,
    shapes: Shapes,
    /// Whether strings are printed as they are, and not as JSON.
    prints_text: bool,
}

impl Function<'_> {
    fn caller(&self, shapes: Shapes) -> Caller<Value, Value, Value> {
        let timeout = self.args.timeout.timeout.unwrap_or(NO_TIMEOUT);
        let builder = self.network.functions().caller::<Value, Value, Value>();
        let builder = builder.prefer(mosaik::functions::Preference::Nearest);
        let tickets = &self.args.tickets;
        let builder = tickets
            .services
            .names()
            .fold(builder, Builder::require_service);
        let builder = tickets
            .of_callers()
            .fold(builder, Builder::require_caller_ticket);
        let builder = tickets
            .of_handlers()
            .fold(builder, Builder::require_handler_ticket);
        builder
            .with_function_id(self.args.function.as_str())
            .with_call_timeout(timeout.saturating_sub(self.started.elapsed()))
            .with_shapes(shapes)
            .build()
    }

    async fn run(&self, request: &str) -> Result<(), Failure> {
        let asking = self.caller(Shapes::default());
        let shapes = tokio::select! {
            shapes = searching(asking.handler_shapes(), "waiting for an answer") => shapes,
            never = name_ticket_flags(&asking) => match never {},
        };
        let shapes = shapes.map_err(|error| self.failure(error, false))?;
        let TypeArgs { json, shape } = &self.args.typing;
        if self.args.show_types {
            return show_types(shapes);
        }
        if let Some(shapes) = shapes {
            // Scripts rely on a function that takes anything getting a string. A tagged enum also
            // looks like anything, but its handler refuses a string without running.
            if !json && shape.is_none() && shapes.request.as_deref().is_some_and(is_any) {
                let mut for_text = shapes.clone();
                for_text.request = Some(json::text());
                match self.call(&self.prepare(request, for_text)?).await {
                    Err(Failed::Mismatch) => {}
                    Err(Failed::Other(failure)) => return Err(failure),
                    Ok(()) if request.trim_start().starts_with(['{', '[']) => {
                        say!("the function got a string, as it takes any value; --json sends JSON");
                        return Ok(());
                    }
                    Ok(()) => return Ok(()),
                }
            }
            let call = self.call(&self.prepare(request, shapes)?).await;
            return call.map_err(|failed| failed.with_hint("--show-types prints its types"));
        }
        // The handler's version does not tell its types, so only the handler can check the request.
        // It may be one of `mosaik serve`, for which JSON is text like any other.
        if !json && shape.is_none() {
            match self.call(&self.prepare(request, Shapes::default())?).await {
                Err(Failed::Mismatch) => {}
                Err(Failed::Other(failure)) => return Err(failure),
                Ok(()) => return Ok(()),
            }
        }
        let call = self.call(&self.prepare(request, anything())?).await;
        let hint = match shape {
            Some(_) => "its type differs from --type",
            None => "its version of mosaik does not tell its types; --type checks the request",
        };
        call.map_err(|failed| failed.with_hint(hint))
    }

    /// Converts the request for a handler with these shapes. Unknown shapes count as text.
    fn prepare(&self, request: &str, mut shapes: Shapes) -> Result<Call, Failure> {
        let TypeArgs { json, shape: given } = &self.args.typing;
        let shape = given.clone().or(shapes.request.take());
        let shape = shape.unwrap_or_else(json::text);
        if !json && json::takes_text(&shape) && !is_any(&shape) {
            shapes.request = Some(json::text());
            for shape in [&mut shapes.response, &mut shapes.error] {
                shape.get_or_insert_with(json::text);
            }
            return Ok(Call {
                request: Value::Text(request.to_owned()),
                shapes,
                prints_text: true,
            });
        }
        let is_empty = text::strip_bom(request).trim().is_empty();
        let request = if is_empty {
            "null"
        } else {
            input::without_line_ending(request)
        };
        let request = json::check_size(request, MAX_FRAME_BYTES)
            .and_then(|()| json::parse(request, &shape, *json));
        let request = request.map_err(|why| {
            let (function, shape) = (&self.args.function, shape.to_text());
            Failure::new(format!(
                "the request was not sent: {why}\n{function} takes {shape}"
            ))
        })?;
        // A handler that takes anything has just been sent a plain string.
        let prints_text = !json && is_any(&shape) && matches!(request, Value::Text(_));
        shapes.request = Some(shape);
        Ok(Call {
            request,
            shapes,
            prints_text,
        })
    }

    /// Makes the call and prints the answers.
    async fn call(&self, call: &Call) -> Result<(), Failed> {
        let failed = |error: CallError<Value>| {
            if error.is_type_mismatch() {
                return Failed::Mismatch;
            }
            Failed::Other(self.failure(error, call.prints_text))
        };
        let put = |answer| print(&shown(answer, call.prints_text)).map_err(Failed::Other);
        let caller = self.caller(call.shapes.clone());
        let request = caller.request(call.request.clone());
        if !call.shapes.is_streaming {
            let answer = meanwhile(request.send(), "waiting for an answer").await;
            return put(answer.map_err(failed)?);
        }
        let mut answers = request.stream().await.map_err(failed)?;
        while let Some(answer) = answers.next().await {
            put(answer.map_err(failed)?)?;
        }
        Ok(())
    }

    fn failure(&self, error: CallError<Value>, prints_text: bool) -> Failure {
        match error {
            CallError::Application(Value::Unit) => Failure::new("the function returned an error"),
            CallError::Application(error) => Failure::new(shown(error, prints_text)),
            // The library retries unreachable handlers until the deadline, so `Unavailable` and
            // `Transport` also mean that the call timed out.
            CallError::Timeout | CallError::Unavailable | CallError::Transport(_) => {
                Failure::timeout(error)
            }
            CallError::Rejected(ref close) if error.is_ticket_mismatch() => {
                Failure::timeout(String::from_utf8_lossy(&close.reason))
            }
            CallError::Rejected(ref close)
                if Rejection::of(&close.reason) == Rejection::NotAllowed
                    && self.args.tickets.of_callers().next().is_some() =>
            {
                let has_tickets = !self.args.network.admission.ticket_files().is_empty();
                Failure::new(format!("{error}: the handler {}", refusal(has_tickets)))
            }
            other => Failure::new(other),
        }
    }
}

enum Failed {
    /// The handler has refused the request's type, and has not run the function.
    Mismatch,
    Other(Failure),
}

impl Failed {
    /// Converts to a failure. `hint` says what to do about a mismatch.
    fn with_hint(self, hint: &str) -> Failure {
        match self {
            Self::Mismatch => Failure::new(format!("the handler cannot read the request; {hint}")),
            Self::Other(failure) => failure,
        }
    }
}

/// Follows the library's warning about other ticket requirements with the flags that state them.
async fn name_ticket_flags(caller: &Caller<Value, Value, Value>) -> Infallible {
    while caller.ticket_mismatch().is_none() {
        tokio::time::sleep(MISMATCH_POLL).await;
    }
    say!("{TICKET_FLAGS}");
    std::future::pending().await
}

fn is_any(shape: &Shape) -> bool {
    shape.nodes()[0] == Node::Any
}

fn anything() -> Shapes {
    let anything = || Shape::of::<Value>().expect("dynamic values have a shape");
    Shapes::new(anything(), anything(), anything())
}

fn show_types(shapes: Option<Shapes>) -> Result<(), Failure> {
    let shapes = shapes
        .ok_or_else(|| Failure::new("the handler's version of mosaik does not tell its types"))?;
    let response = if shapes.is_streaming {
        "responses"
    } else {
        "response"
    };
    let lines = [
        ("request", shapes.request),
        (response, shapes.response),
        ("error", shapes.error),
    ];
    lines.into_iter().try_for_each(|(role, shape)| {
        let text = shape.map_or_else(|| "unknown".to_owned(), |shape| shape.to_text());
        print(&format!("{role}: {text}"))
    })
}

fn shown(value: Value, prints_text: bool) -> String {
    match value {
        Value::Text(text) if prints_text => text,
        Value::Char(letter) if prints_text => letter.to_string(),
        Value::Bytes(bytes) if prints_text => String::from_utf8(bytes)
            .unwrap_or_else(|other| Value::Bytes(other.into_bytes()).to_json()),
        other => other.to_json(),
    }
}

fn print(answer: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(answer.as_bytes())?;
    if !answer.is_empty() && !answer.ends_with('\n') {
        out.write_all(b"\n")?;
    }
    Ok(out.flush()?)
}

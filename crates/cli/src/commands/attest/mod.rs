//! `mosaik attest`: inspects and verifies TDX quotes and predicts measurements, offline.

mod measure;
mod tdx;

use {
    crate::failure::Failure,
    clap::{Args, Subcommand},
    measure::{MEASURE_HELP, MeasureArgs, measure},
    serde_json::Value,
    std::{
        fs,
        io::{self, Write},
        path::{Path, PathBuf},
        time::{Duration, SystemTime},
    },
};

#[derive(Debug, Subcommand)]
pub(crate) enum AttestCommand {
    /// Show the content of a quote or ticket without verifying it.
    Inspect {
        /// A TDX quote, or a ticket that contains one.
        file: PathBuf,
        #[command(flatten)]
        form: FormArgs,
    },
    /// Verify that a quote comes from a genuine processor that is up to date.
    Verify {
        /// A TDX quote, or a ticket that contains one.
        file: PathBuf,
        /// Intel's collateral for the family of processors, in JSON.
        #[arg(long, value_name = "FILE")]
        collateral: PathBuf,
        /// Verify as of this Unix time instead of now.
        #[arg(long, value_name = "SECONDS")]
        at: Option<u64>,
        #[command(flatten)]
        form: FormArgs,
    },
    /// Compute a guest's measurement registers from its boot files or its event log.
    #[command(after_help = MEASURE_HELP)]
    Measure(MeasureArgs),
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FormArgs {
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(command: &AttestCommand) -> Result<(), Failure> {
    let (shown, form) = match command {
        AttestCommand::Inspect { file, form } => (tdx::inspect(&read(file)?)?, form),
        AttestCommand::Verify {
            file,
            collateral,
            at,
            form,
        } => {
            let at =
                at.map(|seconds| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
            let at = at.unwrap_or_else(|| Some(SystemTime::now()));
            let at = at.ok_or_else(|| Failure::usage("--at is out of range"))?;
            (
                tdx::verify_quote(&read(file)?, &read(collateral)?, at)?,
                form,
            )
        }
        AttestCommand::Measure(args) => (measure(args)?, &args.form),
    };
    let mut out = io::stdout().lock();
    if form.json {
        return Ok(writeln!(out, "{}", Value::Object(shown))?);
    }
    for (name, value) in shown {
        let text = match &value {
            Value::String(text) => text.clone(),
            Value::Array(items) => {
                let items = items.iter().filter_map(Value::as_str);
                items.collect::<Vec<_>>().join(", ")
            }
            other => other.to_string(),
        };
        writeln!(out, "{name:<14} {text}")?;
    }
    Ok(())
}

type Shown = serde_json::Map<String, Value>;

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|why| Failure::new(format!("{}: {why}", path.display())))
}

fn refused(why: &impl ToString) -> Failure {
    Failure::new(why.to_string())
}

fn show(shown: &mut Shown, name: &str, value: Value) {
    shown.insert(name.to_owned(), value);
}

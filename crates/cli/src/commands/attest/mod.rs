//! `mosaik attest`: inspects and verifies evidence, fetches what that takes, and predicts
//! measurements.

mod cca;
mod collateral;
mod measure;
mod snp;
mod tdx;

use {
    crate::{failure::Failure, io::shown::print_json},
    clap::{Args, Subcommand},
    collateral::{COLLATERAL_HELP, CollateralArgs, collateral},
    measure::{MEASURE_HELP, MeasureArgs, measure},
    mosaik::{PeerId, network::Preset, tdx::TrustAnchor, tee::snp::Statement, tickets::Expiration},
    serde::Serialize,
    serde_json::{Value, json},
    std::{
        fs,
        io::{self, Write},
        path::{Path, PathBuf},
        time::{Duration, SystemTime},
    },
};

#[derive(Debug, Subcommand)]
pub(crate) enum AttestCommand {
    /// Show the content of a quote, report or ticket without verifying it.
    Inspect {
        /// A TDX quote, an SEV-SNP report, a CCA token, or a ticket that contains one.
        file: PathBuf,
        #[command(flatten)]
        form: FormArgs,
    },
    /// Verify that a quote or report comes from a genuine processor, and for TDX and SEV-SNP that
    /// its firmware is up to date.
    Verify(VerificationArgs),
    /// Fetch Intel's collateral into a file, for machines without internet access.
    #[command(after_help = COLLATERAL_HELP)]
    Collateral(CollateralArgs),
    /// Compute a guest's measurement registers from its boot files or its event log.
    #[command(after_help = MEASURE_HELP)]
    Measure(MeasureArgs),
    /// Fetch the certificate for an SEV-SNP report into a file, for machines without internet access.
    Certificate(snp::CertificateArgs),
}

#[derive(Debug, Args)]
pub(crate) struct VerificationArgs {
    /// A TDX quote, an SEV-SNP report, a CCA token, or a ticket that contains one.
    file: PathBuf,
    /// TDX: Intel's collateral for the family of processors, in JSON.
    #[arg(long, value_name = "FILE")]
    collateral: Option<PathBuf>,
    /// TDX: trust a simulated vendor with this root certificate (DER) instead of Intel.
    #[arg(long, value_name = "FILE", requires = "collateral")]
    test_root: Option<PathBuf>,
    #[command(flatten)]
    snp: snp::VerifyArgs,
    /// CCA: the keys of the trusted platforms, in JSON.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["collateral", "certificate", "vlek_authority", "min_firmware", "any_firmware", "revocation_list", "allow_revoked_authorities", "server", "server_ca"])]
    platform_keys: Option<PathBuf>,
    /// Verify as of this Unix time instead of now.
    #[arg(long, value_name = "SECONDS")]
    at: Option<u64>,
    #[command(flatten)]
    form: FormArgs,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FormArgs {
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(command: &AttestCommand) -> Result<(), Failure> {
    let (shown, form) = match command {
        AttestCommand::Inspect { file, form } => (inspect(&read(file)?)?, form),
        AttestCommand::Verify(args) => (verify(args).await?, &args.form),
        AttestCommand::Certificate(args) => (snp::certificate(args).await?, &args.form),
        AttestCommand::Collateral(args) => (collateral(args).await?, &args.form),
        AttestCommand::Measure(args) => (measure(args)?, &args.form),
    };
    let mut out = io::stdout().lock();
    if form.json {
        return Ok(print_json(&Value::Object(shown.0))?);
    }
    for (name, value) in shown.0 {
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

fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    if cca::is_evidence(bytes) {
        cca::inspect(bytes)
    } else if snp::is_evidence(bytes) {
        snp::inspect(bytes)
    } else {
        tdx::inspect(bytes)
    }
}

async fn verify(args: &VerificationArgs) -> Result<Shown, Failure> {
    let bytes = &read(&args.file)?;
    if let Some(keys) = &args.platform_keys {
        return cca::verify(bytes, keys);
    }
    if cca::is_evidence(bytes) {
        return Err(Failure::usage("a CCA token needs --platform-keys"));
    }
    let time = |seconds| {
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
        time.ok_or_else(|| Failure::usage("--at is out of range"))
    };
    let at = args.at.map(time).transpose()?;
    match (snp::is_evidence(bytes), &args.collateral) {
        (true, None) => snp::verify(bytes, &args.snp, at).await,
        (true, Some(_)) => Err(Failure::usage("--collateral applies only to TDX quotes")),
        (false, _) if args.snp.is_used() => Err(Failure::usage(
            "--certificate, --vlek-authority, --min-firmware, --any-firmware, --revocation-list, \
             --allow-revoked-authorities, --server and --server-ca apply only to SEV-SNP reports",
        )),
        (false, Some(collateral)) => tdx::verify_quote(
            bytes,
            &read(collateral)?,
            &anchor(args.test_root.as_deref())?,
            at.unwrap_or_else(SystemTime::now),
        ),
        (false, None) => {
            // Name a file that is no evidence at all, instead of asking for collateral for it.
            tdx::inspect(bytes)?;
            Err(Failure::usage("a TDX quote needs --collateral"))
        }
    }
}

/// Returns the preset that decides whether a vendor's server may be asked. These commands start no
/// node, so no rule of admission limits the default.
fn preset() -> Result<Preset, Failure> {
    let chosen = mosaik_toolkit::network::preset(None).map_err(Failure::usage)?;
    Ok(chosen.unwrap_or(Preset::Internet))
}

fn anchor(test_root: Option<&Path>) -> Result<TrustAnchor, Failure> {
    let root = test_root.map(read).transpose()?;
    Ok(root.map_or(TrustAnchor::Intel, TrustAnchor::Test))
}

/// The fields of a result.
#[derive(Default)]
struct Shown(serde_json::Map<String, Value>);

impl Shown {
    fn add(&mut self, name: &str, value: impl Serialize) {
        self.0.insert(name.to_owned(), json!(value));
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|why| Failure::new(format!("{}: {why}", path.display())))
}

fn show_statement(shown: &mut Shown, statement: &Statement) -> Result<(), Failure> {
    let peer = PeerId::from_bytes(statement.peer());
    let peer = peer.map_err(|_| Failure::new("the ticket's peer id is invalid"))?;
    let left = Expiration::At(*statement.expires()).remaining();
    shown.add("peer", peer.to_string());
    shown.add("network", statement.network().to_string());
    shown.add("quoted_at", statement.quoted().to_string());
    shown.add("seconds_left", left.map(|left| left.num_seconds()));
    Ok(())
}

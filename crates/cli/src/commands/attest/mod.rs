//! `mosaik attest`: inspects and verifies evidence, fetches what that takes, and predicts
//! measurements.

mod cca;
mod collateral;
mod measure;
mod snp;
mod tdx;

use {
    crate::{failure::Failure, io::shown::escape_controls},
    clap::{Args, Subcommand},
    collateral::{COLLATERAL_HELP, CollateralArgs, collateral},
    measure::{MEASURE_HELP, MeasureArgs, measure},
    mosaik::{PeerId, network::Preset, tdx::TrustAnchor, tee::snp::Statement, tickets::Expiration},
    serde_json::{Value, json},
    std::{
        fmt::Write as _,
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
    Verify {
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
    },
    /// Fetch Intel's collateral into a file, for machines without internet access.
    #[command(after_help = COLLATERAL_HELP)]
    Collateral(CollateralArgs),
    /// Compute a guest's measurement registers from its boot files or its event log.
    #[command(after_help = MEASURE_HELP)]
    Measure(MeasureArgs),
    /// Fetch the certificate for an SEV-SNP report into a file, for machines without internet access.
    Certificate(snp::CertificateArgs),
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
        AttestCommand::Verify {
            file,
            platform_keys: Some(keys),
            form,
            ..
        } => (cca::verify(&read(file)?, keys)?, form),
        AttestCommand::Verify {
            file,
            platform_keys: None,
            collateral,
            test_root,
            snp,
            at,
            form,
        } => (
            verify(
                &read(file)?,
                collateral.as_deref(),
                test_root.as_deref(),
                snp,
                *at,
            )
            .await?,
            form,
        ),
        AttestCommand::Certificate(args) => (snp::certificate(args).await?, &args.form),
        AttestCommand::Collateral(args) => (collateral(args).await?, &args.form),
        AttestCommand::Measure(args) => (measure(args)?, &args.form),
    };
    let mut out = io::stdout().lock();
    if form.json {
        return Ok(writeln!(out, "{}", escape_controls(&Value::Object(shown)))?);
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

fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    if cca::is_evidence(bytes) {
        cca::inspect(bytes)
    } else if snp::is_evidence(bytes) {
        snp::inspect(bytes)
    } else {
        tdx::inspect(bytes)
    }
}

async fn verify(
    bytes: &[u8],
    collateral: Option<&Path>,
    test_root: Option<&Path>,
    snp: &snp::VerifyArgs,
    at: Option<u64>,
) -> Result<Shown, Failure> {
    if cca::is_evidence(bytes) {
        return Err(Failure::usage("a CCA token needs --platform-keys"));
    }
    let time = |seconds| {
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
        time.ok_or_else(|| Failure::usage("--at is out of range"))
    };
    let at = at.map(time).transpose()?;
    match (snp::is_evidence(bytes), collateral) {
        (true, None) => snp::verify(bytes, snp, at).await,
        (true, Some(_)) => Err(Failure::usage("--collateral applies only to TDX quotes")),
        (false, _) if snp.is_used() => Err(Failure::usage(
            "--certificate, --vlek-authority, --min-firmware, --any-firmware, --revocation-list, \
             --allow-revoked-authorities, --server and --server-ca apply only to SEV-SNP reports",
        )),
        (false, Some(collateral)) => tdx::verify_quote(
            bytes,
            &read(collateral)?,
            &anchor(test_root)?,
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

type Shown = serde_json::Map<String, Value>;

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|why| Failure::new(format!("{}: {why}", path.display())))
}

fn refused(why: &impl ToString) -> Failure {
    Failure::new(why.to_string())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
        text
    })
}

fn show(shown: &mut Shown, name: &str, value: Value) {
    shown.insert(name.to_owned(), value);
}

fn show_statement(shown: &mut Shown, statement: &Statement) -> Result<(), Failure> {
    let peer = PeerId::from_bytes(statement.peer());
    let peer = peer.map_err(|_| Failure::new("the ticket's peer id is invalid"))?;
    let left = Expiration::At(*statement.expires()).remaining();
    show(shown, "peer", json!(peer.to_string()));
    show(shown, "network", json!(statement.network().to_string()));
    show(shown, "quoted_at", json!(statement.quoted().to_string()));
    show(
        shown,
        "seconds_left",
        json!(left.map(|left| left.num_seconds())),
    );
    Ok(())
}

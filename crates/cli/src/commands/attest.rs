//! `mosaik attest`: inspects and verifies TDX quotes and predicts measurements, offline.

use {
    crate::failure::Failure,
    clap::{Args, Subcommand, ValueEnum},
    mosaik::tdx::{
        Claims, Collateral, EventLog, HostProfile, Measurement, Measurements, PageOrder, Quote,
        Requirements, TdxTicket, TrustAnchor, predict_boot, predict_mrtd, verify,
    },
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

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("input").required(true).multiple(true))]
pub(crate) struct MeasureArgs {
    /// The firmware image from which to compute MRTD.
    #[arg(long, value_name = "FILE", group = "input")]
    firmware: Option<PathBuf>,
    /// The order in which the host loads firmware pages. Linux 6.16 and newer use one-pass.
    #[arg(long, value_enum, default_value_t = Order::OnePass)]
    page_order: Order,
    /// The kernel image for which to compute RTMR1 and RTMR2.
    #[arg(long, value_name = "FILE", group = "input", requires_all = ["initrd", "profile"])]
    kernel: Option<PathBuf>,
    /// The kernel's command line, as it is given to QEMU.
    #[arg(long, value_name = "TEXT", default_value = "", requires = "kernel")]
    command_line: String,
    /// The initial RAM disk.
    #[arg(long, value_name = "FILE", requires = "kernel")]
    initrd: Option<PathBuf>,
    /// The host's QEMU and firmware versions, which affect the measurements.
    #[arg(long, value_enum, requires = "kernel")]
    profile: Option<Profile>,
    /// The event log from which to compute RTMR0 to RTMR3: either the guest's
    /// /sys/firmware/acpi/tables/data/CCEL or a JSON list of events.
    #[arg(long, value_name = "FILE", group = "input", conflicts_with = "kernel")]
    event_log: Option<PathBuf>,
    #[command(flatten)]
    form: FormArgs,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FormArgs {
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Order {
    OnePass,
    TwoPasses,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Profile {
    /// QEMU 10.2 or newer, OVMF 2025.02.
    #[value(name = "qemu10.2-ovmf2025.02")]
    Ovmf2025,
    /// QEMU 10.2 or newer, OVMF 2026.08.
    #[value(name = "qemu10.2-ovmf2026.08")]
    Ovmf2026,
}

const MEASURE_HELP: &str = "\
The result shows the registers at the time when the log was read. The log proves nothing by itself:
compare them with those of a quote that was verified.";

pub(crate) fn run(command: &AttestCommand) -> Result<(), Failure> {
    let (shown, form) = match command {
        AttestCommand::Inspect { file, form } => (inspect(&read(file)?)?, form),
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
            (verify_quote(&read(file)?, &read(collateral)?, at)?, form)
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

/// Parses either a bare quote or a ticket that contains one.
fn quote_in(bytes: &[u8]) -> Result<(Quote, Option<TdxTicket>), Failure> {
    match TdxTicket::try_from(bytes) {
        Ok(ticket) => Ok((ticket.quote().clone(), Some(ticket))),
        Err(_) => Ok((Quote::parse(bytes).map_err(|why| refused(&why))?, None)),
    }
}

fn show(shown: &mut Shown, name: &str, value: Value) {
    shown.insert(name.to_owned(), value);
}

fn show_measurements(shown: &mut Shown, measurements: &Measurements) {
    show(shown, "mrtd", json!(measurements.mrtd()));
    for index in 0..4 {
        show(
            shown,
            &format!("rtmr{index}"),
            json!(measurements.rtmr(index)),
        );
    }
}

fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    let (quote, ticket) = quote_in(bytes)?;
    let mut shown = Shown::new();
    if let Some(ticket) = ticket {
        show(&mut shown, "peer", json!(ticket.peer_id().to_string()));
        show(
            &mut shown,
            "network",
            json!(ticket.network_id().to_string()),
        );
        show(
            &mut shown,
            "quoted_at",
            json!(ticket.quoted_at().to_string()),
        );
        let ends = ticket
            .expiration()
            .remaining()
            .map(|left| left.num_seconds());
        show(&mut shown, "seconds_left", json!(ends));
    }
    show_measurements(&mut shown, quote.measurements());
    let attributes = format!("{:#018x}", quote.attributes());
    show(&mut shown, "attributes", json!(attributes));
    let mut report_data = String::new();
    for byte in quote.report_input_data() {
        write!(report_data, "{byte:02x}").expect("writing to a string cannot fail");
    }
    show(&mut shown, "report_data", json!(report_data));
    Ok(shown)
}

fn verify_quote(bytes: &[u8], collateral: &[u8], at: SystemTime) -> Result<Shown, Failure> {
    let (quote, _) = quote_in(bytes)?;
    let collateral = Collateral::from_json(collateral).map_err(|why| refused(&why))?;
    let (intel, requirements) = (TrustAnchor::Intel, Requirements::DEFAULT);
    let claims = verify(&quote, &collateral, &intel, at.into(), &requirements);
    let claims: Claims = claims.map_err(|why| refused(&why))?;
    let mut shown = Shown::new();
    show(&mut shown, "genuine", json!(true));
    show_measurements(&mut shown, &claims.measurements);
    show(&mut shown, "family", json!(claims.family));
    show(&mut shown, "processor", json!(claims.processor));
    show(&mut shown, "advisories", json!(claims.advisories));
    show(&mut shown, "until", json!(claims.until.to_string()));
    Ok(shown)
}

fn measure(args: &MeasureArgs) -> Result<Shown, Failure> {
    let mut shown = Shown::new();
    if let Some(firmware) = &args.firmware {
        let order = match args.page_order {
            Order::OnePass => PageOrder::OnePass,
            Order::TwoPasses => PageOrder::TwoPasses,
        };
        let mrtd = predict_mrtd(&read(firmware)?, order).map_err(|why| refused(&why))?;
        show(&mut shown, "mrtd", json!(mrtd));
    }
    if let (Some(kernel), Some(initrd), Some(profile)) = (&args.kernel, &args.initrd, args.profile)
    {
        let profile = match profile {
            Profile::Ovmf2025 => HostProfile::Qemu10Ovmf2025,
            Profile::Ovmf2026 => HostProfile::Qemu10Ovmf2026,
        };
        let boot = predict_boot(&read(kernel)?, &args.command_line, &read(initrd)?, profile);
        let boot = boot.map_err(|why| refused(&why))?;
        show(&mut shown, "rtmr1", json!(boot.rtmr1));
        show(&mut shown, "rtmr2", json!(boot.rtmr2));
    }
    if let Some(log) = &args.event_log {
        let content = read(log)?;
        let is_json = content.trim_ascii_start().starts_with(b"[");
        let log = if is_json {
            EventLog::from_json(&content)
        } else {
            EventLog::from_ccel(&content)
        };
        let registers: [Measurement; 4] = log.map_err(|why| refused(&why))?.replay();
        for (index, register) in registers.into_iter().enumerate() {
            show(&mut shown, &format!("rtmr{index}"), json!(register));
        }
    }
    Ok(shown)
}

//! `mosaik attest measure`: predicts a TDX guest's measurement registers.

use {
    super::{FormArgs, Shown, read},
    crate::failure::Failure,
    clap::{Args, ValueEnum},
    mosaik::tdx::{EventLog, HostProfile, Measurement, PageOrder, predict_boot, predict_mrtd},
    std::path::PathBuf,
};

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
    pub(super) form: FormArgs,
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

pub(super) const MEASURE_HELP: &str = "\
The result shows the registers at the time when the log was read. The log proves nothing by itself:
compare them with those of a quote that was verified.";

pub(super) fn measure(args: &MeasureArgs) -> Result<Shown, Failure> {
    let mut shown = Shown::default();
    if let Some(firmware) = &args.firmware {
        let order = match args.page_order {
            Order::OnePass => PageOrder::OnePass,
            Order::TwoPasses => PageOrder::TwoPasses,
        };
        let mrtd = predict_mrtd(&read(firmware)?, order).map_err(Failure::new)?;
        shown.add("mrtd", mrtd);
    }
    if let (Some(kernel), Some(initrd), Some(profile)) = (&args.kernel, &args.initrd, args.profile)
    {
        let profile = match profile {
            Profile::Ovmf2025 => HostProfile::Qemu10Ovmf2025,
            Profile::Ovmf2026 => HostProfile::Qemu10Ovmf2026,
        };
        let boot = predict_boot(&read(kernel)?, &args.command_line, &read(initrd)?, profile);
        let boot = boot.map_err(Failure::new)?;
        shown.add("rtmr1", boot.rtmr1);
        shown.add("rtmr2", boot.rtmr2);
    }
    if let Some(log) = &args.event_log {
        let log = EventLog::parse(&read(log)?);
        let registers: [Measurement; 4] = log.map_err(Failure::new)?.replay();
        for (index, register) in registers.into_iter().enumerate() {
            shown.add(&format!("rtmr{index}"), register);
        }
    }
    Ok(shown)
}

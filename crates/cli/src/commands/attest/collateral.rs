//! `mosaik attest collateral`: fetches Intel's collateral for machines without internet access.

use {
    super::{FormArgs, Shown, preset, read, tdx::quote_in},
    crate::failure::Failure,
    clap::Args,
    mosaik::{
        network::Preset,
        tdx::{CollateralService, CollateralStore, Family},
    },
    std::{
        collections::BTreeSet,
        fs,
        path::{Path, PathBuf},
        time::SystemTime,
    },
};

pub(super) const COLLATERAL_HELP: &str = "\
Nodes read the file if MOSAIK_TDX_COLLATERAL names it or its directory, and again when it changes.
Collateral expires after about 30 days, and revocations arrive only with new collateral.";

#[derive(Debug, Args)]
pub(crate) struct CollateralArgs {
    /// A file with a TDX quote or ticket, or a family of processors (FMSPC, 12 hexadecimal digits).
    #[arg(required = true, value_name = "FILE|FAMILY")]
    subjects: Vec<PathBuf>,
    /// The file to write. It is left unchanged if any family fails.
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// A caching service (PCCS) to ask [default: `MOSAIK_PCCS_URL` if set, else Intel's service]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// The server's certificate or its authority's, in PEM or DER [default: `MOSAIK_PCCS_CA` if set]
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,
    /// Fetch Intel's newest set, which demands security updates before the standard set does. A
    /// node that has used it refuses the standard set until that catches up.
    #[arg(long)]
    early: bool,
    /// Expect collateral of a simulated vendor with this root certificate (DER) instead of Intel's.
    #[arg(long, value_name = "FILE")]
    test_root: Option<PathBuf>,
    #[command(flatten)]
    pub(super) form: FormArgs,
}

pub(super) async fn collateral(args: &CollateralArgs) -> Result<Shown, Failure> {
    let families = args.subjects.iter().map(|subject| family(subject));
    let families = families.collect::<Result<BTreeSet<_>, _>>()?;
    let service = service(args)?;
    let store = CollateralStore::new(super::anchor(args.test_root.as_deref())?);
    for &family in &families {
        let failed =
            |why: &dyn ToString| Failure::new(format!("family {family}: {}", why.to_string()));
        let fetched = service.fetch(family).await.map_err(|why| failed(&why))?;
        let added = store.add(fetched, SystemTime::now().into());
        added.map_err(|why| failed(&why))?;
    }
    let all = store.all();
    if all.len() < families.len() {
        return Err(Failure::usage("too many families for one node's store"));
    }
    let json: Vec<_> = all.iter().map(|one| one.to_json()).collect();
    let json = match &json[..] {
        [one] => format!("{one}\n"),
        several => format!("[{}]\n", several.join(",\n")),
    };
    let written = fs::write(&args.output, json);
    written.map_err(|why| Failure::new(format!("{}: {why}", args.output.display())))?;

    let mut shown = Shown::default();
    let families: Vec<_> = all.iter().map(|one| one.family()).collect();
    shown.add("families", families);
    let evaluation = all.iter().map(|one| one.evaluation()).min();
    shown.add("evaluation", evaluation);
    let until = all.iter().map(|one| one.ends()).min();
    shown.add("until", until.map(|it| it.to_string()));
    Ok(shown)
}

fn family(subject: &Path) -> Result<Family, Failure> {
    if subject.exists() {
        let (quote, _) = quote_in(&read(subject)?)?;
        return quote.family().map_err(Failure::new);
    }
    subject.to_string_lossy().parse().map_err(|_| {
        let subject = subject.display();
        Failure::usage(format!(
            "{subject} is neither a file nor a family of 12 hexadecimal digits"
        ))
    })
}

fn service(args: &CollateralArgs) -> Result<CollateralService, Failure> {
    let mut service = if let Some(url) = &args.server {
        let service = CollateralService::at(url);
        let service = service.map_err(|why| Failure::usage(format!("--server: {why}")))?;
        service.with_env_certificates().map_err(Failure::usage)?
    } else {
        let is_default = preset()? == Preset::Internet && args.test_root.is_none();
        let service = CollateralService::from_env(is_default.then(CollateralService::intel));
        service.map_err(Failure::usage)?.ok_or_else(|| {
            Failure::usage("name a server with --server; Intel's is the default only under the preset `internet`")
        })?
    };
    if let Some(file) = &args.server_ca {
        let trusting = service.with_certificates(&read(file)?);
        service = trusting.map_err(|why| Failure::new(format!("{}: {why}", file.display())))?;
    }
    if args.early {
        service = service.with_early_updates();
    }
    Ok(service)
}

//! Inspects and verifies SEV-SNP reports, and fetches their certificates.

use {
    super::{FormArgs, Shown, preset, read, show_statement},
    crate::{failure::Failure, files::in_file},
    clap::Args,
    data_encoding::HEXLOWER,
    mosaik::tee::{
        Platform, Refusal,
        snp::{
            Authorities, Firmware, KeyService, Product, Report, Requirements, RevocationLists,
            SigningKey, Statement, Ticket,
        },
    },
    std::{fs, path::PathBuf, time::SystemTime},
};

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// SEV-SNP: the certificate of the processor's key: PEM, DER, or the host's table (auxblob). Without
    /// this, the one in the ticket is used, or else it is fetched.
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// SEV-SNP: accept reports signed with a cloud provider's key (VLEK) from this authority: the chain at
    /// `vlek/v1/PRODUCT/cert_chain` of AMD's key service.
    #[arg(long, value_name = "FILE")]
    vlek_authority: Option<PathBuf>,
    /// SEV-SNP: the oldest acceptable firmware, in the versions that `inspect` shows. Required
    /// without --any-firmware.
    #[arg(long, value_name = "BOOTLOADER.TEE.SNP.MICROCODE", value_parser = parse_firmware)]
    min_firmware: Option<Firmware>,
    /// SEV-SNP: accept any firmware, also one with known flaws.
    #[arg(long, conflicts_with = "min_firmware")]
    any_firmware: bool,
    /// SEV-SNP: the list of revoked authorities, in DER: `vcek/v1/PRODUCT/crl` of AMD's key service.
    /// Required without --allow-revoked-authorities.
    #[arg(long, value_name = "FILE")]
    revocation_list: Option<PathBuf>,
    /// SEV-SNP: do not check whether AMD has revoked the authority that certified the processor.
    #[arg(long, conflicts_with = "revocation_list")]
    allow_revoked_authorities: bool,
    #[command(flatten)]
    service: KeyServiceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CertificateArgs {
    /// An SEV-SNP report, or a ticket that contains one.
    file: PathBuf,
    /// Where to write the certificate, in DER.
    #[arg(long, short, value_name = "FILE")]
    output: PathBuf,
    #[command(flatten)]
    service: KeyServiceArgs,
    #[command(flatten)]
    pub(super) form: FormArgs,
}

#[derive(Debug, Args)]
struct KeyServiceArgs {
    /// A cache of AMD's key service [default: `MOSAIK_KDS_URL` if set, else AMD's service]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// The server's certificate or its authority's, in PEM or DER [default: `MOSAIK_KDS_CA` if set]
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,
}

fn parse_firmware(text: &str) -> Result<Firmware, &'static str> {
    let versions: Result<Vec<u8>, _> = text.trim().split('.').map(str::parse).collect();
    match versions.as_deref() {
        Ok([0, 0, 0, 0]) => Err("every firmware meets this; pass --any-firmware instead"),
        Ok(&[bootloader, tee, snp, microcode]) => Ok(Firmware {
            bootloader,
            tee,
            snp,
            microcode,
        }),
        _ => Err("expected four numbers up to 255, such as 3.0.8.115"),
    }
}

impl VerifyArgs {
    fn requirements(&self) -> Requirements {
        let requirements = match self.min_firmware {
            Some(firmware) => Requirements::DEFAULT.require_firmware(firmware),
            None if self.any_firmware => Requirements::DEFAULT.allow_any_firmware(),
            None => Requirements::DEFAULT,
        };
        if self.allow_revoked_authorities {
            requirements.allow_revoked_authorities()
        } else {
            requirements
        }
    }

    /// Returns whether any option was given, which would be a mistake for a TDX quote.
    pub(super) const fn is_used(&self) -> bool {
        let KeyServiceArgs { server, server_ca } = &self.service;
        self.certificate.is_some()
            || self.vlek_authority.is_some()
            || self.min_firmware.is_some()
            || self.any_firmware
            || self.revocation_list.is_some()
            || self.allow_revoked_authorities
            || server.is_some()
            || server_ca.is_some()
    }
}

impl KeyServiceArgs {
    async fn certify(&self, report: &Report) -> Result<Report, Failure> {
        let mut service = if let Some(url) = &self.server {
            let service =
                KeyService::at(url).map_err(|why| Failure::usage(format!("--server: {why}")))?;
            service.with_env_certificates().map_err(Failure::usage)?
        } else {
            KeyService::from_env(preset()?).map_err(Failure::usage)?
        };
        if let Some(roots) = &self.server_ca {
            service = service
                .with_certificates(&read(roots)?)
                .map_err(|why| in_file(roots, why))?;
        }
        service.certify(report).await.map_err(Failure::new)
    }
}

/// Returns whether `bytes` start like an SEV-SNP ticket or report, even a damaged one.
pub(super) fn is_evidence(bytes: &[u8]) -> bool {
    // A report starts with a 32-bit version. In a TDX quote, the key type follows after 16 bits.
    matches!(bytes, [1, 2, ..] | [1..=255, 0, 0, 0, ..])
}

/// Parses either a bare report or a ticket that contains one.
fn report_in(bytes: &[u8]) -> Result<(Report, Option<Statement>), Refusal> {
    if !bytes.starts_with(&[1, 2]) {
        return Ok((Report::parse(bytes)?, None));
    }
    let ticket = Ticket::decode(bytes)?;
    let (report, statement) = (Report::parse(ticket.evidence())?, ticket.statement());
    if !statement.is_covered_by(Platform::Snp, &report.report_data()) {
        return Err(Refusal::ReportData);
    }
    Ok((report, Some(statement.clone())))
}

/// Shows the fields whose layout depends on the product line.
fn show_processor(shown: &mut Shown, report: &Report, product: Product) {
    let firmware = report.firmware(product);
    shown.add("processor", report.processor_id(product));
    shown.add("bootloader", firmware.bootloader);
    shown.add("tee", firmware.tee);
    shown.add("snp", firmware.snp);
    shown.add("microcode", firmware.microcode);
    if let Some(fmc) = report.fmc(product) {
        shown.add("fmc", fmc);
    }
}

fn show_guest(shown: &mut Shown, report: &Report) {
    let is_vlek = report.signing_key() == SigningKey::Vlek;
    shown.add("platform", Platform::Snp.to_string());
    shown.add("measurement", HEXLOWER.encode(&report.measurement()));
    shown.add("host_data", HEXLOWER.encode(&report.host_data()));
    shown.add("report_data", HEXLOWER.encode(&report.report_data()));
    shown.add("signing_key", if is_vlek { "VLEK" } else { "VCEK" });
}

pub(super) fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    let (report, statement) = report_in(bytes).map_err(Failure::new)?;
    let mut shown = Shown::default();
    if let Some(statement) = statement {
        show_statement(&mut shown, &statement)?;
    }
    show_guest(&mut shown, &report);
    shown.add("version", report.version());
    shown.add("policy", format!("{:#018x}", report.policy()));
    shown.add("vmpl", report.privilege_level());
    shown.add("certificate", !report.certificate().is_empty());
    let names: Vec<_> = report
        .products()
        .iter()
        .map(|product| product.name())
        .collect();
    let names = if names.is_empty() {
        "unknown".to_owned()
    } else {
        names.join(" or ")
    };
    shown.add("product", names);
    // Product lines that a report does not tell apart have the same layout.
    if let Some(product) = report.products().first() {
        show_processor(&mut shown, &report, *product);
    }
    Ok(shown)
}

/// Verifies as of `at`, or else as of the time when the certificate is available.
pub(super) async fn verify(
    bytes: &[u8],
    args: &VerifyArgs,
    at: Option<SystemTime>,
) -> Result<Shown, Failure> {
    let (mut report, _) = report_in(bytes).map_err(Failure::new)?;
    let mut authorities = Authorities::AMD;
    if let Some(path) = &args.vlek_authority {
        authorities = authorities
            .allow_vlek(&read(path)?)
            .map_err(|why| in_file(path, why))?;
    } else if report.signing_key() == SigningKey::Vlek {
        return Err(Failure::new(
            "the report is signed with a cloud provider's key (VLEK); name its authority with --vlek-authority",
        ));
    }
    if let Some(path) = &args.certificate {
        report = report
            .with_certificate(&read(path)?)
            .map_err(|why| in_file(path, why))?;
    } else if report.certificate().iter().all(|byte| *byte == 0) {
        // Some tools pad the report with zeros.
        report = args.service.certify(&report).await?;
    }
    let at = at.unwrap_or_else(SystemTime::now).into();
    let claims = if let Some(path) = &args.revocation_list {
        let lists = RevocationLists::new();
        lists
            .add(&read(path)?, at)
            .map_err(|why| in_file(path, why))?;
        authorities.verify_with_lists(&report, at, &args.requirements(), &lists)
    } else {
        authorities.verify(&report, at, &args.requirements())
    };
    let claims = claims.map_err(|why| match why {
        Refusal::NoFirmwareRule(firmware) => Failure::usage(format!(
            "old firmware can forge reports, so pass --min-firmware or --any-firmware; this report has {firmware}"
        )),
        Refusal::NoRevocationLists => Failure::usage(
            "a revoked authority can forge reports, so pass --revocation-list with the file at \
             vcek/v1/PRODUCT/crl of AMD's key service, or --allow-revoked-authorities",
        ),
        Refusal::NoCollateral(product) => Failure::new(format!(
            "the report comes from {product}, and --revocation-list is for another product line"
        )),
        other => Failure::new(other),
    })?;
    let mut shown = Shown::default();
    shown.add("genuine", true);
    show_guest(&mut shown, &report);
    shown.add("product", claims.product.name());
    show_processor(&mut shown, &report, claims.product);
    if let Some(provider) = claims.provider {
        shown.add("provider", provider);
    }
    Ok(shown)
}

pub(super) async fn certificate(args: &CertificateArgs) -> Result<Shown, Failure> {
    let bytes = read(&args.file)?;
    if !is_evidence(&bytes) {
        return Err(in_file(&args.file, "not an SEV-SNP report or ticket"));
    }
    let (report, _) = report_in(&bytes).map_err(|why| in_file(&args.file, why))?;
    let report = args.service.certify(&report).await?;
    fs::write(&args.output, report.certificate()).map_err(|why| in_file(&args.output, why))?;
    let mut shown = Shown::default();
    shown.add("certificate", args.output.display().to_string());
    Ok(shown)
}

//! `network.snp()`: attestation of the local node.

use {
    super::{KeyService, KeyServiceError, Report, SigningKey, Snp},
    crate::own_ticket::{self, Issued, Issuer, QUOTE_TIMEOUT},
    core::time::Duration,
    mosaik_attest::{Platform, Refusal, Statement, tdx::Measurement, tsm},
    mosaik_node::Network,
    mosaik_peers::{
        discovery::Discovery,
        peer::Ticket,
        util::{BlockingCalls, impl_debug},
    },
    parking_lot::Mutex,
    std::{io, sync::Arc},
};

/// Time limit for a renewal, which may have to fetch a certificate.
const RENEWAL_TIMEOUT: Duration = Duration::from_mins(2);

/// Gives [`Network`] its SEV-SNP operations.
pub trait NetworkSnpExt: own_ticket::sealed::Sealed {
    /// Returns this node's SEV-SNP attestation operations.
    fn snp(&self) -> NetworkSnpOps<'_>;
}

impl NetworkSnpExt for Network {
    fn snp(&self) -> NetworkSnpOps<'_> {
        NetworkSnpOps {
            network: self,
            guest: Guest {
                issuer: Issuer::of(self),
                discovery: self.discovery().clone(),
                service: KeyService::from_env(self.preset()),
                certificate: Arc::default(),
                calls: BlockingCalls::new(QUOTE_TIMEOUT),
            },
        }
    }
}

/// An error creating this node's ticket.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkSnpError {
    /// The program does not run in an SEV-SNP guest, or the kernel returned no report.
    #[error("failed to get an SEV-SNP report: {0}")]
    Source(#[from] tsm::Error),
    /// The request for a report timed out or panicked.
    #[error("failed to get an SEV-SNP report: {0}")]
    Stalled(io::Error),
    /// The report is malformed, or does not cover the ticket.
    #[error("the SEV-SNP report is unusable: {0}")]
    Report(#[from] Refusal),
    /// Neither the host nor the program has supplied a current certificate for the processor's key,
    /// and none was fetched.
    #[error("the host supplies no current certificate for the processor's key: {0}")]
    NoCertificate(#[from] KeyServiceError),
    /// The certificate that the program or the key service supplied is malformed or has expired.
    #[error("the processor's certificate is unusable: {0}")]
    Certificate(Refusal),
    /// The lifetime is not positive.
    #[error("the ticket's expiration time is in the past")]
    ExpirationInThePast,
}

/// A node's SEV-SNP attestation operations. See [`NetworkSnpExt::snp`].
pub struct NetworkSnpOps<'n> {
    network: &'n Network,
    guest: Guest,
}

#[derive(Clone)]
struct Guest {
    issuer: Issuer,
    discovery: Discovery,
    /// The key service. An error here matters only if a certificate must be fetched.
    service: Result<KeyService, KeyServiceError>,
    /// The certificate that was fetched last, or else the program's.
    certificate: Arc<Mutex<Vec<u8>>>,
    calls: BlockingCalls,
}

impl_debug! { NetworkSnpOps<'_> { network, .. } }

impl NetworkSnpOps<'_> {
    own_ticket::settings!(Platform::Snp, guest.issuer);

    /// Sets the server to ask if the host supplies no certificate. Defaults to
    /// [`KeyService::from_env`] for the network's preset.
    #[must_use]
    pub fn with_key_service(mut self, service: KeyService) -> Self {
        self.guest.service = Ok(service);
        self
    }

    /// Supplies the certificate of the processor's key, in PEM or DER, for a guest that cannot
    /// fetch it. It is used as long as it matches the reports, which ends with a firmware update.
    ///
    /// Blocks to compare it with a report, so call this after [`with_source`](Self::with_source).
    pub fn with_certificate(
        mut self,
        certificate: impl Into<Vec<u8>>,
    ) -> Result<Self, NetworkSnpError> {
        let certificate = certificate.into();
        // A certificate for other firmware is not an error as long as a current one can be found.
        match self
            .guest
            .report(&[0; 64])?
            .0
            .with_certificate(&certificate)
        {
            Ok(_) => {}
            Err(why @ Refusal::OtherKey) => {
                warn!(%why, "ignoring the supplied certificate");
            }
            Err(why) => return Err(NetworkSnpError::Certificate(why)),
        }
        self.guest.certificate = Arc::new(Mutex::new(certificate));
        Ok(self)
    }

    /// Returns this guest's measurement. Blocks to generate a report.
    pub fn measurement(&self) -> Result<Measurement, NetworkSnpError> {
        Ok(Measurement::new(
            self.guest.report(&[0; 64])?.0.measurement(),
        ))
    }

    /// Creates a ticket for this node, fetching the certificate if necessary.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ticket(&self) -> Result<Ticket, NetworkSnpError> {
        Ok(self.guest.ticket().await?.0)
    }

    /// Publishes a ticket for this node and renews it until the network closes. Blocks to generate
    /// the first report.
    ///
    /// If the host or the program supplies the certificate of the processor's key, the ticket is
    /// published when this returns. Otherwise it is published once the certificate has been fetched
    /// in the background, and this fails only if no server can be asked. The certificate is kept in
    /// memory, and fetched again after a firmware update. Failures are logged and retried.
    pub fn install_own_ticket(&self) -> Result<(), NetworkSnpError> {
        let (statement, report) = self.guest.attest()?;
        let first = match report {
            Evidence::Complete(report) => Some(issued(statement, &report)?),
            Evidence::Uncertified(..) => None,
        };
        let guest = self.guest.clone();
        own_ticket::install(self.network, first, RENEWAL_TIMEOUT, move || {
            let guest = guest.clone();
            async move { guest.ticket().await.map_err(|why| why.to_string()) }
        });
        Ok(())
    }
}

enum Evidence {
    Complete(Report),
    /// The certificate must be fetched from this server.
    Uncertified(Report, KeyService),
}

impl Guest {
    /// Returns a report and the host's certificates.
    fn report(&self, report_data: &[u8; 64]) -> Result<(Report, Vec<u8>), NetworkSnpError> {
        let source = self.issuer.source_of(Platform::Snp)?;
        let (report, certificates) = source.evidence_with_certificates(report_data)?;
        let report = Report::parse(&report)?;
        if report.report_data() != *report_data {
            return Err(Refusal::ReportData.into());
        }
        Ok((report, certificates))
    }

    /// Generates the evidence for a new ticket, without contacting a server.
    fn attest(&self) -> Result<(Statement, Evidence), NetworkSnpError> {
        let statement = self.issuer.statement(&self.discovery, None);
        let statement = statement.ok_or(NetworkSnpError::ExpirationInThePast)?;
        let (report, from_host) = self.report(&statement.report_data(Platform::Snp))?;
        // If a new certificate can be fetched, require one that lasts until the ticket expires.
        let needed_at = match (report.signing_key(), &self.service) {
            (SigningKey::Vcek, Ok(_)) => *statement.expires(),
            _ => *statement.quoted(),
        };
        let kept = self.certificate.lock().clone();
        // A host may go on supplying the certificate from before a firmware update.
        let certified = [&from_host[..], report.certificate(), &kept[..]]
            .into_iter()
            .filter_map(|certificates| report.with_certificate(certificates).ok())
            .find(|report| report.has_certificate_at(needed_at));
        if let Some(report) = certified {
            return Ok((statement, Evidence::Complete(report)));
        }
        KeyService::products(&report)?;
        Ok((
            statement,
            Evidence::Uncertified(report, self.service.clone()?),
        ))
    }

    async fn ticket(&self) -> Result<Issued, NetworkSnpError> {
        let guest = self.clone();
        let attested = self.calls.run(move || guest.attest()).await;
        match attested.map_err(NetworkSnpError::Stalled)?? {
            (statement, Evidence::Complete(report)) => issued(statement, &report),
            (statement, Evidence::Uncertified(report, service)) => {
                let report = service.certify(&report).await?;
                if !report.has_certificate_at(*statement.expires()) {
                    return Err(NetworkSnpError::Certificate(Refusal::CertificateExpired));
                }
                report
                    .certificate()
                    .clone_into(&mut self.certificate.lock());
                issued(statement, &report)
            }
        }
    }
}

fn issued(statement: Statement, report: &Report) -> Result<Issued, NetworkSnpError> {
    Ok(own_ticket::issued(
        Snp::CLASS,
        Platform::Snp,
        statement,
        report.to_evidence(),
    )?)
}

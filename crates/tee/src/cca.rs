//! Arm CCA: admits peers that run in a realm with known measurements, on a known platform.

pub use mosaik_attest::cca::{Admission, Cca, Claims, Measurement, PlatformKey, Token, verify};
use {
    super::own_ticket::{self, Issued, Issuer},
    mosaik_attest::{Platform, Refusal, tsm},
    mosaik_node::Network,
    mosaik_peers::{discovery::Discovery, peer::Ticket, util::impl_debug},
};

/// Gives [`Network`] its CCA operations.
pub trait NetworkCcaExt: own_ticket::sealed::Sealed {
    /// Returns this node's CCA attestation operations.
    fn cca(&self) -> NetworkCcaOps<'_>;
}

impl NetworkCcaExt for Network {
    fn cca(&self) -> NetworkCcaOps<'_> {
        NetworkCcaOps {
            network: self,
            issuer: Issuer::of(self),
        }
    }
}

/// An error creating this node's ticket.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkCcaError {
    /// The program does not run in a realm, or the kernel returned no token.
    #[error("failed to get a CCA token: {0}")]
    Source(#[from] tsm::Error),
    /// The token is malformed, or does not cover the ticket.
    #[error("the CCA token is unusable: {0}")]
    Token(#[from] Refusal),
    /// The lifetime is not positive.
    #[error("the ticket's expiration time is in the past")]
    ExpirationInThePast,
}

/// A node's CCA attestation operations. See [`NetworkCcaExt::cca`].
pub struct NetworkCcaOps<'n> {
    network: &'n Network,
    issuer: Issuer,
}

impl_debug! { NetworkCcaOps<'_> { network, .. } }

impl NetworkCcaOps<'_> {
    own_ticket::settings!(Platform::Cca, issuer);

    /// Returns this realm's measurements and its platform's ids. Blocks to generate a token.
    pub fn claims(&self) -> Result<Claims, NetworkCcaError> {
        let token = self.issuer.source_of(Platform::Cca)?.evidence(&[0; 64])?;
        Ok(Token::parse(&token)?.unverified().clone())
    }

    /// Creates a ticket for this node. Blocks to generate a token.
    pub fn ticket(&self) -> Result<Ticket, NetworkCcaError> {
        Ok(issue(&self.issuer, self.network.discovery())?.0)
    }

    /// Publishes a ticket for this node and renews it until the network closes. Blocks to generate
    /// the first token. Failed renewals are logged and retried.
    pub fn install_own_ticket(&self) -> Result<(), NetworkCcaError> {
        let (issuer, discovery) = (self.issuer.clone(), self.network.discovery().clone());
        let next = move || issue(&issuer, &discovery);
        own_ticket::install_blocking(self.network, next()?, next);
        Ok(())
    }
}

fn issue(issuer: &Issuer, discovery: &Discovery) -> Result<Issued, NetworkCcaError> {
    let statement = issuer
        .statement(discovery, None)
        .ok_or(NetworkCcaError::ExpirationInThePast)?;
    let report_data = statement.report_data(Platform::Cca);
    let token = issuer.source_of(Platform::Cca)?.evidence(&report_data)?;
    if Token::parse(&token)?.unverified().report_data != report_data {
        return Err(Refusal::ReportData.into());
    }
    Ok(own_ticket::issued(
        Cca::CLASS,
        Platform::Cca,
        statement,
        token,
    )?)
}

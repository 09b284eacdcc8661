//! `network.tdx()`: attestation of the local node.

use {
    super::{
        Challenged, CollateralStore, Measurement, Measurements, NetworkTdxError, Quote,
        QuoteGenerationError, Tdx, TdxTicket, challenge,
    },
    crate::own_ticket::{self, Issuer},
    chrono::{DateTime, Utc},
    mosaik_attest::{MAX_LIFETIME, Platform},
    mosaik_node::Network,
    mosaik_peers::{
        attestation::tdx::{collateral, supply::Supply},
        discovery::Discovery,
        peer::Ticket,
        tickets::Expiration,
        util::impl_debug,
    },
    std::{io, path::PathBuf, sync::Arc},
};

/// Gives [`Network`] its TDX operations.
pub trait NetworkTdxExt: own_ticket::sealed::Sealed {
    /// Returns this node's TDX attestation operations.
    fn tdx(&self) -> NetworkTdxOps<'_>;
}

impl NetworkTdxExt for Network {
    fn tdx(&self) -> NetworkTdxOps<'_> {
        NetworkTdxOps {
            network: self,
            issuer: Issuer::of(self),
        }
    }
}

/// A node's TDX attestation operations. See [`NetworkTdxExt::tdx`].
pub struct NetworkTdxOps<'n> {
    network: &'n Network,
    pub(crate) issuer: Issuer,
}

impl_debug! { NetworkTdxOps<'_> { network, .. } }

impl NetworkTdxOps<'_> {
    own_ticket::settings!(Platform::Tdx, issuer);

    /// Creates a ticket for this node, valid for 24 hours by default. Blocks to generate the quote.
    pub fn ticket(&self) -> Result<Ticket, NetworkTdxError> {
        let ticket = self.issuer.ticket(self.network.discovery(), None)?;
        Ok(ticket.0)
    }

    /// Creates a ticket for this node with the given expiry. [`Expiration::Never`] means 30 days,
    /// the longest lifetime that validators accept.
    pub fn ticket_with_expiration(
        &self,
        expiration: Expiration,
    ) -> Result<Ticket, NetworkTdxError> {
        let end = match expiration {
            Expiration::At(end) => end,
            Expiration::Never => Utc::now() + MAX_LIFETIME,
        };
        let ticket = self.issuer.ticket(self.network.discovery(), Some(end))?;
        Ok(ticket.0)
    }

    /// Publishes a ticket for this node and renews it until the network closes. Failed renewals are
    /// logged and retried. The node also starts responding to [challenges](Self::challenge).
    pub fn install_own_ticket(&self) -> Result<(), NetworkTdxError> {
        let discovery = self.network.discovery().clone();
        let first = self.issuer.ticket(&discovery, None)?;
        challenge::answer(discovery.links(), Arc::clone(&self.issuer.source));
        let issuer = self.issuer.clone();
        own_ticket::install_blocking(self.network, first, move || issuer.ticket(&discovery, None));
        Ok(())
    }

    /// Extends a policy to require an attestation on every connection, in addition to a ticket.
    ///
    /// Anyone who has a guest's key can present its ticket from another machine. Only the guest at
    /// the remote end can attest a connection, and relayed quotes are rejected. A peer is admitted
    /// while all its connections are attested, so a new connection can interrupt its traffic until
    /// the quote arrives. All connections that wait for a guest share its next quote.
    ///
    /// The result also admits peers that were given their key, unless the policy has
    /// [`require_generated_key`](Tdx::require_generated_key).
    ///
    /// Peers must call [`install_own_ticket`](Self::install_own_ticket) to answer challenges.
    /// Adding a ticket manually is not enough.
    pub fn challenge(&self, policy: Tdx) -> Challenged {
        Challenged::new(policy, self.network.discovery().links())
    }

    /// Publishes a store's collateral and later updates, for peers that [accept
    /// offers](CollateralStore::take_offers). This takes about 20 kB per processor family.
    pub fn share_collateral(&self, store: &CollateralStore) {
        let discovery = self.network.discovery();
        Supply::start(store, self.network.network_id());
        let task = collateral::share(store.clone(), discovery.clone());
        discovery.tasks().spawn(task);
    }

    /// Loads `file` into the store if it exists, then saves every change until the network closes.
    /// This prevents a rollback to older collateral after a restart. A node with a data directory
    /// does so without this call.
    pub fn keep_collateral(
        &self,
        store: &CollateralStore,
        file: impl Into<PathBuf>,
    ) -> io::Result<()> {
        let file = mosaik_peers::util::paths::anchored(file);
        collateral::restore(store, &file)?;
        let task = collateral::keep(store.clone(), file);
        self.network.discovery().tasks().spawn(task);
        Ok(())
    }

    /// Returns this guest's measurements.
    pub fn measurements(&self) -> Result<Measurements, NetworkTdxError> {
        Ok(self.issuer.quote(&[0; 64])?.into())
    }

    /// Returns MRTD, which measures the firmware.
    pub fn mrtd(&self) -> Result<Measurement, NetworkTdxError> {
        Ok(self.measurements()?.mrtd())
    }

    /// Returns RTMR0, which measures the virtual machine's configuration.
    pub fn rtmr0(&self) -> Result<Measurement, NetworkTdxError> {
        Ok(self.measurements()?.rtmr0())
    }

    /// Returns RTMR1, which measures the kernel.
    pub fn rtmr1(&self) -> Result<Measurement, NetworkTdxError> {
        Ok(self.measurements()?.rtmr1())
    }

    /// Returns RTMR2, which measures the command line and the initial file system.
    pub fn rtmr2(&self) -> Result<Measurement, NetworkTdxError> {
        Ok(self.measurements()?.rtmr2())
    }

    /// Returns RTMR3, which the application can extend.
    pub fn rtmr3(&self) -> Result<Measurement, NetworkTdxError> {
        Ok(self.measurements()?.rtmr3())
    }
}

impl Issuer {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Quote, NetworkTdxError> {
        match self.source.platform() {
            Ok(Platform::Tdx) => {}
            Ok(_) => return Err(NetworkTdxError::TdxUnsupported),
            Err(why @ QuoteGenerationError::Unsupported(_)) => {
                // Log the cause, because the released error type has no field for it.
                warn!("{why}");
                return Err(NetworkTdxError::TdxUnsupported);
            }
            Err(why) => return Err(why.into()),
        }
        Ok(Quote::parse(&self.source.evidence(report_data)?)?)
    }

    fn ticket(
        &self,
        discovery: &Discovery,
        end: Option<DateTime<Utc>>,
    ) -> Result<(Ticket, Expiration), NetworkTdxError> {
        let statement = self.statement(discovery, end);
        let statement = statement.ok_or(NetworkTdxError::ExpirationInThePast)?;
        let quote = self.quote(&statement.report_data(Platform::Tdx))?;
        let ticket = TdxTicket::new(quote, statement)?;
        let until = *ticket.expiration();
        Ok((ticket.try_into()?, until))
    }
}

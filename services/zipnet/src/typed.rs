//! [`Zipnet`]: the entry points for a message type.

use {
    crate::{
        Aggregator, Config, DatumType, Error, Reader, Receipts, Server, ServerSettings,
        ShuffleDatum, Submitter, Untyped,
    },
    core::{fmt, marker::PhantomData},
    mosaik::{
        Network, SecretKey,
        deployments::{DeploymentId, Successor},
    },
};

/// The handles of a node that both submits and reads.
#[non_exhaustive]
pub struct Handles<D> {
    /// See [`Zipnet::submit`].
    pub submitter: Submitter<D>,
    /// See [`Zipnet::receipts`].
    pub receipts: Receipts,
    /// See [`Zipnet::read`].
    pub reader: Reader<D>,
}

impl<D> fmt::Debug for Handles<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handles").finish_non_exhaustive()
    }
}

/// Joins the deployment as a reader and then as a client, so that the reader misses no message of this node.
pub fn bind<'n, D: ShuffleDatum>(
    network: &'n Network,
    config: &Config,
) -> impl Future<Output = Result<Handles<D>, Error>> + Send + use<'n, D> {
    let config = config.clone();
    async move {
        Ok(Handles {
            reader: Zipnet::read(network, &config).await?,
            receipts: Zipnet::<D>::receipts(network, &config).await?,
            submitter: Zipnet::submit(network, &config).await?,
        })
    }
}

/// The entry points of deployments whose messages have the type `D`.
///
/// The functions for clients and readers fail within about 5 s if no node serves the configuration,
/// and name the settings that differ if a similar deployment is running. Once they have succeeded,
/// their handles wait out failures of servers and aggregators, and follow successors.
#[derive(Debug)]
pub struct Zipnet<D>(PhantomData<D>);

// The futures do not borrow the configuration, because `&CONSTANT` is a temporary.
impl<D: ShuffleDatum> Zipnet<D> {
    fn untyped(config: &Config) -> Untyped {
        Untyped::new(config.clone(), DatumType::of::<D>())
    }

    /// Computes the deployment's id, without any I/O.
    pub fn deployment_id(config: &Config) -> DeploymentId {
        Self::untyped(config).deployment_id()
    }

    /// Joins the deployment as a client.
    ///
    /// A node is one client, however many handles it opens. It sends an envelope in every round,
    /// with or without a message, until its last handle is dropped and its queue is empty. Keep
    /// the handle for as long as possible: a client that is present only while it talks is easy to
    /// identify.
    pub fn submit<'n>(
        network: &'n Network,
        config: &Config,
    ) -> impl Future<Output = Result<Submitter<D>, Error>> + Send + use<'n, D> {
        let untyped = Self::untyped(config);
        async move {
            let submitter = untyped.submit(network).await?;
            Ok(submitter.encoding(|datum: D| datum.encode().into()))
        }
    }

    /// Returns the outcomes of this node's submissions. Like [`Zipnet::submit`], it joins the
    /// deployment as a client.
    pub fn receipts<'n>(
        network: &'n Network,
        config: &Config,
    ) -> impl Future<Output = Result<Receipts, Error>> + Send + use<'n, D> {
        let untyped = Self::untyped(config);
        async move { untyped.receipts(network).await }
    }

    /// Reads the messages that are published from now on.
    pub fn read<'n>(
        network: &'n Network,
        config: &Config,
    ) -> impl Future<Output = Result<Reader<D>, Error>> + Send + use<'n, D> {
        let untyped = Self::untyped(config);
        async move { Ok(untyped.read(network).await?.decoding()) }
    }

    /// Reads the messages from `round` on. With 0, it starts at the oldest retained record.
    pub fn read_from<'n>(
        network: &'n Network,
        config: &Config,
        round: u64,
    ) -> impl Future<Output = Result<Reader<D>, Error>> + Send + use<'n, D> {
        let untyped = Self::untyped(config);
        async move {
            let reader = untyped.read_from(network, round).await?;
            Ok(reader.decoding())
        }
    }

    /// Runs one of the committee's servers.
    pub fn serve<'n>(
        network: &'n Network,
        config: &Config,
        settings: ServerSettings,
    ) -> impl Future<Output = Result<Server, Error>> + Send + use<'n, D> {
        let untyped = Self::untyped(config);
        async move { untyped.serve(network, settings).await }
    }

    /// Runs an aggregator. It needs a `key` if the configuration pins aggregators.
    pub fn aggregate(
        network: &Network,
        config: &Config,
        key: Option<&SecretKey>,
    ) -> Result<Aggregator, Error> {
        Self::untyped(config).aggregate(network, key)
    }

    /// Ends the deployment `old`, and moves its clients and readers to `new`, which must be running
    /// and have the next epoch.
    ///
    /// This needs a majority of both committees. If it fails after freezing `old`, call it again.
    pub fn succeed<'n>(
        network: &'n Network,
        old: &Config,
        new: &Config,
        operator: &'n SecretKey,
    ) -> impl Future<Output = Result<Successor, Error>> + Send + use<'n, D> {
        let (old, new) = (Self::untyped(old), Self::untyped(new));
        async move { old.succeed(network, &new, operator).await }
    }
}

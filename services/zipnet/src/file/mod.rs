//! [`ConfigFile`]: the operator's file, which all parties of a deployment share.

mod document;
mod revoked;
#[doc(hidden)]
pub mod syntax;
mod tdx;
mod template;

use {
    crate::{Config, Error, Role, UNIVERSE, Untyped},
    core::{fmt, net::SocketAddr},
    document::NetworkSection,
    mosaik::{
        Network, PeerId, SecretKey,
        discovery::Seed,
        network::{NetworkBuilder, Preset},
    },
    mosaik_toolkit::{files, network},
    revoked::RevocationFile,
    std::path::Path,
};

/// A checked configuration file, as `zipnet init` writes it. `Display` gives its text.
#[derive(Clone)]
pub struct ConfigFile {
    text: String,
    deployment: Untyped,
    network: NetworkSection,
    /// The roles that must run in a TDX guest.
    attested: Vec<Role>,
    revocations: Option<RevocationFile>,
}

impl ConfigFile {
    /// Reads a file. Errors name the line.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        syntax::read_file(path)
            .and_then(|text| Self::parse(&text, path))
            .map_err(Error::File)
    }

    /// Describes `deployment` on the network with this name, such as `mosaik.universe`. Fails if the
    /// file would describe another deployment, because it cannot hold a program's validators.
    pub fn new(deployment: &Untyped, network: &str) -> Result<Self, Error> {
        deployment.validate()?;
        let file = Self::parse(
            &template::render(deployment, network),
            "the new file".as_ref(),
        )
        .map_err(Error::File)?;
        if file.deployment.deployment_id() != deployment.deployment_id() {
            let why = "a file cannot hold a program's validators, fractions of a millisecond, or spaces around a name";
            return Err(Error::File(why.into()));
        }
        Ok(file)
    }

    /// Writes the text, with its comments, to a file that must not exist yet.
    pub fn write(&self, path: impl AsRef<Path>) -> Result<(), Error> {
        let path = path.as_ref();
        files::create(path, &self.text, false)
            .map_err(|why| Error::File(format!("{}: {why}", path.display())))
    }

    /// Returns the deployment's id as 64 hexadecimal digits, as `zipnet fingerprint` prints it. It covers
    /// everything except `[network]`, `revocations` and comments.
    pub fn fingerprint(&self) -> String {
        hex::encode(self.deployment.deployment_id().as_bytes())
    }

    /// Returns the file only if it has the [fingerprint](Self::fingerprint) that the operator published.
    pub fn verify(self, published: &str) -> Result<Self, Error> {
        let published = published.parse::<syntax::Hex>();
        let published =
            published.map_err(|why| Error::File(format!("malformed fingerprint: {why}")))?;
        let (found, published) = (self.fingerprint(), hex::encode(published.0));
        if found != published {
            return Err(Error::File(format!(
                "the file has the fingerprint {found} instead of {published}, so it describes another deployment"
            )));
        }
        Ok(self)
    }

    /// Returns the configuration, for [`bind`](crate::bind) and [`Zipnet`](crate::Zipnet).
    pub const fn config(&self) -> &Config {
        self.deployment.config()
    }

    /// Returns the configuration together with the file's message type.
    pub const fn deployment(&self) -> &Untyped {
        &self.deployment
    }

    /// Returns whether nodes in `role` must run in a TDX guest.
    pub fn is_attested(&self, role: Role) -> bool {
        self.attested.contains(&role)
    }

    /// Starts a node with a new key in the file's network. See [`join_with`](Self::join_with).
    pub async fn join(&self, role: Role) -> Result<Network, Error> {
        self.join_with(self.network()?, role).await
    }

    /// Returns a builder with the settings of `[network]`, to which a program can add its key and ticket.
    /// The file is public, so the network key comes from the environment or from the program.
    pub fn network(&self) -> Result<NetworkBuilder, Error> {
        self.network_with(None, &network::Access::default(), &[], &[], &[], None)
    }

    /// Like [`network`](Self::network), with the tool's options.
    #[doc(hidden)]
    pub fn network_with(
        &self,
        preset: Option<Preset>,
        access: &network::Access,
        peers: &[Seed],
        bind: &[SocketAddr],
        external: &[SocketAddr],
        own: Option<PeerId>,
    ) -> Result<NetworkBuilder, Error> {
        let section = &self.network;
        let in_file = section.preset.as_ref().map(|preset| preset.0);
        let preset = network::preset(preset.or(in_file)).map_err(Error::File)?;
        let peers = section.peers.iter().map(|peer| &peer.0).chain(peers);
        // All servers can share one file, which lists each of them.
        let peers = peers
            .filter(|peer| own.is_none() || own != peer.id())
            .cloned()
            .collect();
        let id = section
            .name
            .as_ref()
            .map_or(UNIVERSE, |name| name.0.0.as_str().into());
        let relays = section.relays.iter().map(|url| url.0.clone()).collect();
        Ok(network::builder(
            id, preset, access, peers, bind, external, relays,
        ))
    }

    /// Starts a node that follows the revocations if it needs them. If `role` is attested, the node gets a
    /// new key and publishes its evidence. An operator has no role.
    pub async fn join_with(
        &self,
        mut builder: NetworkBuilder,
        role: impl Into<Option<Role>>,
    ) -> Result<Network, Error> {
        let role = role.into();
        let attested = role.filter(|role| self.is_attested(*role));
        if attested.is_some() {
            builder = builder.with_secret_key(SecretKey::generate());
        }
        let network = Box::pin(builder.build()).await?;
        // Users check only the nodes that serve them, and need the list only if those are attested.
        let serves = |role: &Role| matches!(role, Role::Server | Role::Aggregator);
        if role.iter().chain(&self.attested).any(serves) {
            self.follow_revocations(&network)?;
        }
        if let Some(role) = attested {
            tdx::attest(&network).map_err(|why| {
                Error::File(format!(
                    "every {} must run in a TDX guest: {why}",
                    role.name()
                ))
            })?;
        }
        Ok(network)
    }

    /// Loads the list that `revocations` names, and applies its changes until `network` closes. Only a
    /// node that was not started by this file needs the call. Without it, that node refuses all tickets.
    pub fn follow_revocations(&self, network: &Network) -> Result<(), Error> {
        self.revocations
            .clone()
            .map_or(Ok(()), |file| file.follow(network))
            .map_err(Error::File)
    }
}

impl fmt::Display for ConfigFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ConfigFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ConfigFile").field(&self.deployment).finish()
    }
}

//! Decides which peers a node admits, from its settings and its environment, and supplies the links
//! with the network keys (ADR 74).

use {
    super::{
        Error, Secret,
        environment::{self, NETWORK_KEY, NETWORK_KEY_FILE},
        keys::{self, KeyFile},
    },
    core::time::Duration,
    mosaik_peers::{
        transport::{
            Audience,
            keys::{Key, Keyring},
        },
        util::{NetworkId, blocking, impl_debug},
    },
    std::{path::PathBuf, sync::Arc},
    tokio::sync::watch,
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// A builder's admission settings.
#[derive(Default)]
pub(super) struct Choices {
    pub(super) keys: Vec<String>,
    pub(super) files: Vec<PathBuf>,
    pub(super) is_open: bool,
    /// Like `is_open`, but the environment still counts.
    pub(super) is_open_by_option: bool,
    /// The parent's admission, which replaces everything else.
    pub(super) inherited: Option<Admission>,
}

impl_debug! { Choices { files, is_open, is_open_by_option, .. } }

impl Choices {
    fn reads_environment(&self) -> bool {
        self.keys.is_empty() && self.files.is_empty() && !self.is_open
    }

    /// Returns which peers the node admits. `has_rule` means that the node requires tickets. Reads
    /// no file, because a pipe can be read only once.
    pub(super) fn audience(&self, has_rule: bool) -> Result<Audience, Error> {
        if let Some(parent) = &self.inherited {
            return Ok(parent.audience);
        }
        let (has_key, is_open) = if self.reads_environment() {
            let is_open = environment::is_open()? || self.is_open_by_option;
            (environment::has_network_key(), is_open)
        } else {
            (
                !self.keys.is_empty() || !self.files.is_empty(),
                self.is_open,
            )
        };
        Ok(match (has_key, has_rule, is_open) {
            (true, ..) => Audience::KeyHolders,
            (_, true, _) => Audience::TicketHolders,
            (.., true) => Audience::Everybody,
            _ => Audience::ThisUser,
        })
    }

    pub(super) fn resolve(self, has_rule: bool) -> Result<Admission, Error> {
        let audience = self.audience(has_rule)?;
        if let Some(parent) = self.inherited {
            return Ok(parent);
        }
        let (mut keys, mut files) = (Vec::new(), Vec::new());
        if self.reads_environment() {
            let named = |variable| move |why| Error::NetworkKey(format!("{variable}: {why}"));
            if let Some(text) = environment::network_key().map_err(named(NETWORK_KEY))? {
                keys = keys::parse(&text).map_err(named(NETWORK_KEY))?;
            }
            if let Some(path) = environment::network_key_file().map_err(named(NETWORK_KEY_FILE))? {
                files.push(KeyFile::read(&path).map_err(named(NETWORK_KEY_FILE))?);
            }
        }
        for text in &self.keys {
            keys.extend(keys::parse(text).map_err(Error::NetworkKey)?);
        }
        for path in &self.files {
            files.push(KeyFile::read(path).map_err(Error::NetworkKey)?);
        }
        let admission = Admission {
            audience,
            keys,
            files,
        };
        keys::check_count(admission.secrets().count()).map_err(Error::NetworkKey)?;
        Ok(admission)
    }
}

/// Whom a node admits, and with which network keys.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    pub(super) audience: Audience,
    keys: Vec<Secret>,
    files: Vec<KeyFile>,
}

impl Admission {
    /// Returns a copy that admits everybody, unless there is a key.
    pub(super) fn opened(&self) -> Self {
        let mut opened = self.clone();
        if self.audience != Audience::KeyHolders {
            opened.audience = Audience::Everybody;
        }
        opened
    }

    fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let in_files = self.files.iter().flat_map(|file| &file.keys);
        self.keys.iter().chain(in_files)
    }

    /// Derives this network's keys from the secrets. Takes some milliseconds for each key.
    fn stretch(&self, network: &NetworkId) -> Arc<[Key]> {
        let salt = network.derive("mosaik.network-key");
        let stretched = self.secrets().filter_map(|secret| secret.stretch(&salt));
        stretched.map(Key).collect()
    }

    /// Reads the files again, and returns whether any key has changed.
    fn reload(&mut self) -> bool {
        let changes = self.files.iter_mut().map(KeyFile::reload);
        changes.filter(|has_changed| *has_changed).count() > 0
    }

    /// Returns the node's keys, and a task that keeps them current.
    pub(super) async fn keyring(
        mut self,
        network: NetworkId,
    ) -> (Keyring, Option<impl Future<Output = ()> + Send + use<>>) {
        if self.audience != Audience::KeyHolders {
            let keyring = Keyring::User {
                read: keys::user_keys,
                is_demanded: self.audience == Audience::ThisUser,
            };
            return (keyring, None);
        }
        let (admission, keys) = blocking(move || {
            // A derived network may start long after its parent has read the files.
            self.reload();
            let keys = self.stretch(&network);
            (self, keys)
        })
        .await;
        let (sender, receiver) = watch::channel(keys);
        let follower = (!admission.files.is_empty()).then(|| admission.follow(network, sender));
        (Keyring::Shared(receiver), follower)
    }

    async fn follow(mut self, network: NetworkId, keys: watch::Sender<Arc<[Key]>>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let changed;
            (self, changed) = blocking(move || {
                let changed = self.reload().then(|| self.stretch(&network));
                (self, changed)
            })
            .await;
            let Some(changed) = changed else { continue };
            match keys::check_count(changed.len()) {
                Ok(()) => {
                    info!(keys = changed.len(), "the network keys have changed");
                    keys.send_replace(changed);
                }
                Err(why) => warn!("{why}; keeping the last network keys"),
            }
        }
    }
}

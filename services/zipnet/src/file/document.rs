//! Parses and checks the configuration file.

use {
    super::{
        ConfigFile,
        revoked::RevocationFile,
        syntax::{Hex, Key, Name},
        tdx,
    },
    crate::{Config, DatumType, Error, Role, ShuffleWindow, Untyped},
    core::{
        fmt::{self, Display},
        marker::PhantomData,
        ops::Range,
        str::FromStr,
        time::Duration,
    },
    mosaik::{discovery::Seed, iroh::RelayUrl, network::Preset, tickets::Revocations},
    serde::{Deserialize, Deserializer, de},
    std::path::{Path, PathBuf},
    toml::de::DeTable,
};

/// Unknown keys are errors, and the access rules have no defaults, so that a typing error cannot
/// open a deployment.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    name: Parsed<Name>,
    #[serde(default)]
    epoch: u32,
    operator: Option<Parsed<Key>>,
    init: Parsed<Hex>,
    message_type: String,
    message_size: u32,
    retention: u32,
    /// Files of earlier versions lack it, and must keep their ids.
    #[serde(default)]
    safe_resends: bool,
    servers: Vec<Parsed<Key>>,
    committee_size: Option<u32>,
    min_servers: Option<u32>,
    aggregators: Vec<Parsed<Key>>,
    client_issuers: Vec<Parsed<Key>>,
    reader_issuers: Vec<Parsed<Key>>,
    revocations: Option<Parsed<PathBuf>>,
    #[serde(default)]
    tdx: tdx::Section,
    window: Window,
    #[serde(default)]
    network: NetworkSection,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Window {
    round_period_ms: u64,
    min_participants: u32,
    max_participants: u32,
    fold_deadline_ms: u64,
    round_deadline_ms: u64,
}

/// How to reach the other parties. It is not part of the deployment's id.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct NetworkSection {
    pub(crate) name: Option<Parsed<Name>>,
    pub(crate) preset: Option<Parsed<Preset>>,
    pub(crate) peers: Vec<Parsed<Seed>>,
    pub(crate) relays: Vec<Parsed<RelayUrl>>,
}

/// A value that is written as a string. Parsing it during deserialization gives errors a line.
#[derive(Clone)]
pub(crate) struct Parsed<T>(pub(crate) T);

impl<'de, T: FromStr<Err: Display>> Deserialize<'de> for Parsed<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(Parser(PhantomData))
    }
}

struct Parser<T>(PhantomData<T>);

impl<T: FromStr<Err: Display>> de::Visitor<'_> for Parser<T> {
    type Value = Parsed<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string in quotes")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Parsed<T>, E> {
        text.trim().parse().map(Parsed).map_err(E::custom)
    }
}

impl ConfigFile {
    pub(super) fn parse(text: &str, path: &Path) -> Result<Self, String> {
        let at = |span: Option<Range<usize>>, why: &dyn Display| match span {
            Some(span) if span != (0..0) => {
                let before = text.bytes().take(span.start);
                let line = 1 + before.filter(|byte| *byte == b'\n').count();
                format!("{}, line {line}: {why}", path.display())
            }
            _ => format!("{}: {why}", path.display()),
        };
        let document: Document =
            toml::from_str(text).map_err(|error| at(error.span(), &error.message()))?;
        let file = document
            .into_file(text, path)
            .map_err(|why| at(None, &why))?;
        match file.deployment.validate() {
            Err(Error::Config(invalid)) => Err(at(span_of(text, invalid.field), &invalid)),
            other => other.map(|()| file).map_err(|why| at(None, &why)),
        }
    }
}

/// Finds the key of a setting. Durations have a suffix in the file.
fn span_of(text: &str, setting: &str) -> Option<Range<usize>> {
    let document = DeTable::parse(text).ok()?.into_inner();
    let window = document.get("window")?.get_ref().as_table()?;
    let mut keys = document.keys().chain(window.keys());
    let key = keys.find(|key| key.get_ref().trim_end_matches("_ms") == setting)?;
    Some(key.span())
}

impl Document {
    fn into_file(self, text: &str, path: &Path) -> Result<ConfigFile, String> {
        let window = ShuffleWindow {
            round_period: Duration::from_millis(self.window.round_period_ms),
            min_participants: self.window.min_participants,
            max_participants: self.window.max_participants,
            fold_deadline: Duration::from_millis(self.window.fold_deadline_ms),
            round_deadline: Duration::from_millis(self.window.round_deadline_ms),
        };
        let mut config = Config::named(self.name.0.0)
            .with_epoch(self.epoch)
            .with_init(self.init.0.0)
            .with_window(window)
            .with_retention(self.retention);
        for (role, keys) in [
            (Role::Server, self.servers),
            (Role::Aggregator, self.aggregators),
            (Role::Client, self.client_issuers),
            (Role::Reader, self.reader_issuers),
        ] {
            if !keys.is_empty() {
                config =
                    config.with_keys(role, keys.iter().map(|key| *key.0.0.as_bytes()).collect());
            }
        }
        if let Some(key) = self.operator {
            config = config.with_operator(*key.0.0.as_bytes());
        }
        if self.safe_resends {
            config = config.with_safe_resends();
        }
        if let Some(size) = self.committee_size {
            config = config.with_committee_size(size);
        }
        if let Some(count) = self.min_servers {
            config = config.with_min_servers(count);
        }
        let datum = DatumType {
            message_type: self.message_type.trim().into(),
            message_size: self.message_size,
        };
        config.datum_in_file = Some(datum);
        let list = Revocations::new();
        let (config, attested) = self
            .tdx
            .apply(config.with_revocations(list.clone()), &list)?;
        let is_open = |role| config.keys(role).is_empty();
        if self.revocations.is_some()
            && attested.is_empty()
            && is_open(Role::Client)
            && is_open(Role::Reader)
        {
            return Err("`revocations` has no effect without issuers or `tdx`".into());
        }
        if self.revocations.is_some() {
            list.refuse_all(
                "the list of revocations is not loaded; see `ConfigFile::follow_revocations`",
            );
        }
        Ok(ConfigFile {
            text: text.to_owned(),
            deployment: Untyped::new(config, datum),
            network: self.network,
            attested,
            revocations: self.revocations.map(|name| RevocationFile {
                path: path.with_file_name("").join(name.0),
                list,
            }),
        })
    }
}

//! The configuration file, which all parties of a deployment share.

use {
    crate::{Failure, revoked::RevocationFile, tdx, text},
    core::{
        fmt::{self, Display},
        marker::PhantomData,
        ops::Range,
        str::FromStr,
        time::Duration,
    },
    mosaik::{PeerId, discovery::Seed, iroh::RelayUrl, network::Preset, tickets::Revocations},
    serde::{Deserialize, Deserializer, de},
    std::path::{Path, PathBuf},
    toml::de::DeTable,
    zipnet::{Config, DatumType, Role, ShuffleWindow, Untyped},
};

const MAX_NAME_BYTES: usize = 64;

/// A checked configuration file.
pub(crate) struct File {
    pub(crate) deployment: Untyped,
    pub(crate) network: NetworkSection,
    /// The roles that must run in a TDX guest.
    pub(crate) attested: Vec<Role>,
    pub(crate) revocations: Option<RevocationFile>,
}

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
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct NetworkSection {
    pub(crate) name: Option<Parsed<Name>>,
    pub(crate) preset: Option<Parsed<Preset>>,
    pub(crate) peers: Vec<Parsed<Seed>>,
    pub(crate) relays: Vec<Parsed<RelayUrl>>,
}

/// A value that is written as a string. Parsing it during deserialization gives errors a line.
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

#[derive(Clone)]
pub(crate) struct Name(pub(crate) String);

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() || text.len() > MAX_NAME_BYTES || text::printable(text) != text {
            return Err(format!(
                "a name has 1 to {MAX_NAME_BYTES} bytes of printable text"
            ));
        }
        Ok(Self(text.to_owned()))
    }
}

/// 32 bytes as hexadecimal digits.
pub(crate) struct Hex(pub(crate) [u8; 32]);

impl FromStr for Hex {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = text::from_hex(text).and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or("expected 64 hexadecimal digits")
    }
}

/// An Ed25519 public key.
#[derive(Clone)]
pub(crate) struct Key(pub(crate) PeerId);

impl FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let key = PeerId::from_bytes(&text.parse::<Hex>()?.0);
        key.map(Self)
            .or(Err("these digits are not an Ed25519 public key"))
    }
}

impl File {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let text = text::read_file(path)?;
        let at = |span: Option<Range<usize>>, why: &dyn Display| match span {
            Some(span) if span != (0..0) => {
                let before = text.bytes().take(span.start);
                let line = 1 + before.filter(|byte| *byte == b'\n').count();
                format!("{}, line {line}: {why}", path.display())
            }
            _ => format!("{}: {why}", path.display()),
        };
        let document: Document =
            toml::from_str(&text).map_err(|error| at(error.span(), &error.message()))?;
        let file = document.into_file(path).map_err(|why| at(None, &why))?;
        match file.deployment.validate() {
            Err(zipnet::Error::Config(invalid)) => {
                Err(at(span_of(&text, invalid.field), &invalid).into())
            }
            other => Ok(other.map(|()| file)?),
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
    fn into_file(self, path: &Path) -> Result<File, String> {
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
        Ok(File {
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

//! The text files of a [`Root`] and of [`Credentials`]: lines of a keyword and a value, and comments after `#`.

use {
    super::certificate::{Certificate, Holder, MAX_ROOTS, Presented, public},
    crate::{
        tickets::Ticket,
        util::{PeerId, impl_debug},
    },
    chrono::{DateTime, Utc},
    core::{fmt, str::FromStr, time::Duration},
    iroh::SecretKey,
    mosaik_primitives::{Digest, text::strip_bom},
    std::time::SystemTime,
};

const MAX_LIFETIME: Duration = Duration::from_hours(24 * 365 * 50);
const REPORT_ONLY: &str = "report-only";
const REPORT_EXCHANGES: &str = "report-streams-and-functions";
const NO_SERVERS: &str = "no-servers";

/// Why a root or credentials cannot be read, issued or used. The message quotes no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(#[doc(hidden)] pub String);

fn damaged(why: impl fmt::Display) -> Error {
    Error(format!("the file is damaged: {why}"))
}

/// Returns the values of each of the `keywords`.
fn fields<'a, const N: usize>(
    text: &'a str,
    keywords: [&str; N],
) -> Result<[Vec<&'a str>; N], Error> {
    let mut values = [const { Vec::new() }; N];
    for line in strip_bom(text)
        .split(['\r', '\n'])
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (keyword, value) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let Some(at) = keywords
            .iter()
            .position(|known| known.eq_ignore_ascii_case(keyword))
        else {
            return Err(match keyword {
                "root-secret" => Error("this is the root's secret, which should stay offline; issue a file from it with `mosaik credentials issue`".into()),
                "certificate" => Error("these are credentials, not the root from `mosaik credentials init`".into()),
                _ if super::token::TokenInfo::resembles(line) => Error("this is a bearer token, which only the HTTP API takes".into()),
                _ if values.iter().all(Vec::is_empty) => Error("this is no file of `mosaik credentials`, or it is damaged or encoded, as in base64".into()),
                _ => damaged("a line has an unknown keyword, or is wrapped"),
            });
        };
        values[at].push(value.trim());
    }
    if values.iter().all(Vec::is_empty) {
        return Err(if strip_bom(text).trim().is_empty() {
            Error("the file is empty".into())
        } else {
            damaged("it has only comments, so its line breaks may be lost")
        });
    }
    Ok(values)
}

pub(super) fn secret(hex: &str) -> Option<SecretKey> {
    Some(SecretKey::from_bytes(Digest::from_hex(hex)?.as_bytes()))
}

fn expiry_after(lifetime: Duration) -> Result<DateTime<Utc>, Error> {
    let is_valid = (Duration::from_secs(1)..=MAX_LIFETIME).contains(&lifetime);
    is_valid
        .then(|| Utc::now() + lifetime)
        .ok_or_else(|| Error("the lifetime must be between a second and 50 years".into()))
}

/// The secret that issues a network's credentials. No node needs it. Parses from [its text](Self::to_text).
#[derive(Clone)]
pub struct Root {
    /// The newest first.
    keys: Vec<SecretKey>,
}

impl_debug! { Root { ids: .ids() } }

impl Root {
    /// Creates a root with a random key.
    pub fn generate() -> Self {
        Self {
            keys: vec![SecretKey::generate()],
        }
    }

    /// Returns the public key, followed by the previous one during a rotation.
    pub fn ids(&self) -> Vec<Digest> {
        self.keys.iter().map(public).collect()
    }

    /// Issues credentials with a new key. A name has up to 64 lower-case letters, digits and the characters `-_.@`.
    pub fn issue(&self, holder: &Holder, lifetime: Duration) -> Result<Credentials, Error> {
        holder.check().map_err(Error)?;
        let (key, expires) = (SecretKey::generate(), expiry_after(lifetime)?);
        let tokens = self
            .keys
            .iter()
            .map(|root| Certificate::sign(root, &key.public(), holder, expires))
            .collect();
        Credentials::new(key, tokens)
    }

    /// Adds a new key. Files that are issued from now on work beside those of either key.
    pub fn begin_rotation(&mut self) -> Result<(), Error> {
        if self.keys.len() == MAX_ROOTS {
            return Err(Error(
                "a rotation has begun already; replace all files, and finish it".into(),
            ));
        }
        self.keys.insert(0, SecretKey::generate());
        Ok(())
    }

    /// Removes the previous key. Files that are issued from now on refuse those from before the rotation.
    pub fn finish_rotation(&mut self) -> Result<(), Error> {
        if self.keys.len() < MAX_ROOTS {
            return Err(Error("no rotation has begun".into()));
        }
        self.keys.truncate(1);
        Ok(())
    }

    /// Returns the content of the root's file, which is secret.
    pub fn to_text(&self) -> String {
        let keys: Vec<_> = self
            .keys
            .iter()
            .map(|key| {
                format!(
                    "root-secret {}:{}\n",
                    public(key),
                    Digest::from_bytes(key.to_bytes())
                )
            })
            .collect();
        format!(
            "# The root of mosaik credentials. Keep this file secret and offline.\n{}",
            keys.concat()
        )
    }
}

impl FromStr for Root {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let [keys] = fields(text, ["root-secret"])?;
        let keys: Option<Vec<_>> = keys
            .iter()
            .map(|pair| {
                let (id, key) = pair.split_once(':')?;
                secret(key).filter(|key| Some(public(key)) == Digest::from_hex(id))
            })
            .collect();
        Ok(Self {
            keys: keys
                .filter(|keys| keys.len() <= MAX_ROOTS)
                .ok_or_else(|| damaged("expected one or two matching pairs of keys"))?,
        })
    }
}

/// A secret key with its certificate and its root's public key. Parses from [its text](Self::to_text), even if it has expired.
#[derive(Clone)]
pub struct Credentials {
    key: SecretKey,
    tokens: Vec<String>,
    pub(super) certificate: Certificate,
    roots: Vec<Digest>,
    is_report_only: bool,
    reports_streams_and_functions: bool,
    has_no_servers: bool,
}

impl_debug! { Credentials { holder: .holder(), id: .id(), .. } }

impl Credentials {
    fn new(key: SecretKey, tokens: Vec<String>) -> Result<Self, Error> {
        if !(1..=MAX_ROOTS).contains(&tokens.len()) {
            return Err(damaged("expected one or two certificates"));
        }
        let all = tokens
            .iter()
            .map(|token| Certificate::verify(token))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|why| damaged(format_args!("in the certificate, {why}")))?;
        if all
            .iter()
            .any(|certificate| certificate.key != public(&key))
        {
            return Err(damaged("the key does not match the certificate"));
        }
        Ok(Self {
            key,
            tokens,
            certificate: all[0].clone(),
            roots: all.iter().map(|certificate| certificate.root).collect(),
            is_report_only: false,
            reports_streams_and_functions: false,
            has_no_servers: false,
        })
    }

    /// Returns whom the credentials are for.
    pub const fn holder(&self) -> &Holder {
        &self.certificate.holder
    }

    /// Returns the 16 hex digits by which the credentials are revoked.
    pub fn id(&self) -> String {
        self.certificate.id().to_string()
    }

    /// Returns the [ids](Root::ids) that the root had when it issued the credentials.
    pub fn roots(&self) -> &[Digest] {
        &self.roots
    }

    /// Returns when the credentials expire.
    pub fn expires_at(&self) -> SystemTime {
        self.certificate.expires.into()
    }

    /// Sets whether the nodes with this file refuse nothing, and only report what they would refuse. This lets a running installation adopt credentials.
    #[must_use]
    pub const fn with_report_only(mut self, is_report_only: bool) -> Self {
        self.is_report_only = is_report_only;
        self
    }

    /// See [`with_report_only`](Self::with_report_only).
    pub const fn is_report_only(&self) -> bool {
        self.is_report_only
    }

    /// Sets whether the nodes with this file only report the grants that peers of their streams and functions lack.
    /// Everything else stays enforced, so that a secured installation can find the grants that it needs.
    #[must_use]
    pub const fn with_report_streams_and_functions(mut self, reports: bool) -> Self {
        self.reports_streams_and_functions = reports;
        self
    }

    /// See [`with_report_streams_and_functions`](Self::with_report_streams_and_functions).
    pub const fn reports_streams_and_functions(&self) -> bool {
        self.reports_streams_and_functions
    }

    /// Sets whether the network has no servers, and therefore neither grants nor revocations.
    ///
    /// Otherwise, a starting node deals only with servers until one has told it which credentials are revoked.
    #[must_use]
    pub const fn with_no_servers(mut self, has_no_servers: bool) -> Self {
        self.has_no_servers = has_no_servers;
        self
    }

    /// See [`with_no_servers`](Self::with_no_servers).
    pub const fn has_no_servers(&self) -> bool {
        self.has_no_servers
    }

    /// Signs a ticket for a node that does not have the file. That node has the holder's rights, but gets no replica.
    pub fn ticket(&self, node: &PeerId, lifetime: Duration) -> Result<Ticket, Error> {
        self.check_expiry()?;
        Ok(self.sign(node, expiry_after(lifetime)?, false))
    }

    pub(super) fn sign(&self, node: &PeerId, expires: DateTime<Utc>, enforces: bool) -> Ticket {
        Presented::sign(
            &self.key,
            &self.tokens,
            node,
            expires.min(self.certificate.expires),
            enforces,
        )
    }

    #[doc(hidden)]
    pub fn check_expiry(&self) -> Result<(), Error> {
        let end = self.certificate.expires;
        (Utc::now() < end).then_some(()).ok_or_else(|| {
            Error(format!(
                "the credentials of {} expired at {end}",
                self.holder()
            ))
        })
    }

    /// Returns the content of the file, which is secret.
    pub fn to_text(&self) -> String {
        let mode: String = [
            (self.is_report_only, REPORT_ONLY),
            (self.reports_streams_and_functions, REPORT_EXCHANGES),
            (self.has_no_servers, NO_SERVERS),
        ]
        .into_iter()
        .filter(|(is_set, _)| *is_set)
        .flat_map(|(_, keyword)| [keyword, "\n"])
        .collect();
        format!(
            "# The mosaik credentials {} of {}. Keep this file secret.\ncertificate {}\nkey {}\n{mode}",
            self.id(),
            self.holder(),
            self.tokens.join("\ncertificate "),
            Digest::from_bytes(self.key.to_bytes())
        )
    }
}

impl FromStr for Credentials {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let keywords = [
            "certificate",
            "key",
            REPORT_ONLY,
            REPORT_EXCHANGES,
            NO_SERVERS,
        ];
        let [tokens, keys, report_only, report_exchanges, no_servers] = fields(text, keywords)?;
        let key = keys
            .first()
            .filter(|_| keys.len() == 1)
            .and_then(|hex| secret(hex))
            .ok_or_else(|| damaged("expected one key of 64 hex digits"))?;
        // Reject values, so that `report-only false` cannot turn the checks off.
        let is_set = |keyword: &str, values: &[&str]| {
            if values.iter().any(|value| !value.is_empty()) {
                return Err(damaged(format_args!(
                    "`{keyword}` takes no value; remove the line to enforce the credentials"
                )));
            }
            Ok(!values.is_empty())
        };
        Ok(
            Self::new(key, tokens.into_iter().map(str::to_owned).collect())?
                .with_report_only(is_set(REPORT_ONLY, &report_only)?)
                .with_report_streams_and_functions(is_set(REPORT_EXCHANGES, &report_exchanges)?)
                .with_no_servers(is_set(NO_SERVERS, &no_servers)?),
        )
    }
}

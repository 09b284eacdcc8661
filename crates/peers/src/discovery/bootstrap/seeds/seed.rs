//! [`Seed`]: a node, or a name of nodes, through which to join a network.

use {
    crate::util::PeerId,
    core::{fmt, net::SocketAddr, str::FromStr},
    iroh::EndpointAddr,
};

/// The longest DNS name (RFC 1035), with its final dot.
const MAX_NAME_BYTES: usize = 254;

/// Where to join a network. Parses from `HOST:PORT`, `ID@HOST:PORT` or `ID`.
///
/// A host is a DNS name or an IP address. Without an id, the node contacts whichever nodes answer at
/// the host's addresses. That gives them no rights: only tickets decide who is admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    id: Option<PeerId>,
    host: Option<String>,
}

/// Why a text is not a [`Seed`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}; expected HOST:PORT, ID@HOST:PORT or ID")]
pub struct InvalidSeed(String);

impl Seed {
    /// Returns the id that the node must have, if one was given.
    pub const fn id(&self) -> Option<PeerId> {
        self.id
    }

    /// Returns `HOST:PORT`, unless only an id was given.
    pub fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }

    /// Returns the seed's address if there is neither a name to resolve nor an id to learn.
    pub(crate) fn fixed(&self) -> Option<EndpointAddr> {
        let peer = EndpointAddr::new(self.id?);
        match &self.host {
            Some(host) => Some(peer.with_ip_addr(host.parse().ok()?)),
            None => Some(peer),
        }
    }
}

impl FromStr for Seed {
    type Err = InvalidSeed;

    fn from_str(text: &str) -> Result<Self, InvalidSeed> {
        let text = text.trim();
        let (id, host) = match text.split_once('@') {
            Some((id, host)) => (Some(id.trim()), Some(host.trim())),
            None if text.contains([':', '.']) || is_word(text) => (None, Some(text)),
            None => (Some(text), None),
        };
        Ok(Self {
            id: id.map(parse_id).transpose()?,
            host: host.map(parse_host).transpose()?,
        })
    }
}

/// Returns whether `text` looks more like a host without a port than like a damaged id.
fn is_word(text: &str) -> bool {
    text.len() < 32 && !text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn parse_id(text: &str) -> Result<PeerId, InvalidSeed> {
    let id = text.to_lowercase().trim_start_matches("0x").parse();
    id.map_err(|error| {
        InvalidSeed(format!(
            "`{}` is not a valid peer id: {error}",
            text.escape_debug()
        ))
    })
}

fn parse_host(text: &str) -> Result<String, InvalidSeed> {
    let is_name = |host: &str| {
        (1..=MAX_NAME_BYTES).contains(&host.len())
            && host
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    // The system's resolver also takes an IPv6 address without brackets, or with an interface's name.
    let is_ipv6 = |host: &str| {
        host.split('%')
            .next()
            .is_some_and(|ip| ip.parse::<core::net::Ipv6Addr>().is_ok())
            && !host.contains(char::is_control)
    };
    match text.rsplit_once(':') {
        Some((host, port))
            if port.parse::<u16>().is_ok()
                && (is_name(host) || is_ipv6(host) || text.parse::<SocketAddr>().is_ok()) =>
        {
            Ok(text.to_owned())
        }
        _ => Err(InvalidSeed(format!(
            "`{}` is not an address like 10.0.0.7:4433 or example.org:4433",
            text.escape_debug()
        ))),
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.id, self.host()) {
            (Some(id), Some(host)) => write!(f, "{id}@{host}"),
            (Some(id), None) => id.fmt(f),
            (None, host) => f.write_str(host.unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_parse_as_people_type_them() {
        let id = iroh::SecretKey::generate().public();
        for host in [
            "shop:1",
            "Shop_1.internal.:4433",
            "10.0.0.7:4433",
            "[fd00::7]:4433",
            "::1:4433",
        ] {
            for text in [host.to_owned(), format!("{id}@{host}"), id.to_string()] {
                let seed: Seed = format!(" {text}\r\n").parse().unwrap();
                assert_eq!(seed.to_string(), text);
                assert!(format!("\u{feff}{text}").parse::<Seed>().is_err());
            }
        }
        for wrong in [
            "",
            "shop",
            "shop.internal",
            "shop:",
            ":1",
            "a:1,b:1",
            "udp://shop:1",
            "fd00::7",
            "a@shop:1",
            "\x1b[2J:1",
        ] {
            let error = wrong.parse::<Seed>().unwrap_err().to_string();
            assert!(
                error.contains("HOST:PORT") && !error.contains(char::is_control),
                "{error}"
            );
        }
    }
}

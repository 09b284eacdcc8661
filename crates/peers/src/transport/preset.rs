//! [`Preset`]: how far a network reaches.

use {
    super::Audience,
    core::{fmt, str::FromStr},
};

/// How far a network reaches, and how its nodes find each other without being given addresses.
///
/// The default depends on whom the node [admits](Audience): [`Preset::Local`] with no setting, [`Preset::Lan`] under
/// credentials or a ticket rule, and [`Preset::Internet`] with a network key or `open()`. The environment variable `MOSAIK_PRESET` (`isolated`,
/// `local`, `lan`, `internet`) changes the default, but does not override a preset that the program
/// sets. `with_addresses` and `with_relay_mode` take precedence over the preset.
///
/// Only [`Preset::Internet`] asks public DNS servers, when the system's do not answer. The other
/// presets resolve a relay's name with the system's servers alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Preset {
    /// Loopback only. The node contacts only peers that it is given.
    Isolated,
    /// Loopback only. The processes of one user on one machine find each other by network name.
    #[default]
    Local,
    /// As [`Preset::Local`], but on all interfaces and with multicast DNS. Nothing leaves the local
    /// network.
    Lan,
    /// Like [`Preset::Lan`], but adds relays, port mapping, and discovery through BitTorrent's
    /// distributed hash table (DHT). Without internet access it behaves like `Lan`, because the
    /// node never waits for relays, DNS or the DHT.
    Internet,
}

/// The text is not the name of a preset.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a preset; the presets are isolated, local, lan and internet")]
pub struct UnknownPreset(String);

impl Preset {
    /// The name of the environment variable that replaces the default.
    pub const ENV: &str = "MOSAIK_PRESET";

    /// The preset named by the environment variable `MOSAIK_PRESET`, or [`Preset::Local`] if it is not
    /// set.
    pub fn from_env() -> Result<Self, UnknownPreset> {
        Self::default_for(Audience::ThisUser)
    }

    /// Whether nodes of one local network find each other by multicast DNS.
    pub(crate) const fn has_mdns(self) -> bool {
        matches!(self, Self::Lan | Self::Internet)
    }

    /// Whether public name servers are asked when the system's do not answer.
    pub(crate) const fn has_public_dns(self) -> bool {
        matches!(self, Self::Internet)
    }

    /// Whether nodes find each other in the public DHT.
    pub(crate) const fn has_dht(self) -> bool {
        matches!(self, Self::Internet)
    }
}

#[doc(hidden)]
impl Preset {
    /// The preset named by the environment variable `MOSAIK_PRESET`, or else the default for `audience`.
    pub fn default_for(audience: Audience) -> Result<Self, UnknownPreset> {
        match (crate::util::variables::text(Self::ENV), audience) {
            (Some(name), _) => name.parse(),
            (_, Audience::ThisUser) => Ok(Self::Local),
            (_, Audience::TicketHolders) => Ok(Self::Lan),
            (_, Audience::KeyHolders | Audience::Everybody) => Ok(Self::Internet),
        }
    }

    /// Whether sockets are bound to loopback only, unless addresses are given.
    pub const fn is_loopback(self) -> bool {
        matches!(self, Self::Isolated | Self::Local)
    }

    /// Whether processes of one machine find each other through the rendezvous directory.
    pub const fn has_rendezvous(self) -> bool {
        matches!(self, Self::Local | Self::Lan | Self::Internet)
    }
}

impl FromStr for Preset {
    type Err = UnknownPreset;

    fn from_str(name: &str) -> Result<Self, UnknownPreset> {
        match name.trim().to_ascii_lowercase().as_str() {
            "isolated" => Ok(Self::Isolated),
            "local" => Ok(Self::Local),
            "lan" => Ok(Self::Lan),
            "internet" => Ok(Self::Internet),
            _ => Err(UnknownPreset(name.to_owned())),
        }
    }
}

impl fmt::Display for Preset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Isolated => "isolated",
            Self::Local => "local",
            Self::Lan => "lan",
            Self::Internet => "internet",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_others_are_refused() {
        for preset in [
            Preset::Isolated,
            Preset::Local,
            Preset::Lan,
            Preset::Internet,
        ] {
            assert_eq!(preset.to_string().parse(), Ok(preset));
        }
        assert_eq!("LAN".parse(), Ok(Preset::Lan));
        assert_eq!(" lan\r".parse(), Ok(Preset::Lan));
        assert!(
            "wan"
                .parse::<Preset>()
                .unwrap_err()
                .to_string()
                .contains("wan")
        );
    }
}

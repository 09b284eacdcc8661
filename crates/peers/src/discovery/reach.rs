//! [`Reach`]: where a node looks for peers, and whom it admits.

use {
    crate::transport::{Audience, Preset, keys::HOW_TO_SHARE},
    core::fmt,
};

/// Its `Display` explains to users why a peer may not be found.
#[derive(Clone, Copy, Debug)]
pub struct Reach {
    pub preset: Preset,
    pub audience: Audience,
}

impl Reach {
    /// Returns whether this is the reach of a node without any settings.
    pub(crate) const fn is_default(self) -> bool {
        matches!(
            (self.preset, self.audience),
            (Preset::Local, Audience::ThisUser)
        )
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { preset, audience } = self;
        let place = match preset {
            Preset::Isolated => "only at the addresses that it is given",
            Preset::Local => "only on this machine",
            Preset::Lan => "on this machine and the local network",
            Preset::Internet => "on this machine, the local network and the internet",
        };
        write!(
            f,
            "this node looks {place} (preset `{preset}`), and admits "
        )?;
        match audience {
            Audience::ThisUser => {
                let remedy = HOW_TO_SHARE.trim_end_matches('.');
                write!(f, "only this user's processes. {remedy}")
            }
            _ if *preset == Preset::Local => write!(
                f,
                "{audience}. To find other machines, give it a seed, or the preset lan or internet (MOSAIK_PRESET, --preset)"
            ),
            _ => write!(f, "{audience}"),
        }
    }
}

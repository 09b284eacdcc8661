//! [`Access`]: admits clients and assigns each to a network.

use {
    chrono::{DateTime, Utc},
    mosaik_jwt::{Changes, Jwt, Refusal, Unproven},
    mosaik_primitives::{Digest, relay},
};

/// A relay's access policy.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Access {
    /// Admits every client. A mosaik node can still reach only members of its own network. All
    /// clients that do not name a network are put into one default network.
    #[default]
    Everyone,
    /// Admits clients that know the id of one of these networks.
    Networks(Vec<Digest>),
    /// Admits clients with a valid ticket. The ticket's audience (`aud`) selects the network.
    Tickets {
        /// The policy that validates tickets. For its [peer claim](Jwt::with_peer_claim), `networks`
        /// counts as a rule for the audience.
        policy: Box<Jwt>,
        /// The allowed networks. If empty, any `aud` is accepted, and each is a separate network.
        networks: Vec<Digest>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    /// The client's network. A client can reach only clients in the same network.
    pub(crate) network: Digest,
    /// When the client's ticket expires, if ever.
    pub(crate) until: Option<DateTime<Utc>>,
}

impl Access {
    /// Fails if the policy for tickets would reject every client.
    pub(crate) fn checked(self) -> Result<Self, Refusal> {
        let Self::Tickets {
            mut policy,
            networks,
        } = self
        else {
            return Ok(self);
        };
        // `admit` checks the audience against the networks.
        if !networks.is_empty() && policy.peer_claim() != Some("aud") {
            *policy = policy.allow_any_account();
        }
        policy.check_rules()?;
        Ok(Self::Tickets { policy, networks })
    }

    /// Admits `peer` based on its bearer token, or returns the reason for rejecting it.
    pub(crate) fn admit(
        &self,
        token: Option<&str>,
        peer: &[u8; 32],
        now: DateTime<Utc>,
    ) -> Result<Admission, String> {
        let pass = token.and_then(pass);
        match self {
            Self::Everyone => Ok(Admission {
                network: pass.unwrap_or_else(Digest::zero),
                until: None,
            }),
            Self::Networks(networks) => {
                let known = |pass: &Digest| networks.iter().any(|id| relay::pass(id) == *pass);
                match pass.filter(known) {
                    Some(network) => Ok(Admission {
                        network,
                        until: None,
                    }),
                    None => Err("this relay serves other networks".into()),
                }
            }
            Self::Tickets { policy, networks } => {
                let token = match token {
                    Some(token) if pass.is_none() => token.as_bytes(),
                    _ => return Err("this relay asks for a ticket".into()),
                };
                let refused = |why: Refusal| format!("the ticket is refused: {why}");
                let until = policy.check(token, peer, now).map_err(refused)?;
                let claims = Unproven::read(token).map_err(refused)?.claims;
                let mut audience = claims
                    .audience
                    .iter()
                    .map(|name| Digest::from(name.as_str()));
                let network = if networks.is_empty() {
                    Some(audience.next().unwrap_or_else(Digest::zero))
                } else {
                    audience.find(|network| networks.contains(network))
                };
                match network {
                    Some(network) => Ok(Admission { network, until }),
                    None => Err("the ticket is for none of this relay's networks (aud)".into()),
                }
            }
        }
    }

    /// Returns a notifier that fires when connected clients must be revalidated.
    pub(crate) fn changes(&self) -> Changes {
        match self {
            Self::Tickets { policy, .. } => policy.changes(),
            Self::Everyone | Self::Networks(_) => Changes::never(),
        }
    }
}

/// Parses a network pass: the token, derived from the network id, that nodes send by default.
fn pass(token: &str) -> Option<Digest> {
    let is_pass = token.len() == 64 && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_pass.then(|| Digest::from(token))
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        chrono::TimeDelta,
        mosaik_jwt::{EdDsaSigningKey, SigningKey, sign},
    };

    const PEER: [u8; 32] = [7; 32];

    #[test]
    fn networks_are_admitted_by_their_pass_and_isolated() {
        let (ours, theirs) = (Digest::from("ours"), Digest::from("theirs"));
        let (our_pass, their_pass) = (
            relay::pass(&ours).to_string(),
            relay::pass(&theirs).to_string(),
        );
        let now = Utc::now();
        let open = Access::Everyone;
        let network = |token| open.admit(token, &PEER, now).unwrap().network;
        assert_ne!(network(Some(&our_pass)), network(Some(&their_pass)));
        assert_ne!(network(Some(&our_pass)), network(None));
        assert_eq!(network(Some("what another relay wants")), network(None));
        let closed = Access::Networks(vec![ours]);
        assert!(closed.admit(Some(&our_pass), &PEER, now).is_ok());
        for other in [None, Some(their_pass.as_str()), Some("ours")] {
            assert!(closed.admit(other, &PEER, now).is_err(), "{other:?}");
        }
    }

    #[test]
    fn networks_count_as_the_audience_of_a_providers_tokens() {
        let (key, now) = (EdDsaSigningKey::random(), Utc::now());
        let peer = Digest::from_bytes(PEER).to_string();
        let token = |network: &str| {
            let claims = serde_json::json!({
                "sub": "alice", "nonce": peer, "aud": [network, peer], "exp": now.timestamp() + 60,
            });
            sign(&SigningKey::from(key.clone()), claims.as_object().unwrap())
        };
        let naming = |claim| Jwt::with_key(key.verifying_key()).with_peer_claim(claim);
        for (policy, network, admitted) in [
            (naming("nonce"), None, None),
            (naming("aud"), Some("ours"), None),
            (naming("nonce"), Some("ours"), Some([true, false])),
            (
                naming("aud").require_subject("alice"),
                Some("ours"),
                Some([true, false]),
            ),
            (
                naming("nonce").allow_any_account(),
                None,
                Some([true, true]),
            ),
        ] {
            let access = Access::Tickets {
                policy: Box::new(policy),
                networks: network.into_iter().map(Digest::from).collect(),
            };
            let found = access.checked().map(|access| {
                ["ours", "theirs"].map(|name| access.admit(Some(&token(name)), &PEER, now).is_ok())
            });
            assert_eq!(found, admitted.ok_or(Refusal::NoAccountRule));
        }
    }

    #[test]
    fn a_ticket_is_valid_only_for_its_peer_network_and_lifetime() {
        let key = EdDsaSigningKey::random();
        let now = Utc::now();
        let end = now + TimeDelta::hours(1);
        let ticket = |audience: &str| {
            let subject = Digest::from_bytes(PEER).to_string();
            let claims = [
                ("sub", subject.into()),
                ("aud", audience.into()),
                ("exp", end.timestamp().into()),
            ];
            let claims =
                claims.map(|(name, value): (&str, serde_json::Value)| (name.into(), value));
            sign(
                &SigningKey::from(key.clone()),
                &claims.into_iter().collect(),
            )
        };
        let access = Access::Tickets {
            policy: Box::new(Jwt::with_key(key.verifying_key())),
            networks: vec!["ours".into()],
        };
        let ours = ticket("ours");
        let admission = access.admit(Some(&ours), &PEER, now).unwrap();
        assert_eq!(admission.network, Digest::from("ours"));
        let until = admission.until.unwrap();
        assert!(until >= end - TimeDelta::seconds(1) && until <= end + TimeDelta::minutes(1));
        assert!(access.admit(Some(&ours), &[8; 32], now).is_err());
        assert!(access.admit(Some(&ours), &PEER, until).is_err());
        assert!(access.admit(Some(&ticket("theirs")), &PEER, now).is_err());
        let pass = relay::pass(&"ours".into()).to_string();
        for other in [None, Some(pass.as_str()), Some("x.y.z")] {
            assert!(access.admit(other, &PEER, now).is_err(), "{other:?}");
        }
    }
}

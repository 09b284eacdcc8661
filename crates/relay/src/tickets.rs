//! [`Tickets`]: stores the tickets that clients renew after connecting.
//!
//! iroh sends the same token on every connection for as long as a node runs. A node therefore
//! submits a renewed ticket in a separate HTTP request. The relay then accepts that ticket in place
//! of the original, for both current and future connections.

use {
    chrono::{DateTime, Utc},
    data_encoding::HEXLOWER_PERMISSIVE,
    iroh_base::{PublicKey, Signature},
    mosaik_primitives::relay,
    parking_lot::Mutex,
    std::collections::HashMap,
};

/// The latest ticket of each client, indexed by the client's public key.
#[derive(Debug)]
pub(crate) struct Tickets {
    most: usize,
    shown: Mutex<HashMap<[u8; 32], Ticket>>,
}

#[derive(Debug)]
struct Ticket {
    text: String,
    until: Option<DateTime<Utc>>,
}

impl Tickets {
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most: most.max(1),
            shown: Mutex::default(),
        }
    }

    /// Returns the client's most recently submitted ticket.
    pub(crate) fn of(&self, client: &[u8; 32]) -> Option<String> {
        let shown = self.shown.lock();
        shown.get(client).map(|ticket| ticket.text.clone())
    }

    /// Stores a validated ticket. If the store is full, evicts the ticket that expires first.
    /// The owner of the evicted ticket submits it again when its next connection is rejected.
    pub(crate) fn keep(
        &self,
        client: [u8; 32],
        text: String,
        until: Option<DateTime<Utc>>,
        now: DateTime<Utc>,
    ) {
        let mut shown = self.shown.lock();
        if shown.len() >= self.most && !shown.contains_key(&client) {
            shown.retain(|_, ticket| ticket.until.is_none_or(|end| end > now));
            let ends = |ticket: &Ticket| ticket.until.unwrap_or(DateTime::<Utc>::MAX_UTC);
            let first = shown.iter().min_by_key(|(_, ticket)| ends(ticket));
            if let Some(first) = first
                .map(|(client, _)| *client)
                .filter(|_| shown.len() >= self.most)
            {
                shown.remove(&first);
            }
        }
        shown.insert(client, Ticket { text, until });
    }
}

/// Verifies `proof`, a hex-encoded key and signature over the ticket, and returns the key.
pub(crate) fn owner(ticket: &str, proof: &str) -> Option<[u8; 32]> {
    let proof = HEXLOWER_PERMISSIVE.decode(proof.as_bytes()).ok()?;
    let (key, signature) = proof.split_at_checked(32)?;
    let key = PublicKey::from_bytes(key.try_into().ok()?).ok()?;
    let signature = Signature::from_bytes(signature.try_into().ok()?);
    let signed = relay::ticket(ticket);
    key.verify(signed.as_bytes(), &signature).ok()?;
    Some(*key.as_bytes())
}

#[cfg(test)]
mod tests {
    use {super::*, chrono::TimeDelta, iroh_base::SecretKey};

    #[test]
    fn a_full_store_keeps_the_tickets_that_expire_last() {
        let (tickets, now) = (Tickets::new(2), Utc::now());
        let keep = |client: u8, seconds| {
            let until = now + TimeDelta::seconds(seconds);
            tickets.keep([client; 32], client.to_string(), Some(until), now);
        };
        keep(1, 20);
        keep(2, 10);
        keep(2, 15);
        keep(3, 30);
        let kept = [1, 2, 3].map(|client| tickets.of(&[client; 32]).is_some());
        assert_eq!(kept, [true, false, true]);
    }

    #[test]
    fn a_ticket_is_accepted_only_from_its_owner() {
        let key = SecretKey::from_bytes(&[3; 32]);
        let signature = key.sign(relay::ticket("a.b.c").as_bytes()).to_bytes();
        let proof = [&key.public().as_bytes()[..], &signature[..]].concat();
        let proof = HEXLOWER_PERMISSIVE.encode(&proof);
        assert_eq!(owner("a.b.c", &proof), Some(*key.public().as_bytes()));
        for (ticket, proof) in [
            ("a.b.d", proof.as_str()),
            ("a.b.c", &proof[2..]),
            ("a.b.c", ""),
        ] {
            assert_eq!(owner(ticket, proof), None);
        }
    }
}

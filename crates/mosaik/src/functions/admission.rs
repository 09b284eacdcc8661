//! Mixes a function's ticket requirements into its id, and watches the other side of a running call.

use {
    super::Functions,
    crate::{
        peer::PeerInfo,
        tickets::{Policy, TicketValidator},
        util::FunctionId,
    },
    core::time::Duration,
    std::sync::Arc,
    tokio::time::{sleep, timeout},
};

/// The minimum pause between checks, however often verdicts change.
const CHECK_PAUSE: Duration = Duration::from_millis(50);
/// How long a peer that is not in the catalog has to show a renewed ticket.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Ticket validators, each of which must accept at least one of a peer's tickets.
pub(super) type Validators = Vec<Arc<dyn TicketValidator>>;

/// Resolves when `admits` rejects the peer whose last known entry is `entry`. `admits` consults
/// `policy`, and returns `None` while the verdict is pending.
///
/// A peer can leave the catalog while its calls keep running. Its last known tickets then decide.
pub(super) async fn lost(
    functions: &Functions,
    policy: &Policy,
    mut entry: PeerInfo,
    admits: impl Fn(&PeerInfo) -> Option<bool>,
) {
    let peer = *entry.id();
    let mut rechecks = policy.rechecks();
    let mut may_ask = true;
    loop {
        rechecks.due().await;
        let listed = functions.entry(&peer);
        let is_listed = listed.is_some();
        entry = listed.unwrap_or(entry);
        match admits(&entry) {
            None => {}
            Some(true) => may_ask = true,
            Some(false) if is_listed || !may_ask => return,
            Some(false) => {
                let asked = Box::pin(functions.0.discovery.resolve(peer));
                let Ok(Some(newer)) = timeout(RENEWAL_TIMEOUT, asked).await else {
                    return;
                };
                (entry, may_ask) = (newer, false);
            }
        }
        sleep(CHECK_PAUSE).await;
    }
}

/// Mixes ticket requirements into the id, so only peers with equal requirements find each other.
pub(super) fn effective_id(
    base: FunctionId,
    caller_auth: &Validators,
    handler_auth: &Validators,
) -> FunctionId {
    let all = caller_auth.iter().chain(handler_auth);
    all.fold(base, |id, validator| {
        id.derive(validator.signature().as_bytes())
    })
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::tickets::{Hs256, Jwt},
    };

    #[test]
    fn function_id_depends_on_the_ticket_validators() {
        let base = FunctionId::from("f");
        let key =
            |byte| -> Arc<dyn TicketValidator> { Arc::new(Jwt::with_key(Hs256::new([byte; 32]))) };
        let (one, other) = (vec![key(1)], vec![key(2)]);
        assert_eq!(effective_id(base, &vec![], &vec![]), base);
        let both = effective_id(base, &one, &other);
        let derived = base
            .derive(one[0].signature().as_bytes())
            .derive(other[0].signature().as_bytes());
        assert_eq!(both, derived);
        assert_ne!(both, effective_id(base, &other, &one));
        assert_eq!(
            effective_id(base, &one, &vec![]),
            effective_id(base, &vec![], &one)
        );
    }
}

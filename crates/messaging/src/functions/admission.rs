//! Mixes a function's ticket requirements into its id.

use {
    mosaik_peers::{tickets::TicketValidator, util::FunctionId},
    std::sync::Arc,
};

/// Ticket validators, each of which must accept at least one of a peer's tickets.
pub(super) type Validators = Vec<Arc<dyn TicketValidator>>;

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
        mosaik_peers::tickets::{Hs256, Jwt},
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

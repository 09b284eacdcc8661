use {
    super::*,
    crate::{
        discovery::PeerEntry,
        primitives::{Digest, UniqueId},
        tickets::{
            EdDsaSigningKey, InvalidTicket, Jwt, JwtTicketBuilder, Leeway, Ticket, TicketClass,
        },
    },
    core::sync::atomic::{AtomicUsize, Ordering},
    std::sync::mpsc,
};

const CLASS: TicketClass = UniqueId::from_u8(7);

type Code = Box<dyn Fn(&[u8]) -> Verdict + Send + Sync>;

/// A scriptable validator that counts its calls.
#[derive(Clone)]
struct Validator {
    code: Arc<Code>,
    calls: Arc<AtomicUsize>,
    changes: Option<Changes>,
}

impl Validator {
    fn new(code: impl Fn(&[u8]) -> Verdict + Send + Sync + 'static) -> Self {
        Self {
            code: Arc::new(Box::new(code)),
            calls: Arc::default(),
            changes: Some(Changes::new()),
        }
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::Acquire)
    }

    fn policy(&self) -> Policy {
        let validators: [Arc<dyn TicketValidator>; 1] = [Arc::new(self.clone())];
        Policy::new(&Digest::from_u8(1), "a test", |_| true, &validators)
    }
}

impl TicketValidator for Validator {
    fn class(&self) -> TicketClass {
        CLASS
    }

    fn signature(&self) -> UniqueId {
        CLASS
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        panic!("the policy must call `judge`")
    }

    fn judge(&self, ticket: &[u8], _: &PeerEntry) -> Verdict {
        self.calls.fetch_add(1, Ordering::AcqRel);
        (self.code)(ticket)
    }

    fn changes(&self) -> Option<Changes> {
        self.changes.clone()
    }
}

fn entry() -> PeerEntry {
    let address = iroh::EndpointAddr::new(iroh::SecretKey::generate().public());
    PeerEntry::starting_now(Digest::from_u8(1), address)
}

fn ticket(data: &'static [u8]) -> Ticket {
    Ticket::new(CLASS, data.into())
}

fn info(entry: &PeerEntry) -> PeerInfo {
    PeerInfo::unsigned(Arc::new(entry.clone()), None)
}

fn label(verdict: Verdict) -> &'static str {
    verdict.map_or_else(|why| why.label(), |_| "admitted")
}

#[tokio::test]
async fn admission_checks_the_predicate_and_every_validator_and_reports_why() {
    let word = |word: &'static [u8]| {
        let validator = Validator::new(move |ticket| {
            if ticket == b"bomb" {
                // `panic!` would print a backtrace, which can outlast the verdict's timeout on this low-priority thread.
                std::panic::resume_unwind(Box::new("simulated validator panic"));
            }
            let is_it = ticket == word;
            is_it
                .then_some(Expiration::in_1h())
                .ok_or(InvalidTicket.into())
        });
        Arc::new(validator) as Arc<dyn TicketValidator>
    };
    let policy = Policy::new(
        &Digest::from_u8(1),
        "a test",
        |peer| !peer.tags().contains(&"banned".into()),
        &[word(b"one"), word(b"two")],
    );
    let one = entry().add_ticket(ticket(b"one"));
    let both = one.clone().add_ticket(ticket(b"two"));
    let crowded = (0..=validator::MAX_TICKETS as u64)
        .map(|n| Ticket::new(CLASS, n.to_le_bytes().to_vec().into()))
        .fold(entry(), PeerEntry::add_ticket);
    for (peer, expected) in [
        (entry(), "missing"),
        (one.clone(), "invalid"),
        (both.clone(), "admitted"),
        (both.clone().add_ticket(ticket(b"bomb")), "admitted"),
        (both.add_tags("banned"), "predicate"),
        (entry().add_ticket(ticket(b"bomb")), "panicked"),
        (crowded, "too_many"),
    ] {
        assert_eq!(label(policy.admit(&info(&peer)).await), expected);
        assert_eq!(policy.known(&info(&peer)).map(label), Some(expected));
        let anew = info(&peer.add_tags("anew"));
        assert_eq!(label(policy.admit_now(&anew)), expected);
    }
    let open = Policy::new(&Digest::from_u8(1), "a test", |_| true, &[]);
    assert_eq!(open.known(&info(&entry())), Some(Ok(Expiration::Never)));
}

#[tokio::test]
async fn verdict_is_cached_until_entry_change_validator_change_or_expiry() {
    let until = Arc::new(Mutex::new(Expiration::Never));
    let validator = {
        let until = Arc::clone(&until);
        Validator::new(move |_| Ok(*until.lock()))
    };
    let policy = validator.policy();
    let peer = entry().add_ticket(ticket(b"one"));
    for _ in 0..3 {
        assert!(policy.admit(&info(&peer)).await.is_ok());
    }
    assert_eq!(validator.calls(), 1);
    let peer = peer.add_tags("new");
    assert_eq!(policy.known(&info(&peer)), None, "the entry has changed");
    assert!(policy.admit(&info(&peer)).await.is_ok());
    assert_eq!(validator.calls(), 2);
    // The cached verdict does not apply to another peer with the same ticket.
    let thief = entry().add_ticket(ticket(b"one"));
    assert_eq!(policy.known(&info(&thief)), None);

    let mut updates = policy.updates();
    // The ticket must outlast its validation, which runs at a low priority.
    *until.lock() = Expiration::after(chrono::Duration::from_std(testkit::seconds(3)).unwrap());
    validator.changes.as_ref().expect("a notifier").tell();
    assert!(updates.has_changed().expect("the policy is alive"));
    updates.mark_unchanged();
    assert_eq!(
        policy.known(&info(&peer)),
        None,
        "the verdict is invalidated"
    );
    updates.changed().await.expect("the policy is alive");
    assert!(policy.admit(&info(&peer)).await.is_ok());
    while policy
        .known(&info(&peer))
        .is_some_and(|known| known.is_ok())
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(label(policy.admit(&info(&peer)).await), "expired");
}

#[tokio::test]
async fn validator_without_change_notifications_is_polled() {
    let is_open = Arc::new(Mutex::new(true));
    let mut validator = {
        let is_open = Arc::clone(&is_open);
        Validator::new(move |_| {
            let is_open = *is_open.lock();
            is_open
                .then_some(Expiration::Never)
                .ok_or(InvalidTicket.into())
        })
    };
    validator.changes = None;
    let (policy, peer) = (validator.policy(), entry().add_ticket(ticket(b"one")));
    assert!(policy.admit(&info(&peer)).await.is_ok());
    *is_open.lock() = false;
    while policy.admit(&info(&peer)).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // Rejections are rechecked too, since a ticket may become valid.
    *is_open.lock() = true;
    while policy.admit(&info(&peer)).await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let calls = validator.calls();
    assert!(calls < 10, "verdicts are cached: {calls} calls");
}

// Guarantees: T1
#[tokio::test]
async fn stalled_validator_rejects_its_peers_without_blocking_others() {
    let stalled: Vec<_> = (0..2 * 3)
        .map(|_| {
            let (release, released) = mpsc::sync_channel::<()>(1);
            let released = Mutex::new(released);
            let mut validator = Validator::new(move |ticket| {
                if ticket != b"known" {
                    // Block until the test sends on or drops `release`.
                    let _ = released.lock().recv();
                }
                Ok(Expiration::Never)
            });
            validator.changes = None;
            (validator.policy(), release)
        })
        .collect();
    let known = info(&entry().add_ticket(ticket(b"known")));
    assert!(stalled[0].0.admit(&known).await.is_ok());
    let peer = info(&entry().add_ticket(ticket(b"one")));
    for (policy, _) in &stalled {
        assert_eq!(policy.known(&peer), None);
    }
    let other = Validator::new(|_| Ok(Expiration::Never)).policy();
    assert!(other.admit(&peer).await.is_ok());
    assert!(
        stalled
            .iter()
            .all(|(policy, _)| policy.known(&peer).is_none()),
        "admitted before the stalled validators timed out"
    );
    let (policy, release) = &stalled[0];
    assert_eq!(label(policy.admit(&peer).await), "stalled");
    assert!(policy.0.state.lock().warned_at.is_some());
    assert_eq!(label(policy.admit_now(&peer)), "stalled");
    let newcomer = info(&entry().add_ticket(ticket(b"two")));
    assert_eq!(policy.known(&newcomer).map(label), Some("stalled"));
    let stays = policy.known(&known).map(label);
    assert_eq!(stays, Some("admitted"), "the admission has not expired");
    // Unblock the validator, after which the policy must work again.
    let mut updates = policy.updates();
    let _ = release.send(());
    updates.changed().await.expect("the policy is alive");
    assert!(policy.admit(&peer).await.is_ok());
}

#[tokio::test]
async fn peers_are_validated_serially_and_get_their_own_verdict() {
    let is_busy = Arc::new(Mutex::new(()));
    let validator = Validator::new(move |ticket| {
        let _alone = is_busy.try_lock().expect("one peer at a time");
        let is_even = ticket[0] % 2 == 0;
        is_even
            .then_some(Expiration::Never)
            .ok_or(InvalidTicket.into())
    });
    let policy = validator.policy();
    let peers = (0..200_u8).map(|n| {
        let peer = info(&entry().add_ticket(Ticket::new(CLASS, vec![n].into())));
        let policy = policy.clone();
        async move { policy.admit(&peer).await.is_ok() == (n % 2 == 0) }
    });
    let right = futures::future::join_all(peers).await;
    assert!(right.into_iter().all(|right| right));
    assert_eq!(validator.calls(), 200);
}

/// Models a producer with many consumers whose tickets all expire at the same moment.
// Guarantees: T1
#[tokio::test]
async fn timed_a_thousand_tickets_that_expire_at_once_are_rejected_within_5_s() {
    let key = EdDsaSigningKey::from_bytes([1; 32]);
    let end = chrono::Utc::now() + testkit::seconds(12);
    let tickets = JwtTicketBuilder::new(key.clone()).expires_at(Expiration::At(end));
    let exact = Leeway {
        start: chrono::Duration::minutes(1),
        end: chrono::Duration::zero(),
    };
    let validator = Jwt::with_key(key.verifying_key()).with_leeway(exact);
    let validators: [Arc<dyn TicketValidator>; 1] = [Arc::new(validator)];
    let policy = Policy::new(&Digest::from_u8(1), "a test", |_| true, &validators);
    let peers: Vec<_> = (0..1_000)
        .map(|_| {
            let peer = entry();
            let ticket = tickets.build(peer.id());
            info(&peer.add_ticket(ticket))
        })
        .collect();
    let mut updates = policy.updates();
    let are_all = |expected: &str| {
        let known = peers.iter().map(|peer| policy.known(peer).map(label));
        // `policy.known` queues a peer for validation, so collect before `all` can short-circuit.
        let known: Vec<_> = known.collect();
        known.iter().all(|known| *known == Some(expected))
    };
    let left = || (end - chrono::Utc::now()).to_std().unwrap_or_default();
    while !are_all("admitted") {
        let changed = tokio::time::timeout(left(), updates.changed()).await;
        changed
            .expect("all are admitted before they expire")
            .expect("the policy is alive");
    }
    tokio::time::sleep(left()).await;
    let all_are_out = async {
        while !are_all("expired") {
            updates.changed().await.expect("the policy is alive");
        }
    };
    let late = tokio::time::timeout(testkit::seconds(5), all_are_out).await;
    late.expect("all are rejected within 5 s");
}

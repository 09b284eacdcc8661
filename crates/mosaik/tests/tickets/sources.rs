//! Ticket renewal, and revocation lists from files and sets.

use {
    crate::support::{groups::quick, network_id, node, succeeds, until},
    mosaik::{
        collections::{CollectionConfig, Set},
        discovery::PeerEntry,
        tickets::{
            Expiration, InvalidTicket, NotRevoked, Renewal, Revocations, Revoked, Ticket,
            TicketClass, TicketValidator, Unreadable, revocations_from_file, revocations_from_set,
        },
    },
    std::{
        fs, io,
        sync::{Arc, Mutex},
        time::Instant,
    },
    testkit::seconds,
};

fn is_revoked(list: &Revocations, token: &str) -> bool {
    list.check(&Revoked::Token(token.into()), None).is_err()
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocations_follow_their_file_and_apply_the_unreadable_policy() {
    let network = node(network_id()).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("revoked");
    let read = |unreadable| revocations_from_file(&network, &file, unreadable);
    assert!(read(Unreadable::KeepLast).is_err(), "there is no list");
    let strict = read(Unreadable::RefuseAll).expect("nobody is admitted until there is one");
    assert!(is_revoked(&strict, "anything"));

    fs::write(&file, "\u{feff}# Lost\r\ntoken 1\r\n").expect("written");
    let lenient = read(Unreadable::KeepLast).expect("a list");
    assert!(is_revoked(&lenient, "1") && !is_revoked(&lenient, "2"));
    until("the list is there", || !is_revoked(&strict, "2")).await;
    assert!(is_revoked(&strict, "1"));

    let utf16 = "\u{feff}# Lost\rtoken \"5\"\r"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    fs::write(&file, utf16.collect::<Vec<_>>()).expect("written");
    until("a list in UTF-16", || is_revoked(&lenient, "5")).await;

    fs::write(&file, "token 2").expect("written");
    until("another list", || {
        is_revoked(&lenient, "2") && !is_revoked(&lenient, "1")
    })
    .await;
    fs::write(&file, "tokens 3").expect("written");
    until("it cannot be read", || is_revoked(&strict, "4")).await;
    assert!(is_revoked(&lenient, "2") && !is_revoked(&lenient, "4"));
}

struct Anything;

impl TicketValidator for Anything {
    fn class(&self) -> TicketClass {
        TicketClass::from("anything")
    }

    fn signature(&self) -> TicketClass {
        self.class()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_set_revokes_tickets_of_any_validator() {
    let network = node(network_id()).await;
    let config = CollectionConfig::default().with_consensus(quick());
    let set = Set::<String>::writer_with_config(&network, "revoked", config);
    let list = revocations_from_set(&network, &set, Unreadable::RefuseAll);
    let validator = NotRevoked::new(Anything, list);
    let ticket = Ticket::new(Anything.class(), "ticket".into());
    network.discovery().add_ticket(ticket.clone());
    let is_valid = || network.discovery().me().validate_ticket(&validator).is_ok();
    assert!(!is_valid(), "the set is not known yet");
    until("it is known", is_valid).await;
    for revocation in [
        format!("token {}", ticket.id()),
        format!("peer {}", network.local().id()),
        // Invalid values, whose writer gets no error.
        format!("token 1, '{}'", ticket.id()),
        format!("peer {} issued before 1 Jan 2099", network.local().id()),
    ] {
        for text in ["no revocation", &revocation] {
            succeeds("a write", set.insert(text.to_owned())).await;
        }
        until(&revocation, || !is_valid()).await;
        succeeds("a write", set.remove(&revocation)).await;
        until("it is good again", is_valid).await;
    }
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_is_renewed_before_expiry_despite_failed_attempts() {
    let network = node(network_id()).await;
    let lifetime = seconds(4);
    let asked = Arc::new(Mutex::new(Vec::new()));
    let renewal = Renewal::start(&network, {
        let asked = Arc::clone(&asked);
        move || {
            let mut asked = asked.lock().expect("nobody panics with it");
            asked.push(Instant::now());
            let nth = asked.len() as u8;
            async move {
                if nth == 2 {
                    return Err(io::Error::other("nobody is there"));
                }
                let until = chrono::Duration::from_std(lifetime).expect("seconds");
                let ticket = Ticket::new("one".into(), vec![nth].into());
                Ok((ticket, Expiration::after(until)))
            }
        }
    });
    let shown = || {
        let me = network.discovery().me();
        let tickets: Vec<_> = me.tickets().values().map(|one| one.data()[0]).collect();
        tickets
    };
    until("the first", || shown() == [1]).await;
    until("the next", || shown() == [3]).await;
    let asked = asked.lock().expect("nobody panics with it").clone();
    let early = asked[1] - asked[0];
    assert!(
        early < lifetime * 3 / 4,
        "with time for other attempts: {early:?}"
    );
    drop(renewal);
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_continues_after_a_callback_hangs_or_panics() {
    let network = node(network_id()).await;
    let issuer = |class: &'static str, panics: bool| {
        let mut calls = 0;
        move || {
            calls += 1;
            let nth = calls;
            assert!(nth != 2 || !panics, "simulated panic of the issuer");
            async move {
                if nth == 2 {
                    std::future::pending::<()>().await;
                }
                let until = Expiration::after(chrono::Duration::seconds(1));
                Ok::<_, io::Error>((Ticket::new(class.into(), vec![nth].into()), until))
            }
        }
    };
    let timeout = std::time::Duration::from_millis(100);
    let _hangs = Renewal::start_with_timeout(&network, timeout, issuer("hangs", false));
    let _panics = Renewal::start(&network, issuer("panics", true));
    until("both are renewed", || {
        let me = network.discovery().me();
        me.tickets()
            .values()
            .filter(|one| one.data()[0] > 2)
            .count()
            == 2
    })
    .await;
}

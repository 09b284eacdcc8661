use {
    super::{
        Access, Credentials, Holder, Notice, Owner, Refused, Root, Side, Terms,
        certificate::{Certificate, Presented},
        fuzz,
    },
    crate::{
        peer::PeerEntry,
        tickets::{Jwt, Ticket, TicketValidator},
        util::PeerId,
    },
    chrono::Utc,
    core::time::Duration,
    iroh::SecretKey,
    mosaik_primitives::{Digest, prng::Prng},
    mosaik_state::cluster::grants::{Need, Target},
    std::sync::Arc,
    tokio::time::{Instant, sleep},
};

const DAY: Duration = Duration::from_hours(24);

fn billing(root: &Root) -> Credentials {
    root.issue(&Holder::Service("billing".into()), DAY).unwrap()
}

fn entry(id: PeerId, ticket: Ticket) -> PeerEntry {
    PeerEntry::starting_now(Digest::zero(), id.into()).add_ticket(ticket)
}

fn judge(own: &Credentials, theirs: &Credentials) -> Result<(), &'static str> {
    let id = SecretKey::generate().public();
    Access::new(own.clone(), String::new())
        .presented(&entry(id, theirs.ticket(&id, DAY).unwrap()))
        .map(drop)
        .map_err(|why| why.label())
}

// Guarantees: R5
#[test]
fn a_service_signs_neither_for_another_nor_beyond_its_certificate() {
    let [root, key, other, peer] = [(); 4].map(|()| SecretKey::generate());
    let (now, id, service) = (Utc::now(), peer.public(), Holder::Service("billing".into()));
    let certify = |signer, key: &SecretKey, holder, end| {
        Certificate::sign(signer, &key.public(), holder, end)
    };
    let own = certify(&root, &key, &service, now + DAY);
    let file: Credentials = format!(
        "certificate {own}\nkey {}",
        Digest::from_bytes(key.to_bytes())
    )
    .parse()
    .unwrap();
    let access = Access::new(file.clone(), String::new());
    let sign = |certificate: &String, id, end| {
        Presented::sign(&key, core::slice::from_ref(certificate), &id, end, true)
    };
    for (ticket, label) in [
        (
            sign(
                &certify(&root, &other, &Holder::Server, now + DAY),
                id,
                now + DAY,
            ),
            "signature",
        ),
        (
            sign(
                &certify(&key, &key, &Holder::Server, now + DAY),
                id,
                now + DAY,
            ),
            "other_root",
        ),
        (
            sign(&certify(&root, &key, &service, now - DAY), id, now + DAY),
            "expired",
        ),
        (sign(&own, id, now - DAY), "expired"),
        (sign(&own, other.public(), now + DAY), "other_peer"),
        (Ticket::new(Jwt::CLASS, own.clone().into()), "malformed"),
    ] {
        assert_eq!(
            access.presented(&entry(id, ticket)).unwrap_err().label(),
            label
        );
    }
    let valid = entry(id, sign(&own, id, now + 9 * DAY));
    assert_eq!(
        access.presented(&valid).unwrap().expires,
        file.certificate.expires
    );
    access.learn(&Notice {
        revision: 2,
        is_complete: true,
        revoked: [file.certificate.id()].into(),
    });
    access.learn(&Notice::default());
    assert_eq!(access.presented(&valid).unwrap_err().label(), "revoked");
}

#[tokio::test]
async fn a_revoked_node_blames_its_own_file_instead_of_silent_servers() {
    let (root, id) = (Root::generate(), SecretKey::generate().public());
    let own = billing(&root);
    let market = root.issue(&Holder::Service("market".into()), DAY).unwrap();
    let peer = entry(id, market.ticket(&id, DAY).unwrap());
    let access = Arc::new(Access::new(own.clone(), String::new()));
    access.learn(&Notice {
        revision: 1,
        is_complete: true,
        revoked: [own.certificate.id()].into(),
    });
    let owner = Owner {
        node: SecretKey::generate().public(),
        access: Some(&access),
        guest: None,
    };
    for side in [Side::Producer, Side::Consumer, Side::Handler, Side::Caller] {
        let gate = Terms::default().gate(side, "prices".into(), &owner);
        let why = gate.judge(&[], &peer).unwrap_err().to_string();
        assert!(why.contains("have been revoked"), "{why}");
    }
}

#[test]
fn files_work_with_those_of_the_adjacent_step_of_a_rotation_only() {
    let mut root = Root::generate();
    let old = billing(&root);
    assert!(
        root.finish_rotation().is_err()
            && root.begin_rotation().is_ok()
            && root.begin_rotation().is_err()
    );
    let both = billing(&root.to_text().parse().unwrap());
    root.finish_rotation().unwrap();
    let files = [old, both, billing(&root)];
    for (i, own) in files.iter().enumerate() {
        for (j, theirs) in files.iter().enumerate() {
            assert_eq!(judge(own, theirs).is_ok(), i.abs_diff(j) < 2);
            assert_eq!(
                Access::new(own.clone(), String::new())
                    .replace(theirs.clone())
                    .is_ok(),
                i.abs_diff(j) < 2
            );
        }
    }
}

#[test]
fn damage_never_changes_what_a_file_or_ticket_means_and_reveals_no_key() {
    let (root, id) = (Root::generate(), SecretKey::generate().public());
    let file = billing(&root);
    let (text, ticket) = (file.to_text(), file.ticket(&id, DAY).unwrap());
    let key = &text[text.len() - 40..text.len() - 20];
    let notice = Notice {
        revision: 1,
        is_complete: true,
        revoked: [file.certificate.id()].into(),
    }
    .ticket();
    let samples = [
        text.clone().into_bytes(),
        root.to_text().into_bytes(),
        ticket.data().to_vec(),
        notice.data().to_vec(),
    ];
    for seed in 0..8_000 {
        let (mut random, mut bytes) = (Prng::new(seed), samples[seed as usize % 4].clone());
        let (at, byte) = (
            random.next() as usize % bytes.len(),
            random.next() as u8 % 128,
        );
        match random.next() % 4 {
            0 => bytes.truncate(at),
            1 => bytes[at] = byte,
            2 => bytes.insert(at, byte),
            _ => drop(bytes.remove(at)),
        }
        fuzz(&bytes);
        let damaged = String::from_utf8_lossy(&bytes);
        match damaged.parse::<Credentials>() {
            Ok(read) => assert_eq!(read.to_text(), text, "seed {seed}"),
            Err(why) => assert!(!why.to_string().contains(key), "seed {seed}"),
        }
        assert!(
            damaged
                .parse::<Root>()
                .ok()
                .is_none_or(|parsed| parsed.ids() == root.ids()),
            "seed {seed}"
        );
        assert_eq!(
            Presented::verify(&bytes, file.roots()).is_ok(),
            bytes == ticket.data(),
            "seed {seed}"
        );
    }
}

// Guarantees: R5
#[tokio::test(start_paused = true)]
async fn a_server_refuses_before_a_majority_has_confirmed_the_grants_and_soon_after_the_last_time()
{
    let (root, id) = (Root::generate(), SecretKey::generate().public());
    let access = Access::new(root.issue(&Holder::Server, DAY).unwrap(), String::new());
    let admin = entry(
        id,
        root.issue(&Holder::Admin("ada".into()), DAY)
            .unwrap()
            .ticket(&id, DAY)
            .unwrap(),
    );
    let check = || access.check(&admin, Need::Read, &Target::topic("orders"));
    assert_eq!(check(), Err(Refused::Unconfirmed));
    access.confirm(Instant::now());
    assert_eq!(check(), Ok(()));
    sleep(Duration::from_secs(4)).await;
    assert_eq!(check(), Err(Refused::Unconfirmed));
}

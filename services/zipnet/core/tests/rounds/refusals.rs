//! Bad input is refused with its reason, and leaves the round able to finish.

use {
    crate::stage::{NOW, OPERATOR, Stage, datum, key, params},
    core::time::Duration,
    zipnet_core::{
        Action, Aggregate, Chain, Command, Committee, Entropy, Envelope, Freeze, Header, Params,
        Record, Refusal, Server,
    },
};

/// A change that makes a valid value invalid, and the expected refusal.
type Case<T> = (fn(&mut T), Refusal);

fn changed<T: Clone>(value: &T, change: fn(&mut T)) -> T {
    let mut value = value.clone();
    change(&mut value);
    value
}

#[test]
fn an_aggregator_accepts_one_valid_envelope_per_client() {
    let mut stage = Stage::new(params(), 3);
    let earlier = stage.round();
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let mut fold = stage.fold(&header, &[]);
    let cases: [Case<Envelope>; 8] = [
        (|e| e.deployment[0] ^= 1, Refusal::OtherDeployment),
        (|e| e.round += 1, Refusal::OtherRound),
        (|e| e.header[0] ^= 1, Refusal::OtherRound),
        (|e| e.vector.truncate(100), Refusal::Malformed),
        (|e| e.vector = e.vector.repeat(2).into(), Refusal::Malformed),
        (|e| e.client[0] ^= 1, Refusal::UnknownClient),
        (|e| _ = e.sign(&key(50)), Refusal::BadSignature),
        (
            |e| e.vector = vec![0; e.vector.len()].into(),
            Refusal::BadSignature,
        ),
    ];
    for (change, refusal) in cases {
        assert_eq!(fold.accept(changed(&envelopes[0], change)), Err(refusal));
    }
    assert_eq!(fold.accept(earlier[0].clone()), Err(Refusal::OtherRound));
    assert_eq!(fold.aggregate(), None);
    fold.accept(envelopes[0].clone()).unwrap();
    assert_eq!(fold.accept(envelopes[0].clone()), Err(Refusal::Replay));
    assert_eq!(fold.aggregate().unwrap().vector, envelopes[0].vector);

    let mut header = Header::clone(&header);
    header.clients[0].key = key(50).public();
    let mut envelope = envelopes[0].clone();
    (envelope.header, envelope.client) = (header.hash(), header.clients[0].id);
    envelope.sign(&key(50));
    let mut fold = stage.fold(&header.into(), &[envelope.clone()]);
    envelope.vector = envelopes[1].vector.clone();
    envelope.sign(&key(50));
    assert_eq!(fold.accept(envelope), Err(Refusal::Equivocation));
}

#[test]
fn an_overlapping_aggregate_is_folded_again_without_the_duplicates() {
    let mut stage = Stage::new(params(), 4);
    stage.clients[3].queue(1, datum(1)).unwrap();
    stage.round();
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let first = stage.fold(&header, &envelopes[..2]).aggregate().unwrap();
    let cases: [Case<Aggregate>; 5] = [
        (|a| a.header[0] ^= 1, Refusal::OtherRound),
        (|a| a.vector.truncate(1), Refusal::Malformed),
        (|a| a.envelopes.clear(), Refusal::Malformed),
        (|a| a.envelopes[1].0 = 4, Refusal::Malformed),
        (|a| a.envelopes[1] = a.envelopes[0], Refusal::Malformed),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            stage.execute(Action::Fold(changed(&first, change))),
            Err(refusal)
        );
    }
    stage.execute(Action::Fold(first)).unwrap();
    assert_eq!(
        stage.execute(Action::Close(header.round)),
        Err(Refusal::BelowMinimum)
    );
    stage.serve();
    assert_eq!(stage.committee.head().round, 1, "nothing was released");

    let mut fold = stage.fold(&header, &envelopes[1..]);
    let overlapping = fold.aggregate().unwrap();
    let answer = stage.execute(Action::Fold(overlapping.clone()));
    assert!(matches!(&answer, Err(Refusal::Overlap(duplicates)) if duplicates.len() == 1));
    fold.answered(&overlapping, &answer);
    stage
        .execute(Action::Fold(fold.aggregate().unwrap()))
        .unwrap();
    stage.serve();
    assert_eq!(stage.published(), [datum(1)]);
}

// Guarantees: Z1
#[test]
fn a_server_releases_one_partial_per_round_whatever_the_others_claim() {
    let mut stage = Stage::new(params(), 5);
    // A peer that registers again must not count as two participants.
    let old = stage.open();
    stage.register(0, [100; 32]).unwrap();
    stage.execute(Action::Abort(old.round)).unwrap();
    let header = stage.open();
    let server = &mut stage.servers[0];
    let mut doubled = Header::clone(&header);
    doubled.clients.extend(&old.clients);
    let renewed = |of: &Header, not: &Header| {
        let position = of.clients.iter().position(|one| !not.clients.contains(one));
        position.unwrap() as u32
    };
    let (new, replaced) = (renewed(&header, &old), 5 + renewed(&old, &header));
    let same_peer = [new, replaced, (new + 1) % 5];
    assert_eq!(
        server.release(&doubled, &same_peer),
        Err(Refusal::Malformed)
    );

    for (participants, refusal) in [
        (&[][..], Refusal::BelowMinimum),
        (&[0, 1], Refusal::BelowMinimum),
        (&[0, 1, 1], Refusal::Malformed),
        (&[0, 1, 5], Refusal::Malformed),
    ] {
        assert_eq!(server.release(&header, participants), Err(refusal));
    }
    let cases: [Case<Header>; 4] = [
        (|h| h.deployment[0] ^= 1, Refusal::OtherDeployment),
        (|h| h.roster.clear(), Refusal::UnknownServer),
        (|h| h.clients[1].id[0] ^= 1, Refusal::UnknownClient),
        (|h| h.round = u64::MAX, Refusal::UnknownClient),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            server.release(&changed(&*header, change), &[0, 1, 2]),
            Err(refusal)
        );
    }

    let partial = server.release(&header, &[0, 1, 2, 3]).unwrap();
    assert_eq!(server.release(&header, &[0, 1, 2, 3]), Ok(partial));
    for (header, participants) in [
        (Header::clone(&header), &[0, 1, 2][..]),
        (Header::clone(&header), &[0, 1, 2, 3, 4]),
        (changed(&*header, |h| h.previous.round += 1), &[0, 1, 2, 3]),
        (changed(&*header, |h| h.round -= 1), &[0, 1, 2]),
    ] {
        assert_eq!(
            server.release(&header, participants),
            Err(Refusal::SecondPartial)
        );
    }
    // A restart does not help either, even with the header changed to name the new run.
    let entropy = Entropy::new([9; 32]);
    let mut restarted = Server::new(stage.params.clone(), key(0), [0; 32], entropy);
    let mut header = Header::clone(&header);
    header.roster.push(restarted.id());
    assert_eq!(
        restarted.release(&header, &[0, 1, 2]),
        Err(Refusal::UnknownClient)
    );
}

#[test]
fn the_keys_of_a_past_round_are_erased_on_both_sides() {
    let mut stage = Stage::new(params(), 3);
    let aborted = stage.open();
    stage.execute(Action::Abort(aborted.round)).unwrap();
    stage.serve();
    let released = stage.servers[0].release(&aborted, &[0, 1, 2]);
    assert_eq!(released, Err(Refusal::UnknownClient));

    let header = stage.open();
    assert_eq!(stage.seal(&header).len(), 3);
    // Sealing two vectors under one pad would reveal their XOR.
    for header in [aborted, header] {
        assert!(stage.seal(&header).is_empty());
    }
}

// Guarantees: Z1
#[test]
fn a_client_refuses_substituted_keys_and_weakened_rosters() {
    let mut stage = Stage::new(params(), 3);
    let mut registering = stage.clients[0].register();
    let (peer, keys) = ([100; 32], registering.keys());
    let (grant, _) = stage.servers[0]
        .register(&stage.committee, peer, keys, NOW)
        .unwrap();
    let cases: [Case<zipnet_core::Grant>; 4] = [
        (|g| g.exchange[0] ^= 1, Refusal::BadSignature),
        (|g| g.first_round += 1, Refusal::BadSignature),
        (|g| g.server.key = key(1).public(), Refusal::BadSignature),
        (|g| g.server.key = key(50).public(), Refusal::UnknownServer),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            registering.accept(&stage.params, &changed(&grant, change)),
            Err(refusal)
        );
    }
    let (for_thief, _) = stage.servers[1]
        .register(&stage.committee, [1; 32], keys, NOW)
        .unwrap();
    assert_eq!(
        registering.accept(&stage.params, &for_thief),
        Err(Refusal::BadSignature)
    );
    registering.accept(&stage.params, &grant).unwrap();
    assert_eq!(
        registering.accept(&stage.params, &grant),
        Err(Refusal::Replay)
    );
    assert_eq!(
        stage.clients[0].registered(registering),
        Err(Refusal::TooFewServers)
    );

    let weak = zipnet_core::ClientKeys {
        exchange: [0; 32],
        ..keys
    };
    let refused = stage.servers[2].register(&stage.committee, peer, weak, NOW);
    assert_eq!(refused.unwrap_err(), Refusal::WeakKey);

    let header = stage.open();
    let cases: [Case<Header>; 6] = [
        (|h| h.deployment[0] ^= 1, Refusal::OtherDeployment),
        (|h| h.previous.round += 1, Refusal::OtherRound),
        (|h| h.roster.truncate(2), Refusal::TooFewServers),
        (|h| h.roster[1] = h.roster[0], Refusal::Malformed),
        (|h| h.roster[0].incarnation[0] ^= 1, Refusal::UnknownServer),
        (|h| h.round = u64::MAX, Refusal::OtherRound),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            stage.clients[1].seal(&changed(&*header, change)),
            Err(refusal)
        );
    }
}

#[test]
fn the_committee_refuses_forged_commands_and_second_partials() {
    let mut stage = Stage::new(params(), 3);
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let aggregate = stage.fold(&header, &envelopes).aggregate().unwrap();
    stage.execute(Action::Fold(aggregate)).unwrap();

    let (params, id) = (stage.params.clone(), stage.servers[0].id());
    let stranger = Server::new(params.clone(), key(50), [5; 32], Entropy::new([5; 32]));
    let elsewhere = changed(&*params, |params| params.deployment[0] ^= 1);
    for (command, refusal) in [
        (
            stranger.command(Action::Announce([5; 32])),
            Refusal::UnknownServer,
        ),
        (
            Command::new(&params, id, &key(1), Action::Abort(1)),
            Refusal::BadSignature,
        ),
        (
            Command::new(&elsewhere, id, &key(0), Action::Abort(1)),
            Refusal::BadSignature,
        ),
    ] {
        assert_eq!(stage.committee.apply(0, command), Err(refusal));
    }
    let partial = stage.servers[0].release(&header, &[0, 1, 2]).unwrap();
    let cases: [Case<zipnet_core::Partial>; 3] = [
        (|p| p.header[0] ^= 1, Refusal::OtherRound),
        (|p| p.participants[0] ^= 1, Refusal::Malformed),
        (|p| p.vector.truncate(3), Refusal::Malformed),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            stage.execute(Action::Unblind(changed(&partial, change))),
            Err(refusal)
        );
    }
    stage.execute(Action::Unblind(partial.clone())).unwrap();
    assert_eq!(
        stage.execute(Action::Unblind(partial)),
        Err(Refusal::SecondPartial)
    );
    stage.serve();
    assert_eq!(stage.committee.records()[0].body.garbled, 0);
}

// Guarantees: Z1
#[test]
fn readers_refuse_forged_replayed_and_forked_records() {
    let histories = [3, 4].map(|clients| {
        let mut stage = Stage::new(params(), clients);
        stage.clients[1].queue(1, datum(1)).unwrap();
        stage.round();
        stage.round();
        stage.committee.records().clone()
    });
    let (params, records) = (params(), &histories[0]);
    let mut chain = Chain::from_round(0);
    assert_eq!(chain.accept(&params, &records[0]), Ok(None));
    let cases: [Case<Record>; 8] = [
        (|r| r.body.deployment[0] ^= 1, Refusal::OtherDeployment),
        (|r| r.body.messages[0].1 = datum(2), Refusal::BadSignature),
        (|r| r.body.messages.clear(), Refusal::BadSignature),
        (|r| r.body.round += 1, Refusal::BadSignature),
        (|r| r.body.previous.round = 0, Refusal::BadSignature),
        (|r| r.body.messages[0].1.truncate(1), Refusal::Malformed),
        (|r| _ = r.signatures.pop_first(), Refusal::TooFewServers),
        (
            |r| {
                r.signatures.pop_first();
                let signature = key(50).sign("zipnet record signature v1", &r.body.head().hash);
                r.signatures.insert(key(50).public(), signature);
            },
            Refusal::UnknownServer,
        ),
    ];
    for (change, refusal) in cases {
        assert_eq!(
            chain.accept(&params, &changed(&*records[1], change)),
            Err(refusal)
        );
    }
    assert_eq!(chain.accept(&params, &records[0]), Err(Refusal::Replay));
    assert_eq!(chain.accept(&params, &histories[1][1]), Err(Refusal::Fork));
    assert_eq!(chain.accept(&params, &records[1]), Ok(None));
}

#[test]
fn only_the_operator_freezes_and_only_for_one_successor() {
    let mut stage = Stage::new(params(), 3);
    stage.clients[0].queue(1, datum(1)).unwrap();
    stage.round();
    let header = stage.open();
    stage.seal(&header);
    let order = |signer, to| Action::Freeze(Freeze::new(&params(), &key(signer), [to; 32]));
    assert_eq!(stage.execute(order(0, 8)), Err(Refusal::BadSignature));
    for _ in 0..2 {
        stage.execute(order(OPERATOR, 8)).unwrap();
    }
    assert_eq!(stage.execute(order(OPERATOR, 9)), Err(Refusal::Frozen));
    assert_eq!(stage.execute(Action::Open(3)), Err(Refusal::Frozen));
    assert_eq!(stage.register(1, [101; 32]), Err(Refusal::Frozen));

    // The message of the interrupted round lands in the successor.
    stage.follow(0);
    let mut next = Stage::new(changed(&params(), |params| params.deployment = [8; 32]), 3);
    next.clients[0] = stage.clients.swap_remove(0);
    next.clients[0].succeed(next.params.clone(), stage.committee.head().round);
    next.register(0, [100; 32]).unwrap();
    next.round();
    next.round();
    assert_eq!(
        (stage.published(), next.published()),
        (vec![], vec![datum(1)])
    );
}

#[test]
fn registrations_are_bounded_and_expire() {
    let mut stage = Stage::new(changed(&params(), |params| params.max_participants = 3), 3);
    assert_eq!(stage.register(0, [200; 32]), Err(Refusal::Full));
    for _ in 0..20 {
        stage.register(0, [100; 32]).unwrap();
    }
    assert_eq!(stage.committee.clients(), 3);
    let later = Duration::from_mins(10);
    while let Some(command) = stage.servers[0]
        .poll(&stage.committee, later, None)
        .unwrap()
    {
        stage.committee.apply(0, command).unwrap();
    }
    assert_eq!(stage.committee.clients(), 0);
    assert_eq!(stage.execute(Action::Open(1)), Err(Refusal::BelowMinimum));
}

#[test]
fn invalid_settings_sizes_and_saved_states_are_refused() {
    type Change = fn(&mut Params);
    let cases: [(Change, &str); 12] = [
        (|p| p.max_participants = u32::MAX, "max_participants"),
        (|p| p.min_participants = 1, "min_participants"),
        (|p| p.fold_deadline = p.round_period, "fold_deadline"),
        (|p| p.round_deadline = Duration::MAX, "round_deadline"),
        (|p| p.datum_bytes = 0, "message_size"),
        (|p| p.datum_bytes = u32::MAX, "message_size"),
        (|p| p.retention = 0, "retention"),
        (|p| p.committee_size = 0, "servers"),
        (|p| p.servers[1] = p.servers[0], "servers"),
        (|p| p.servers[1] = [0; 32], "servers"),
        (|p| p.min_servers = 1, "min_servers"),
        (|p| p.operator = Some([0; 32]), "operator"),
    ];
    for (change, field) in cases {
        assert_eq!(
            changed(&params(), change).validate().unwrap_err().field,
            field
        );
    }
    let mut stage = Stage::new(params(), 3);
    for size in [0, 7, 9] {
        assert_eq!(
            stage.clients[0].queue(1, vec![0; size].into()),
            Err(Refusal::Malformed)
        );
    }
    for mut saved in [&[][..], &[2, 0], &[1, 200]] {
        assert!(
            Committee::new(stage.params.clone())
                .restore(&mut saved)
                .is_err()
        );
    }
}

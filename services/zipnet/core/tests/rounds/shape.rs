//! What observers can and cannot learn, and what stays bounded.

use {
    crate::stage::{Stage, datum, params},
    core::time::Duration,
    zipnet_core::{Action, Chain, Event, Leader, Outcome, Params},
};

fn size(value: &impl serde::Serialize) -> usize {
    postcard::to_stdvec(value).unwrap().len()
}

// Guarantees: Z1
#[test]
fn talking_and_silent_clients_send_and_receive_the_same_sizes() {
    let mut stage = Stage::new(params(), 4);
    for number in 0..5 {
        stage.clients[0].queue(number, datum(number)).unwrap();
    }
    for _ in 0..8 {
        let envelopes = stage.round();
        assert_eq!(envelopes.len(), 4);
        for envelope in &envelopes {
            assert_eq!(size(envelope), size(&envelopes[0]));
            // Nearly all of an unpadded vector is zero.
            let zeros = envelope.vector.iter().map(|byte| usize::from(*byte == 0));
            assert!(zeros.sum::<usize>() < envelope.vector.len() / 16);
        }
        let [talking, silent] = [0, 1].map(|at| stage.follow(at));
        assert!(matches!(
            talking[..],
            [Event::Receipt(_), Event::Record(_), Event::Status(_)]
        ));
        assert_ne!(talking[0], silent[0]);
        assert!(talking.iter().map(size).eq(silent.iter().map(size)));
    }
    assert_eq!(stage.published(), (0..5).map(datum).collect::<Vec<_>>());
}

// Guarantees: Z1
#[test]
fn the_output_stays_hidden_while_one_server_withholds_its_partial() {
    let mut stage = Stage::new(params(), 3);
    let secret = datum(0x5ec2_e75e_c2e7_5ec2);
    stage.clients[0].queue(0, secret.clone()).unwrap();
    stage.round();
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let mut sum = stage
        .fold(&header, &envelopes)
        .aggregate()
        .unwrap()
        .vector
        .to_vec();
    for server in &mut stage.servers {
        assert!(!sum.windows(8).any(|window| window == secret));
        let partial = server.release(&header, &[0, 1, 2]).unwrap();
        for (byte, pad) in sum.iter_mut().zip(partial.vector) {
            *byte ^= pad;
        }
    }
    assert!(sum.windows(8).any(|window| window == secret));
}

#[test]
fn a_message_ends_as_dropped_or_collided_after_its_last_attempt() {
    for outcome in [Outcome::Dropped, Outcome::Collided] {
        let mut stage = Stage::new(params(), 4);
        stage.clients[0].queue(7, datum(7)).unwrap();
        for _ in 0..3 {
            stage.round();
            let header = stage.open();
            let envelopes = stage.seal(&header);
            let skipped = usize::from(outcome == Outcome::Dropped);
            let mut aggregate = stage
                .fold(&header, &envelopes[skipped..])
                .aggregate()
                .unwrap();
            if outcome == Outcome::Collided {
                aggregate.vector = aggregate.vector.iter().map(|byte| byte ^ 1).collect();
            }
            stage.execute(Action::Fold(aggregate)).unwrap();
            if outcome == Outcome::Dropped {
                stage.execute(Action::Close(header.round)).unwrap();
            }
            stage.serve();
            assert_eq!(stage.clients[0].settled(), None);
        }
        stage.follow(0);
        let settled = stage.clients[0].settled().unwrap();
        assert_eq!((settled.id, settled.outcome), (7, outcome));
        assert!(stage.published().is_empty());
    }
}

#[test]
fn retention_bounds_the_state_and_late_followers_learn_of_the_gap() {
    let params = Params {
        retention: 4,
        ..params()
    };
    let mut stage = Stage::new(params.clone(), 3);
    let mut sizes = Vec::new();
    for _ in 0..40 {
        stage.round();
        let mut saved = Vec::new();
        stage.committee.save(&mut saved).unwrap();
        sizes.push(saved.len());
    }
    assert_eq!(sizes[10], sizes[39]);

    let mut chain = Chain::from_round(30);
    let records = stage.committee.records().iter();
    let gaps: Vec<_> = records
        .map(|one| chain.accept(&params, one).unwrap())
        .collect();
    assert_eq!(gaps, [Some(30..=36), None, None, None]);
}

#[test]
fn a_message_whose_record_has_expired_is_not_sent_again() {
    let params = Params {
        retention: 1,
        ..params()
    };
    let mut stage = Stage::new(params, 4);
    stage.clients[3].queue(1, datum(1)).unwrap();
    stage.round();
    stage.round();
    assert_eq!(stage.published(), [datum(1)]);

    let away = stage.clients.pop().unwrap();
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let aggregate = stage.fold(&header, &envelopes).aggregate().unwrap();
    stage.execute(Action::Fold(aggregate)).unwrap();
    stage.execute(Action::Close(header.round)).unwrap();
    stage.serve();
    stage.clients.push(away);
    stage.follow(3);
    assert_eq!(
        stage.clients[3].settled().unwrap().outcome,
        Outcome::Unknown
    );
    assert_eq!(stage.clients[3].queued(), 0);
}

#[test]
fn a_round_waits_for_slow_clients_but_not_for_those_that_have_left() {
    // The period is 100 ms, and the deadline 300 ms.
    for (sent, is_present, closes, expected_ms) in [
        (3, true, true, 300),
        (3, false, true, 100),
        (2, true, false, 300),
        (2, false, false, 100),
    ] {
        let mut stage = Stage::new(params(), 4);
        let header = stage.open();
        let envelopes = stage.seal(&header);
        let aggregate = stage.fold(&header, &envelopes[..sent]).aggregate();
        stage.execute(Action::Fold(aggregate.unwrap())).unwrap();
        let leader = Leader {
            connected: &[[1; 32], [2; 32]],
            is_present: &|_| is_present,
        };
        let mut poll = |ms| {
            let polled =
                stage.servers[0].poll(&stage.committee, Duration::from_millis(ms), Some(&leader));
            Some((ms, polled.unwrap()?.action))
        };
        let (ms, action) = (0..1000).step_by(10).find_map(&mut poll).unwrap();
        assert_eq!(
            (ms, matches!(action, Action::Close(_))),
            (expected_ms, closes)
        );
    }
}

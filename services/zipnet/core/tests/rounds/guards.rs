//! The guards of anonymity, one at a time, and that messages still land after each has acted.

use {
    crate::stage::{NOW, Stage, datum, key, params},
    zipnet_core::{Action, Committee, Entropy, Header, Outcome, Refusal, Server},
};

impl Stage {
    /// Closes a round in which only the envelopes of these clients arrive.
    pub(crate) fn close_with(&mut self, clients: &[usize]) {
        let header = self.open();
        let all = self.seal(&header);
        let arriving: Vec<_> = clients.iter().map(|at| all[*at].clone()).collect();
        let aggregate = self.fold(&header, &arriving).aggregate().unwrap();
        self.execute(Action::Fold(aggregate)).unwrap();
        if clients.len() < header.clients.len() {
            self.execute(Action::Close(header.round)).unwrap();
        }
    }

    pub(crate) fn round_with(&mut self, clients: &[usize]) {
        self.close_with(clients);
        self.serve();
    }

    /// Checks that the first client's message is published once, and that nothing looks jammed.
    pub(crate) fn expect_landing(&mut self) {
        for _ in 0..4 {
            self.round();
        }
        assert_eq!(self.published(), [datum(1)]);
        assert_eq!(self.clients[0].settled().unwrap().outcome, Outcome::Landed);
        assert!(
            self.committee
                .records()
                .iter()
                .all(|it| it.body.garbled == 0)
        );
    }
}

fn talking(clients: u8) -> Stage {
    let mut stage = Stage::new(params(), clients);
    stage.clients[0].queue(1, datum(1)).unwrap();
    stage
}

// Guarantees: Z1
#[test]
fn slots_open_only_if_the_minimum_of_clients_could_have_reserved_them() {
    type Change = fn(&mut Stage);
    let cases: [(Change, [usize; 3], bool); 5] = [
        (|_| {}, [0, 1, 2], true),
        (|_| {}, [0, 3, 4], false),
        (|_| {}, [0, 1, 3], false),
        (|it| it.register(1, [101; 32]).unwrap(), [0, 1, 2], false),
        (
            |it| {
                it.servers[1] =
                    Server::new(it.params.clone(), key(1), [1; 32], Entropy::new([9; 32]));
                it.serve();
                (0..5).for_each(|at| it.register(at.into(), [100 + at; 32]).unwrap());
            },
            [0, 1, 2],
            false,
        ),
    ];
    for (change, second, opens) in cases {
        let mut stage = talking(5);
        stage.round_with(&[0, 1, 2]);
        change(&mut stage);
        stage.round_with(&second);
        assert_eq!(stage.committee.head().round, 2);
        assert_eq!(stage.published().len(), usize::from(opens));
        stage.expect_landing();
    }
}

#[test]
fn a_server_opens_only_the_slots_of_the_schedule_that_it_opened_and_only_in_the_next_round() {
    let changes: [fn(&mut Header); 3] = [|_| {}, |h| h.previous.hash[0] ^= 1, |h| h.round += 1];
    let mut stage = talking(3);
    stage.round();
    let header = stage.open();
    for (at, change) in changes.into_iter().enumerate() {
        let mut header = Header::clone(&header);
        change(&mut header);
        let partial = stage.servers[at].release(&header, &[0, 1, 2]).unwrap();
        assert_eq!(partial.vector.ends_with(&[0; 16 * 24]), at > 0);
    }
}

#[test]
fn a_forged_header_neither_repeats_a_message_nor_silences_the_client_for_long() {
    let mut stage = talking(3);
    stage.round();
    let header = stage.open();
    let envelopes = stage.seal(&header);
    let forged = Header {
        round: 1000,
        ..Header::clone(&header)
    };
    stage.clients[0].seal(&forged).unwrap();
    let aggregate = stage.fold(&header, &envelopes).aggregate().unwrap();
    stage.execute(Action::Fold(aggregate)).unwrap();
    stage.serve();
    stage.register(0, [100; 32]).unwrap();
    stage.expect_landing();
}

#[test]
fn a_client_with_a_false_start_stays_out_until_the_start_is_corrected() {
    let mut stage = talking(3);
    let header = stage.open();
    stage.clients[0].start(1000);
    assert_eq!(stage.clients[0].seal(&header), Err(Refusal::OtherRound));
    stage.clients[0].start(1);
    stage.execute(Action::Abort(1)).unwrap();
    stage.expect_landing();
    let position = stage.clients[0].chain().next_round();
    stage.clients[0].start(1000);
    assert_eq!(stage.clients[0].chain().next_round(), position);
}

#[test]
fn a_server_signs_no_record_that_contradicts_an_earlier_one() {
    let [mut stage, mut fork] = [talking(4), talking(4)];
    stage.round();
    fork.close_with(&[0, 1, 2]);
    for server in &mut fork.servers {
        let partial = server.poll(&fork.committee, NOW, None).unwrap().unwrap();
        fork.committee.apply(0, partial).unwrap();
    }
    let polled = stage.servers[0].poll(&fork.committee, NOW, None);
    assert_eq!(polled.unwrap_err(), Refusal::Fork);
    stage.expect_landing();
}

#[test]
fn clients_that_flood_get_one_slot_each_and_delay_nobody() {
    let [quiet, flooded] = [0, 100].map(|flood| {
        let mut stage = Stage::new(params(), 8);
        for (client, at) in stage.clients.iter_mut().zip(0..) {
            for id in 0..if at == 0 { 4 } else { flood } {
                client.queue(id, datum(at)).unwrap();
            }
        }
        let mut schedules = Vec::new();
        for _ in 0..8 {
            stage.round();
            let body = &stage.committee.records().back().unwrap().body;
            let slots = |at| {
                body.messages
                    .iter()
                    .filter(|(_, it)| *it == datum(at))
                    .count()
            };
            assert!((0..8).all(|at| slots(at) <= 1));
            assert!(body.garbled == 0 && body.schedule.len() <= 8);
            schedules.push(body.schedule.clone());
        }
        let settled = [(); 4].map(|()| stage.clients[0].settled().unwrap());
        (schedules, settled)
    });
    assert_eq!(quiet, flooded);
}

#[test]
fn a_snapshot_whose_round_has_another_size_is_refused() {
    let (mut stage, mut saved) = (talking(3), Vec::new());
    stage.open();
    stage.committee.save(&mut saved).unwrap();
    let mut other = params();
    other.datum_bytes += 1;
    assert!(
        Committee::new(other.into())
            .restore(&mut &saved[..])
            .is_err()
    );
}

//! Safe resends among honest parties: what is sent again, and what is reported as lost.

use {
    crate::stage::{NOW, OPERATOR, Stage, datum, key, params},
    zipnet_core::{Action, Committee, Entropy, Freeze, Outcome, Refusal, Server},
};

/// The first client has a message, and a slot in the next round.
fn stage() -> Stage {
    let mut stage = Stage::new(params(), 5);
    stage
        .servers
        .iter_mut()
        .for_each(|it| it.set_safe_resends(true));
    stage
        .clients
        .iter_mut()
        .for_each(|it| it.set_safe_resends(true));
    stage.round_with(&[0, 1, 2, 3]);
    stage.clients[0].queue(1, datum(1)).unwrap();
    stage
}

impl Stage {
    /// Opens a round whose envelopes are still on their way.
    fn send(&mut self) {
        let header = self.open();
        self.seal(&header);
    }

    fn stop(&mut self, servers: &[usize]) {
        for at in servers {
            self.servers[*at].stop(&self.committee);
            assert!(!self.servers[*at].has_stopped(&self.committee));
        }
        self.serve();
        self.serve();
        assert!(
            servers
                .iter()
                .all(|at| self.servers[*at].has_stopped(&self.committee))
        );
        self.restart(servers);
    }

    /// The committee's state passes through a snapshot, and no client has read it yet.
    fn restart(&mut self, servers: &[usize]) {
        let mut saved = Vec::new();
        self.committee.save(&mut saved).unwrap();
        self.committee = Committee::new(self.params.clone());
        self.committee.restore(&mut &saved[..]).unwrap();
        for &at in servers {
            let (number, entropy) = (at as u8, Entropy::new([50 + at as u8; 32]));
            self.servers[at] = Server::new(self.params.clone(), key(number), [number; 32], entropy);
            self.servers[at].set_safe_resends(true);
        }
        self.serve();
        (0..5).for_each(|at| self.register(at.into(), [100 + at; 32]).unwrap());
    }

    fn release_one_partial(&mut self) {
        self.close_with(&[0, 1, 2, 3, 4]);
        let partial = self.servers[1].poll(&self.committee, NOW, None).unwrap();
        self.committee.apply(0, partial.unwrap()).unwrap();
    }
}

type Mishap = (&'static str, fn(&mut Stage));

// Guarantees: Z1
#[test]
fn a_message_that_nobody_can_have_read_is_sent_again() {
    let mishaps: [Mishap; 7] = [
        ("a late envelope", |it| it.round_with(&[1, 2, 3, 4])),
        ("too few possible senders", |it| it.round_with(&[0, 1, 4])),
        ("too few envelopes", |it| {
            it.send();
            it.execute(Action::Abort(2)).unwrap();
        }),
        ("a stop between rounds", |it| it.stop(&[2])),
        ("a stop in a round", |it| {
            it.send();
            it.stop(&[2]);
        }),
        ("a stop of all servers", |it| {
            it.send();
            it.stop(&[0, 1, 2]);
        }),
        ("a stop as the round closes", |it| {
            it.release_one_partial();
            let leave = it.servers[2].command(Action::MarkAbsent(it.servers[2].id()));
            assert_eq!(it.committee.apply(0, leave), Err(Refusal::OtherRound));
            it.stop(&[2]);
        }),
    ];
    for (name, mishap) in mishaps {
        println!("{name}");
        let mut stage = stage();
        mishap(&mut stage);
        stage.expect_landing();
    }
}

// Guarantees: Z1
#[test]
fn a_message_that_somebody_may_have_read_is_lost_and_the_next_one_lands() {
    let mishaps: [Mishap; 3] = [
        ("a crash", |it| {
            it.send();
            it.restart(&[2]);
        }),
        ("an abort after a partial", |it| {
            it.release_one_partial();
            it.execute(Action::Abort(2)).unwrap();
            it.restart(&[]);
        }),
        ("a jammer", |it| {
            let header = it.open();
            let envelopes = it.seal(&header);
            let mut aggregate = it.fold(&header, &envelopes).aggregate().unwrap();
            aggregate.vector = aggregate.vector.iter().map(|byte| !byte).collect();
            it.execute(Action::Fold(aggregate)).unwrap();
            it.serve();
        }),
    ];
    for (name, mishap) in mishaps {
        let mut stage = stage();
        stage.clients[0].queue(2, datum(2)).unwrap();
        mishap(&mut stage);
        (0..5).for_each(|_| drop(stage.round()));
        let outcomes = [(); 2].map(|()| stage.clients[0].settled().unwrap().outcome);
        assert_eq!(outcomes, [Outcome::Lost, Outcome::Landed], "{name}");
        assert_eq!(stage.published(), [datum(2)], "{name}");
    }
}

#[test]
fn a_message_moves_to_the_successor_only_with_the_statements() {
    for has_statements in [false, true] {
        let mut stage = stage();
        stage.send();
        let order = Freeze::new(&stage.params, &key(OPERATOR), [8; 32]);
        stage.execute(Action::Freeze(order)).unwrap();
        if has_statements {
            stage.serve();
        }
        stage.follow(0);
        let client = &mut stage.clients[0];
        assert_eq!(client.awaits_statements(), !has_statements);
        client.succeed(stage.params.clone(), 1);
        assert_eq!(client.queued(), usize::from(has_statements));
    }
}

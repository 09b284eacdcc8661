//! A member's side of a client's batch, as the library's service handles it.

use {
    super::{
        clients::Notice,
        consensus::Waiter,
        duties::lacks_room,
        member::Process,
        world::{Event, World},
    },
    crate::{Batch, Encoded, Entry, Error, Order, Origin, Reply, Types},
    mosaik_state::topics::Turn,
};

pub(super) struct Request {
    pub(super) pending: Pending,
    pub(super) types: u64,
    pub(super) turn: Turn,
    pub(super) sender: Option<String>,
    pub(super) orders: Vec<Result<Order, Error>>,
}

/// The client and the step that wait for a response.
#[derive(Clone, Copy)]
pub(super) struct Pending(pub(super) usize, pub(super) u64);

pub(super) enum Answer {
    Executed(Vec<Result<Encoded, Error>>),
    OtherVersion,
    Forgotten,
}

pub(super) struct Response {
    pub(super) answer: Result<Answer, Error>,
    pub(super) index: u64,
    pub(super) active: Option<Types>,
}

impl World<'_> {
    pub(super) fn serve(&mut self, process: &mut Process, request: Request) {
        let Some(active) = process.online().filter(|_| !lacks_room(&process.status)) else {
            let offline = Error::Unavailable("the member is offline".to_owned());
            return self.respond(process, request.pending, Err(offline));
        };
        if active.id() != request.types {
            return self.respond(process, request.pending, Ok(Answer::OtherVersion));
        }
        let (ids, mut commands): (Vec<_>, Vec<_>) = (request.orders.into_iter())
            .map(|order| match order {
                Ok(Order { id, command }) => (id, Ok(command)),
                Err(why) => (None, Err(why)),
            })
            .unzip();
        self.builds[process.release].check_commands(active, self.shard, &mut commands);
        let orders = ids.into_iter().zip(commands);
        let orders = orders.map(|(id, command)| command.ok().map(|command| Order { id, command }));
        let entry = Entry::Submit(Batch {
            types: active.id(),
            origin: Origin::Client {
                turn: request.turn,
                sender: request.sender,
            },
            orders: orders.collect(),
        });
        process.propose(entry.encode(), Waiter::Client(request.pending));
    }

    pub(super) fn executed(
        &mut self,
        process: &Process,
        pending: Pending,
        reply: Result<Reply, Error>,
    ) {
        let answer = reply.and_then(|reply| match reply {
            Reply::Executed(outcomes, _) => {
                let outcomes = outcomes.into_iter().map(|outcome| Ok(outcome?));
                Ok(Answer::Executed(outcomes.collect()))
            }
            Reply::Forgotten(_) => Ok(Answer::Forgotten),
            Reply::Withheld => Err(Error::Unknown("the member does not serve".to_owned())),
            _ => Ok(Answer::OtherVersion),
        });
        self.respond(process, pending, answer);
    }

    fn respond(&mut self, process: &Process, pending: Pending, answer: Result<Answer, Error>) {
        let response = Notice::Response(Response {
            answer,
            index: process.replica.index(),
            active: process.status.versions.last().cloned(),
        });
        if let Some(delay) = self.transit() {
            let Pending(client, step) = pending;
            self.queue
                .after(delay, Event::Client(client, step, response));
        }
    }
}

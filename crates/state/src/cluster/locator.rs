//! [`Search`]: chooses a server. Callers supply the handshake, and bound its duration.

use {
    crate::collections::planted::planted, core::time::Duration, mosaik_primitives::time::Instant,
    std::collections::VecDeque,
};

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The delay before the next server is asked too, because the catalog may list dead ones.
    pub stagger: Duration,
    /// How long a better server has to answer once one has.
    pub head_start: Duration,
}

/// How good a server's answer is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Silent,
    /// The server says why it cannot serve, but another one might.
    Unavailable,
    /// The cluster is working on the request.
    Pending,
    Refused,
    /// The server cannot write, or has just failed this client.
    Impaired,
    /// The server works, and may name a better one.
    Usable(Option<usize>),
    Preferred,
}

#[derive(Clone, Copy, Debug)]
pub enum Input {
    Tick,
    Answered(usize, Rank),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    Ask(usize),
    /// The search has ended, with the server that gave the best answer.
    Chosen(Option<usize>),
}

/// One search among servers, which are numbered in the order of preference.
#[derive(Debug)]
pub struct Search {
    timing: Timing,
    unasked: VecDeque<usize>,
    /// The servers from this one on are of younger clusters, and are asked only if all others are
    /// silent.
    first_reserve: usize,
    pending: usize,
    ask_at: Instant,
    end_at: Option<Instant>,
    best: Option<(Rank, usize)>,
}

impl Search {
    pub fn new(timing: Timing, servers: usize, first_reserve: usize) -> Self {
        Self {
            timing,
            unasked: (0..servers).collect(),
            first_reserve,
            pending: 0,
            ask_at: Instant::ZERO,
            end_at: None,
            best: None,
        }
    }

    fn next(&self) -> Option<usize> {
        self.unasked
            .front()
            .copied()
            .filter(|next| *next < self.first_reserve)
    }

    /// Returns when the next [`Input::Tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.next()
            .map(|_| self.ask_at)
            .into_iter()
            .chain(self.end_at)
            .min()
    }

    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Vec<Output>) {
        if let Input::Answered(server, rank) = input {
            (self.pending, self.ask_at) = (self.pending - 1, now);
            if self.best.is_none_or(|(best, _)| rank > best) {
                self.best = Some((rank, server));
            }
            if rank >= Rank::Pending {
                self.end_at.get_or_insert(now + self.timing.head_start);
            }
            if let Rank::Usable(Some(better)) = rank {
                self.unasked.retain(|server| *server == better);
            }
        }
        let rank = self.best.map_or(Rank::Silent, |(rank, _)| rank);
        if self.pending == 0
            && self.next().is_none()
            && (rank == Rank::Silent || planted("asks-reserves"))
        {
            self.first_reserve = usize::MAX;
        }
        let is_content =
            rank == Rank::Preferred || rank == Rank::Impaired && planted("stays-with-impaired");
        if is_content
            || self.end_at.is_some_and(|at| now >= at)
            || self.pending == 0 && self.next().is_none()
        {
            return out.push(Output::Chosen(self.best.map(|(_, server)| server)));
        }
        while now >= self.ask_at
            && let Some(server) = self.next()
        {
            self.unasked.pop_front();
            (self.pending, self.ask_at) = (self.pending + 1, now + self.timing.stagger);
            out.push(Output::Ask(server));
        }
    }
}

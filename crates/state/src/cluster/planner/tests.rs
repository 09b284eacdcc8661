//! One situation for each rule that no plot of the simulator isolates. Each is judged wrongly with
//! its planted fault.

mod balance;
mod fleet;
mod placing;

use {
    super::{Decision, FORGET_AFTER, REPLACE_AFTER, Report, Timers, View},
    crate::{
        cluster::{Level, registry::State, roster::Step},
        collections::planted::PLANTED,
    },
    mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

const fn id(number: u8) -> Digest {
    Digest::from_bytes([number; 32])
}

/// Servers 0 to 2 are listed, and 3 and 4 are spares.
struct Site {
    state: State,
    reports: BTreeMap<Digest, Report>,
    timers: Timers,
    has_leader: bool,
}

impl Site {
    fn healthy() -> Self {
        let all = [0, 1, 2, 3, 4].map(id);
        let mut state = State {
            level: Level::OLDEST,
            keepers: all[..3].to_vec(),
            nodes: all.map(|server| (server, String::new())).into(),
            ..State::default()
        };
        state.roster.copies = all.map(|server| (server, 3)).into();
        let report = Report {
            keepers: state.keepers.clone(),
            reaches: all.into(),
            ..Report::default()
        };
        Self {
            state,
            reports: all.map(|server| (server, report.clone())).into(),
            timers: Timers::default(),
            has_leader: true,
        }
    }

    fn view(&self) -> View<'_> {
        View {
            state: &self.state,
            voters: &self.state.keepers,
            has_leader: self.has_leader,
            reports: &self.reports,
            now: 1,
            replace_after: REPLACE_AFTER,
        }
    }

    fn with(mut self, server: u8, change: fn(&mut Report)) -> Self {
        change(self.reports.get_mut(&id(server)).unwrap());
        self
    }

    fn without(mut self, server: u8) -> Self {
        self.reports.remove(&id(server));
        for report in self.reports.values_mut() {
            report.reaches.retain(|other| *other != id(server));
        }
        self
    }

    fn retiring(mut self, server: u8) -> Self {
        self.state.roster.retired.push_back(id(server));
        self
    }

    fn leaderless(mut self) -> Self {
        self.has_leader = false;
        self
    }

    fn after(mut self, millis: u64) -> Self {
        let mut timers = self.timers.clone();
        for _ in 0..=millis / 1_000 {
            timers.observe(&self.view(), 1_000);
        }
        self.timers = timers;
        self
    }

    fn step(&self) -> Option<Step> {
        match self.view().decide(&self.timers) {
            Decision::Take(step, _) => Some(step),
            _ => None,
        }
    }

    fn replaces(&self, old: u8, new: u8) -> bool {
        self.step()
            == Some(Step::Replace {
                old: id(old),
                new: id(new),
            })
    }
}

fn check(fault: &'static str, holds: impl Fn(Site) -> bool) {
    PLANTED.set("");
    assert!(holds(Site::healthy()), "without {fault}");
    PLANTED.set(fault);
    assert!(!holds(Site::healthy()), "{fault} survived");
}

#[test]
fn a_server_without_the_list_is_not_called_an_unfit_spare() {
    let mut site = Site::healthy();
    site.state = State::default();
    let why = site.view().check_first_readiness(&id(0)).unwrap_err();
    assert!(why.contains("the list of servers"), "{why}");
}

#[test]
fn no_spare_becomes_ready_while_a_listed_server_lacks_anything() {
    let blocks = |fault, change| {
        check(fault, |site| {
            site.with(0, change)
                .view()
                .check_first_readiness(&id(3))
                .is_err()
        });
    };
    blocks("answering-is-enough", |report| report.is_broken = true);
    blocks("answering-is-enough", |report| report.is_full = true);
    blocks("answering-is-enough", |report| report.is_stopping = true);
    blocks("ignores-behind", |report| report.behind = 1);
    blocks("ignores-old-lists", |report| report.keepers[1] = id(4));
    blocks("ignores-moving", |report| report.moving = 1);
    blocks("ignores-weak", |report| report.weak = 1);
}

#[test]
fn a_server_stays_while_it_votes_in_a_group_that_the_listed_servers_lack() {
    assert!(Site::healthy().view().may_stop(&id(3)));
    check("stops-while-voting", |site| {
        let site = site.with(3, |report| report.voting = 1);
        !site.view().may_stop(&id(3)) && site.view().is_handing_over(&id(3))
    });
}

#[test]
fn the_most_complete_spare_replaces_a_missing_server_first() {
    check("spares-in-list-order", |site| {
        site.retiring(0)
            .without(2)
            .after(REPLACE_AFTER)
            .replaces(2, 4)
    });
    check("takes-first-spare", |site| {
        let site = site.with(3, |report| report.behind = 1);
        site.without(2).after(REPLACE_AFTER).replaces(2, 4)
    });
    check("waits-for-retired", |site| {
        site.retiring(2).without(2).after(0).replaces(2, 4)
    });
}

#[test]
fn nothing_moves_without_a_leader() {
    check("plans-without-leader", |site| {
        site.retiring(0).leaderless().step().is_none()
    });
    check("waits-without-majority", |site| {
        let site = site.without(1).without(2).leaderless();
        !site.view().is_handing_over(&id(0))
    });
}

#[test]
fn only_a_spare_that_has_long_been_gone_is_forgotten() {
    check("forgets-at-once", |site| {
        site.without(4).after(FORGET_AFTER / 2).step().is_none()
    });
    check("forgets-running", |site| {
        let site = site.with(4, |report| report.is_broken = true);
        site.after(FORGET_AFTER).step().is_none()
    });
}

#[test]
fn a_new_outage_gets_the_whole_wait() {
    check("counts-full-as-missing", |site| {
        let site = site
            .with(2, |report| report.is_full = true)
            .after(REPLACE_AFTER);
        site.without(2).after(0).step().is_none()
    });
    for is_seen in [false, true] {
        check("timers-never-end", |site| {
            let site = site.without(2).after(REPLACE_AFTER - 1_000);
            let reports = site.reports.clone();
            // Either a voter reaches the server, or too few answer for long.
            let site = if is_seen {
                site.with(0, |report| report.reaches.push(id(2))).after(0)
            } else {
                site.without(1).after(15_000)
            };
            Site { reports, ..site }.after(2_000).step().is_none()
        });
    }
}

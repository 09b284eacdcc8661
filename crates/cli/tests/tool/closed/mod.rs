//! Tries every way into a network, as every kind of visitor that must stay outside, and as one that must get in.
//!
//! Each node is a process that takes its settings from the environment. A runtime directory of its own makes a process
//! another user to the library. Only HTTP looks at the Unix user, so those requests come from another one, which needs root.

mod host;
mod site;
mod visitor;
mod ways;

use {
    Setting::{Credentials, Key, Nothing, Open},
    User::{Other, Same},
    site::Site,
    std::thread,
    testkit::NETWORK_KEY,
    ways::Way,
};

const TEST: &str = "closed::every_way_in_is_closed_to_whoever_is_not_admitted";
const OTHER_KEY: &str = "9d03b7e15a6c48f2d1e07b39c5a4f8620b7d1e93a5c6084f2e9b1d7a3c50f648";

/// What decides whom a node admits.
#[derive(Clone, Copy, Debug)]
enum Setting {
    Nothing,
    /// An open visitor refuses nobody, so only the host's checks keep it out.
    Open,
    Key(&'static str),
    /// The arguments of `mosaik credentials issue`. Only the service `granted` has grants.
    Credentials(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum User {
    Same,
    Other,
}

/// How far a visitor gets.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// It is refused as a node, and both sides give a reason with this text.
    Outside(&'static str),
    /// It joins the network, and each object refuses it.
    Ungranted,
    Admitted,
    /// It is admitted to everything but inspection, which no grant gives.
    Granted,
}

#[derive(Clone, Copy, Debug)]
struct Visitor(&'static str, User, Setting, Outcome);

const NO_KEY: Outcome = Outcome::Outside("network key");
const NO_FILE: Outcome = Outcome::Outside("credentials");

/// The host's setting, and its visitors.
const TABLE: [(Setting, &[Visitor]); 3] = [
    (
        Nothing,
        &[
            Visitor("stranger", Other, Open, NO_KEY),
            Visitor("other-user", Other, Nothing, NO_KEY),
            Visitor("wrong-key", Other, Key(OTHER_KEY), NO_KEY),
            Visitor("same-user", Same, Nothing, Outcome::Admitted),
        ],
    ),
    (
        Key(NETWORK_KEY),
        &[
            Visitor("stranger", Other, Open, NO_KEY),
            Visitor("other-user", Other, Nothing, NO_KEY),
            Visitor("wrong-key", Other, Key(OTHER_KEY), NO_KEY),
            Visitor("same-user", Same, Nothing, NO_KEY),
            Visitor("right-key", Other, Key(NETWORK_KEY), Outcome::Admitted),
        ],
    ),
    (
        Credentials("--server"),
        &[
            Visitor("stranger", Other, Open, NO_FILE),
            Visitor("same-user", Same, Nothing, NO_FILE),
            Visitor(
                "guest",
                Other,
                Credentials("--service guest"),
                Outcome::Ungranted,
            ),
            Visitor(
                "granted",
                Other,
                Credentials("--service granted"),
                Outcome::Granted,
            ),
            Visitor(
                "admin",
                Other,
                Credentials("--admin ada"),
                Outcome::Admitted,
            ),
        ],
    ),
];

impl Visitor {
    const fn is_control(self) -> bool {
        matches!(self.3, Outcome::Admitted | Outcome::Granted)
    }

    fn may_use(self, way: Way, host: Setting) -> bool {
        let Self(_, user, _, outcome) = self;
        // Without credentials, a gateway acts for its own user, and for nobody else.
        if way == Way::Http && !matches!(host, Credentials(_)) {
            return user == Same;
        }
        match outcome {
            Outcome::Outside(_) => false,
            Outcome::Ungranted => matches!(way, Way::Discovery | Way::Gossip),
            Outcome::Granted => way != Way::Inspection,
            Outcome::Admitted => true,
        }
    }
}

#[test]
fn every_way_in_is_closed_to_whoever_is_not_admitted() {
    host::run_if_asked();
    visitor::run_if_asked();
    thread::scope(|scope| {
        for (setting, visitors) in TABLE {
            scope.spawn(move || check(setting, visitors));
        }
    });
}

/// Most refused handles just wait. So the refused visitors come first and keep trying, and are judged only after their
/// refusals have appeared, and after the controls have used every way.
fn check(setting: Setting, visitors: &[Visitor]) {
    let mut site = Site::start(setting);
    let mut visits = Vec::new();
    for is_control in [false, true] {
        let wave = visitors
            .iter()
            .filter(|visitor| visitor.is_control() == is_control);
        let wave: Vec<_> = wave.map(|visitor| site.receive(*visitor)).collect();
        for visit in &wave {
            site.wait_for_outcome(visit);
        }
        visits.extend(wave);
    }
    for visit in &visits {
        for way in Way::ALL {
            assert!(
                visit.visitor.may_use(way, setting) || !site.has_used(visit, way),
                "{:?} has used {way:?} of a host with {setting:?}",
                visit.visitor
            );
        }
    }
}

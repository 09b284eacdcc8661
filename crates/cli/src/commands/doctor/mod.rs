//! `mosaik doctor`: joins a network and reports which discovery step fails and how to fix it.
//!
//! The diagnosis is a pure function of [`Facts`], which are collected from a running node.

mod examine;

use {
    crate::{
        args::{NetworkArgs, parse_wait},
        failure::Failure,
        inspection::overview::{Problem, Severity},
        io::{output, shown::escape_controls, units},
        names,
        session::{self, interrupted},
    },
    clap::Args,
    core::time::Duration,
    examine::examine,
    mosaik::{
        NetworkId, PeerId,
        discovery::{Attempt, DhtStatus, FoundBy, Obstacle, SeedStatus},
        inspect::problem_kind,
        iroh::EndpointAddr,
        network::{Audience, Preset, keys::HOW_TO_SHARE},
    },
    serde_json::json,
    std::{
        collections::{BTreeMap, BTreeSet},
        io::{self, Write},
    },
};

pub(crate) const HELP: &str = "\
Joins the network as a separate node. Run it on both machines while your programs are running.
Give it your programs' key or credentials. Unlike most commands, it then defaults to their preset.

Exits with 0 if at least one peer was reached, including every peer given with --peer, unless a data
directory of the network on this machine is unserved, or its clients here reach no server.";

/// Advice for a peer whose address is unknown.
const LOCATE: &str = "If the peer is running, give its address: --peer ID@HOST:PORT";
/// Advice for a peer that only others reach.
const ANNOUNCE: &str = "Other nodes know the peer. Behind NAT or a published port, it needs --external-address or a relay";
/// Lists of addresses, networks and peers are truncated to this length.
const MAX_LISTED: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// How long to search for peers.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "15", value_parser = parse_wait)]
    pub(crate) wait: Duration,
    /// Print the diagnosis as one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Joins the network and prints the diagnosis.
pub(crate) async fn run(args: DoctorArgs) -> Result<(), Failure> {
    let seeds = args.network.seeds()?;
    let network = session::start(args.network.builder_of_programs(Vec::new())?).await?;
    let facts = tokio::select! {
        facts = examine(&network, &args, &seeds) => Ok(facts),
        () = output::reader_left() => Err(Failure::unread()),
        () = interrupted() => Err(Failure::interrupted()),
    };
    network.close().await;
    let diagnosis = diagnose(&facts?);
    let mut out = io::stdout().lock();
    if args.json {
        writeln!(out, "{}", diagnosis.as_json())?;
    } else {
        diagnosis.write(&mut out)?;
    }
    out.flush()?;
    diagnosis
        .is_healthy
        .ok_or_else(|| Failure::new(diagnosis.conclusion))
}

#[derive(Clone, Debug)]
struct Facts {
    name: String,
    id: NetworkId,
    preset: Preset,
    audience: Audience,
    own: EndpointAddr,
    /// The peers in the catalog.
    known: BTreeSet<PeerId>,
    /// The peers that have answered this node.
    reached: BTreeSet<PeerId>,
    relayed: BTreeSet<PeerId>,
    seeds: Vec<SeedStatus>,
    /// Peers named with `--peer`.
    wanted: Vec<PeerId>,
    attempts: Vec<Attempt>,
    dht: DhtStatus,
    /// Relays given with `--relay`.
    relays: Vec<String>,
    /// The relay that has admitted this node. `own` lists a relay even if it refuses the node.
    connected_relay: Option<String>,
    /// The relays that this node has failed to use, each with the reason.
    failed_relays: Vec<String>,
    /// The user's other nodes on this machine, grouped by network.
    here: BTreeMap<NetworkId, BTreeSet<PeerId>>,
    /// What `mosaik inspect` says of data that nobody serves, and of servers that it has not seen.
    unseen: Vec<Problem>,
}

impl Facts {
    fn is_healthy(&self) -> bool {
        !self.reached.is_empty()
            && self.wanted.iter().all(|peer| self.reached.contains(peer))
            && self.failed_seed().is_none()
    }

    /// Returns a seed without an id at which some node was not reached.
    fn failed_seed(&self) -> Option<&SeedStatus> {
        self.seeds
            .iter()
            .find(|it| it.seed.id().is_none() && (it.peers.is_empty() || it.problem.is_some()))
    }

    /// Returns whether the search can stop, because it succeeded or every `--peer` has answered.
    fn is_certain(&self) -> bool {
        let refuses = |peer: &PeerId| {
            let mut attempts = self.attempts.iter();
            let attempt = attempts.find(|attempt| attempt.address.id == *peer);
            let obstacle = attempt.and_then(|attempt| attempt.obstacle.as_ref());
            obstacle.is_some_and(|why| !matches!(why, Obstacle::Unreachable(_)))
        };
        let mut wanted = self.wanted.iter();
        self.is_healthy()
            || !self.wanted.is_empty()
                && wanted.all(|peer| self.reached.contains(peer) || refuses(peer))
    }

    /// Returns whether a relay may still admit this node.
    fn awaits_relay(&self) -> bool {
        // One failure stands for all public relays, which are reached in the same way.
        let expected = self
            .relays
            .len()
            .max(usize::from(self.preset == Preset::Internet));
        self.connected_relay.is_none() && self.failed_relays.len() < expected
    }

    fn found_by(&self, way: FoundBy) -> usize {
        let attempts = self.attempts.iter();
        attempts.filter(|attempt| attempt.found_by == way).count()
    }

    const fn leaves_the_machine(&self) -> bool {
        matches!(self.preset, Preset::Lan | Preset::Internet)
    }

    fn has_outside_address(&self) -> bool {
        self.own.ip_addrs().any(|at| !at.ip().is_loopback())
    }

    /// Looks for a network on this machine whose name differs only in case or separators.
    fn similar_name(&self) -> Option<String> {
        let usual = self.name.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut letters = usual.chars();
        let first = letters.next().into_iter().flat_map(char::to_uppercase);
        let capital: String = first.chain(letters).collect();
        let cases = [
            usual.to_lowercase(),
            usual.to_uppercase(),
            capital,
            usual.clone(),
        ];
        let spaced = cases.iter().flat_map(|name| {
            let spaces = [" ", "-", "_", ""].into_iter();
            spaces.map(|space| name.replace([' ', '-', '_'], space))
        });
        // Also try the name with the invisible characters that editors and shells tend to add.
        let around = [
            ("", " "),
            ("", "\n"),
            ("", "\r"),
            ("", "\r\n"),
            ("\u{feff}", ""),
        ];
        let saved = around.map(|(before, after)| format!("{before}{usual}{after}"));
        let mut variants = cases.iter().cloned().chain(spaced).chain(saved);
        variants.find(|variant| {
            let id = NetworkId::from(variant.as_str());
            id != self.id && self.here.contains_key(&id)
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Works,
    /// The step found no peers, which is not necessarily a fault.
    Nothing,
    Fails,
    /// The step is disabled.
    Off,
}

#[derive(Debug)]
struct Step {
    name: &'static str,
    state: State,
    text: String,
}

#[derive(Debug)]
struct Diagnosis {
    is_healthy: bool,
    reached: Vec<String>,
    steps: Vec<Step>,
    conclusion: String,
}

fn diagnose(facts: &Facts) -> Diagnosis {
    let mut steps = vec![
        look_at_name(facts),
        step("admits", State::Works, facts.audience.to_string()),
        look_at_own_addresses(facts),
        look_at_machine(facts),
        look_at_multicast(facts),
        look_at_dht(facts),
        look_at_relay(facts),
    ];
    steps.extend(facts.seeds.iter().map(look_at_seed));
    steps.extend(look_at_peers(facts));
    steps.extend(facts.unseen.iter().map(look_at_unseen));
    let unserved = facts
        .unseen
        .iter()
        .find(|problem| problem.severity == Severity::Error);
    let conclusion = match unserved {
        Some(problem) if facts.is_healthy() => look_at_unseen(problem).text,
        _ => conclude(facts),
    };
    Diagnosis {
        is_healthy: facts.is_healthy() && unserved.is_none(),
        reached: facts.reached.iter().map(ToString::to_string).collect(),
        steps,
        conclusion,
    }
}

fn step(name: &'static str, state: State, text: impl Into<String>) -> Step {
    let text = text.into();
    Step { name, state, text }
}

fn look_at_unseen(problem: &Problem) -> Step {
    let name = if problem.kind == problem_kind::UNSERVED_DATA {
        "data"
    } else {
        "servers"
    };
    let state = match problem.severity {
        Severity::Error => State::Fails,
        Severity::Warning => State::Nothing,
    };
    let text = format!(
        "{}: {}. {}",
        problem.subject, problem.detail, problem.remedy
    );
    step(name, state, text)
}

fn look_at_name(facts: &Facts) -> Step {
    let shown = names::shown(&facts.name);
    let text = format!("{shown} is the network {}", &facts.id.to_string()[..16]);
    match names::oddity(&facts.name) {
        Some(oddity) => step("name", State::Fails, format!("{text}; {oddity}")),
        None => step("name", State::Works, text),
    }
}

fn look_at_own_addresses(facts: &Facts) -> Step {
    let name = "own addresses";
    let listed = some_of(facts.own.ip_addrs());
    match (facts.has_outside_address(), facts.leaves_the_machine()) {
        (true, _) => step(name, State::Works, listed),
        (false, true) => step(
            name,
            State::Fails,
            format!("{listed}: this machine has no network connection"),
        ),
        (false, false) => {
            let text = format!(
                "{listed}: the preset {} only reaches this machine",
                facts.preset
            );
            step(name, State::Works, text)
        }
    }
}

fn look_at_machine(facts: &Facts) -> Step {
    let name = "same machine";
    if facts.preset == Preset::Isolated {
        return step(name, State::Off, "not used with the preset isolated");
    }
    let found = facts.here.get(&facts.id).map_or(0, BTreeSet::len);
    if found > 0 {
        return step(
            name,
            State::Works,
            format!("{} of this network", counted(found)),
        );
    }
    let text = "none of your programs on this machine is in this network";
    if let Some(other) = facts.similar_name() {
        let text = format!("{text}, but one is in the similarly named network {other:?}");
        return step(name, State::Fails, text);
    }
    if facts.here.is_empty() {
        step(name, State::Nothing, text)
    } else {
        let others = some_of(facts.here.keys().map(|id| id.to_string()[..16].to_owned()));
        let text = format!("{text}; there are programs in other networks: {others}");
        step(name, State::Nothing, text)
    }
}

fn look_at_multicast(facts: &Facts) -> Step {
    let name = "multicast DNS";
    if !facts.leaves_the_machine() {
        let text = format!("not used with the preset {}", facts.preset);
        return step(name, State::Off, text);
    }
    match facts.found_by(FoundBy::Multicast) {
        0 if !facts.reached.is_empty() => step(
            name,
            State::Nothing,
            "no answer came before the peers were reached; they may have found this node first",
        ),
        0 => step(
            name,
            State::Nothing,
            "no peer on the local network answered. Guest and data centre networks often block \
             multicast; in that case, use --peer HOST:PORT",
        ),
        found => step(name, State::Works, format!("{} answered", counted(found))),
    }
}

fn look_at_dht(facts: &Facts) -> Step {
    let name = "DHT";
    let dht = &facts.dht;
    if !dht.is_used {
        return step(
            name,
            State::Off,
            "not used with this preset and these options",
        );
    }
    if let Some(problem) = &dht.problem {
        return step(name, State::Fails, problem.clone());
    }
    if dht.looked_at.is_none() {
        return step(name, State::Fails, "no answer yet; try a longer --wait");
    }
    let published = match (dht.published_at, dht.has_address) {
        (Some(_), _) => "this node is published there",
        (None, true) => "this node is not published there yet",
        (None, false) => {
            "this node has nothing to publish: it has no relay and no known public address"
        }
    };
    match dht.peers.len() {
        0 => {
            let text = format!("reachable, but lists no other node of this network; {published}");
            step(name, State::Nothing, text)
        }
        found => step(
            name,
            State::Works,
            format!("{} found; {published}", counted(found)),
        ),
    }
}

fn look_at_relay(facts: &Facts) -> Step {
    let name = "relay";
    if let Some(relay) = &facts.connected_relay {
        return step(name, State::Works, relay);
    }
    if !facts.relays.is_empty() && !facts.failed_relays.is_empty() {
        return step(name, State::Fails, facts.failed_relays.join(". "));
    }
    if !facts.relays.is_empty() {
        let text = format!(
            "{}: no answer. Check that a relay is running there, and whether it uses http or https",
            some_of(&facts.relays)
        );
        return step(name, State::Fails, text);
    }
    if facts.preset == Preset::Internet {
        let example = facts.failed_relays.first().map(|why| format!(" ({why})"));
        let text = format!(
            "no relay answered{}. Check the internet connection, and look for a login page \
             (captive portal). If this network has a proxy, set HTTPS_PROXY",
            example.unwrap_or_default()
        );
        return step(name, State::Fails, text);
    }
    step(name, State::Off, "not used with this preset")
}

fn look_at_seed(status: &SeedStatus) -> Step {
    let (state, text) = match (&status.problem, status.peers.len()) {
        (Some(problem), _) => (State::Fails, problem.clone()),
        (None, 0) => (State::Fails, "no answer yet".to_owned()),
        (None, found) => (State::Works, format!("{} answered", counted(found))),
    };
    step("seed", state, format!("{}: {text}", status.seed))
}

/// Returns diagnostic steps for unreached and relayed peers, and for peers given with `--peer`.
fn look_at_peers(facts: &Facts) -> Vec<Step> {
    let mut steps = Vec::new();
    for attempt in &facts.attempts {
        let peer = attempt.address.id;
        let is_wanted = facts.wanted.contains(&peer);
        if facts.reached.contains(&peer) {
            if facts.relayed.contains(&peer) && (is_wanted || steps.len() < MAX_LISTED) {
                steps.push(step(
                    "peer",
                    State::Works,
                    format!("{peer} is reachable, but only through a relay"),
                ));
            } else if is_wanted {
                steps.push(step("peer", State::Works, format!("{peer} is reachable")));
            }
            continue;
        }
        if steps.len() >= MAX_LISTED && !is_wanted {
            continue;
        }
        if has_no_address(attempt) {
            let text = format!("no address is known for {peer}. {LOCATE}");
            steps.push(step("peer", State::Fails, text));
            continue;
        }
        let at = some_of(attempt.address.ip_addrs());
        let text = match &attempt.obstacle {
            Some(obstacle @ Obstacle::Unreachable(_)) if facts.known.contains(&peer) => {
                format!("{peer} at {at}: {obstacle}. {ANNOUNCE}")
            }
            Some(obstacle) => format!("{peer} at {at}: {obstacle}. {}", advice(obstacle)),
            None if facts.known.contains(&peer) => {
                format!("{peer} at {at}: no answer yet. {ANNOUNCE}")
            }
            None => format!("{peer} at {at}: no answer yet"),
        };
        steps.push(step("peer", State::Fails, text));
    }
    steps
}

fn has_no_address(attempt: &Attempt) -> bool {
    let is_unreachable = matches!(attempt.obstacle, Some(Obstacle::Unreachable(_)));
    is_unreachable && attempt.address.is_empty()
}

fn advice(obstacle: &Obstacle) -> &'static str {
    match obstacle {
        // The TLS handshake showed a key that does not match the expected id.
        Obstacle::Unreachable(why) if why.contains("UnknownIssuer") => {
            "A different node answers at this address; check the peer id"
        }
        Obstacle::Unreachable(_) => {
            "Check that the peer is running. If a firewall blocks UDP, both nodes need a relay"
        }
        Obstacle::OtherNetwork => "Use exactly the same network name on both nodes",
        Obstacle::OtherRelease => "Stop all nodes, and start them with one release of mosaik",
        Obstacle::OtherKey => {
            "Give both nodes the same key, with --network-key-file or MOSAIK_NETWORK_KEY_FILE"
        }
        Obstacle::OtherUser => HOW_TO_SHARE,
        Obstacle::TicketRefusedHere(_) => "Give the peer a ticket that this network accepts",
        Obstacle::TicketRefusedThere => {
            "The peer requires a valid ticket (--ticket); its log gives the reason for the refusal"
        }
        Obstacle::Clocks { .. } => "Synchronize the clocks of both machines",
        _ => "Check that both nodes run the same version",
    }
}

fn conclude(facts: &Facts) -> String {
    let reached = facts.reached.len();
    if facts.is_healthy() {
        return match facts.known.difference(&facts.reached).count() {
            0 => format!("reached: {}", counted(reached)),
            others => format!(
                "reached: {}; not reached: {}",
                counted(reached),
                counted(others)
            ),
        };
    }
    if let Some(seed) = facts.failed_seed() {
        return look_at_seed(seed).text;
    }
    let missing: Vec<&PeerId> = facts
        .wanted
        .iter()
        .filter(|peer| !facts.reached.contains(*peer))
        .collect();
    let mut failed = facts.attempts.iter().rev().filter(|attempt| {
        let peer = &attempt.address.id;
        !facts.reached.contains(peer) && (missing.is_empty() || missing.contains(&peer))
    });
    if let Some(attempt) = failed.clone().find(|attempt| has_no_address(attempt))
        && missing.contains(&&attempt.address.id)
    {
        return format!("no address is known for {}", attempt.address.id);
    }
    // Prefer reporting a peer that refused this node over an unreachable peer, which may
    // simply have exited.
    let obstacle = failed
        .clone()
        .filter_map(|attempt| Some((attempt.address.id, attempt.obstacle.as_ref()?)))
        .min_by_key(|(_, obstacle)| matches!(obstacle, Obstacle::Unreachable(_)));
    if let Some((peer, obstacle)) = obstacle {
        let elsewhere = facts.here.iter().find(|(_, peers)| peers.contains(&peer));
        if let (Obstacle::OtherNetwork, Some((other, _))) = (obstacle, elsewhere) {
            return format!(
                "{peer} is in the network {other}, but the given name maps to {}",
                facts.id
            );
        }
        return format!("{peer} was not reached: {obstacle}");
    }
    if let Some(other) = facts.similar_name() {
        return format!(
            "the names differ: a program on this machine uses {other:?}, but you gave {:?}",
            facts.name
        );
    }
    if let Some(attempt) = failed.next() {
        return format!("{} has not answered yet", attempt.address.id);
    }
    if let (Some(peer), true) = (missing.first(), reached > 0) {
        return format!(
            "{peer} was not found among the {} reached",
            counted(reached)
        );
    }
    if facts.leaves_the_machine() && !facts.has_outside_address() {
        return "this machine has no network connection".to_owned();
    }
    if facts.dht.problem.is_some() && facts.connected_relay.is_some() {
        return "UDP seems to be blocked here: a relay answers, but the DHT does not. No peer was \
                found"
            .to_owned();
    }
    let shown = names::shown(&facts.name);
    if facts.audience == Audience::ThisUser {
        return format!(
            "no peer was found in the network {shown} among your processes on this machine. {HOW_TO_SHARE}"
        );
    }
    format!(
        "no peer was found in the network {shown}. Check that another program is running with \
         exactly this network name and the same key or credentials, and that both use a preset that reaches the other"
    )
}

fn counted(nodes: usize) -> String {
    if nodes == 1 {
        "1 node".to_owned()
    } else {
        format!("{nodes} nodes")
    }
}

fn some_of(items: impl IntoIterator<Item: ToString>) -> String {
    let mut items = items.into_iter();
    let first = units::list(items.by_ref().take(MAX_LISTED), ", ");
    match items.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

impl Diagnosis {
    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        for step in &self.steps {
            let sign = match step.state {
                State::Works => "ok   ",
                State::Nothing => "none ",
                State::Fails => "FAILS",
                State::Off => "off  ",
            };
            writeln!(out, "{sign}  {:<14} {}", step.name, step.text)?;
        }
        if self.is_healthy {
            writeln!(out, "{}", self.conclusion)?;
        }
        Ok(())
    }

    fn as_json(&self) -> String {
        let steps = self.steps.iter().map(|step| {
            let state = match step.state {
                State::Works => "ok",
                State::Nothing => "none",
                State::Fails => "fails",
                State::Off => "off",
            };
            json!({"step": step.name, "state": state, "text": step.text})
        });
        escape_controls(&json!({
            "ok": self.is_healthy,
            "conclusion": self.conclusion,
            "reached": self.reached,
            "steps": steps.collect::<Vec<_>>(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik::SecretKey};

    fn peer(n: u8) -> PeerId {
        SecretKey::from_bytes(&[n; 32]).public()
    }

    /// Returns the facts of a node that has a LAN address and a relay but has found no peers.
    fn facts() -> Facts {
        let own = EndpointAddr::new(peer(0)).with_ip_addr(([192, 168, 1, 7], 1).into());
        let mut dht = DhtStatus::default();
        dht.is_used = true;
        dht.looked_at = Some(std::time::SystemTime::UNIX_EPOCH.into());
        Facts {
            name: "weather".to_owned(),
            id: NetworkId::from("weather"),
            preset: Preset::Internet,
            audience: Audience::KeyHolders,
            own,
            known: BTreeSet::new(),
            reached: BTreeSet::new(),
            relayed: BTreeSet::new(),
            seeds: Vec::new(),
            wanted: Vec::new(),
            attempts: Vec::new(),
            dht,
            relays: Vec::new(),
            connected_relay: Some("https://relay.example.org/".to_owned()),
            failed_relays: Vec::new(),
            here: BTreeMap::new(),
            unseen: Vec::new(),
        }
    }

    fn failed(n: u8, obstacle: Obstacle) -> Attempt {
        let address = EndpointAddr::new(peer(n)).with_ip_addr(([10, 0, 0, n], 1).into());
        let mut attempt = Attempt::new(address, FoundBy::Dht);
        attempt.obstacle = Some(obstacle);
        attempt
    }

    fn concludes(facts: &Facts, parts: &[&str]) {
        let diagnosis = diagnose(facts);
        let conclusion = &diagnosis.conclusion;
        assert!(!diagnosis.is_healthy);
        for part in parts {
            assert!(conclusion.contains(part), "{part}: {conclusion}");
        }
    }

    #[test]
    fn diagnosis_distinguishes_the_causes() {
        concludes(&facts(), &["no peer was found in the network weather"]);
        let mut blocked = facts();
        blocked.dht.problem = Some("no DHT node answers".to_owned());
        concludes(&blocked, &["UDP seems to be blocked"]);
        let mut offline = facts();
        offline.own = EndpointAddr::new(peer(0)).with_ip_addr(([127, 0, 0, 1], 1).into());
        concludes(&offline, &["no network connection"]);
        let date = |seconds| {
            let date = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
            date.into()
        };
        let clocks = Obstacle::Clocks {
            theirs: date(0),
            ours: date(3_600),
        };
        let refused = Obstacle::TicketRefusedHere("it has expired".to_owned());
        for (obstacle, parts) in [
            (
                Obstacle::Unreachable("timed out".to_owned()),
                &["no connection"][..],
            ),
            (Obstacle::OtherNetwork, &["another name"]),
            (refused, &["ticket", "it has expired"]),
            (clocks, &["1970-01-01T00:00:00Z", "1970-01-01T01:00:00Z"]),
        ] {
            let mut found = facts();
            // The conclusion must report the refusal rather than the unreachable peer.
            let gone = Obstacle::Unreachable("gone".to_owned());
            found.attempts = vec![
                failed(1, gone.clone()),
                failed(2, obstacle),
                failed(3, gone),
            ];
            found.wanted = vec![peer(2)];
            concludes(&found, parts);
            found.wanted.clear();
            if !parts.contains(&"no connection") {
                concludes(&found, parts);
            }
        }
    }

    #[test]
    fn diagnosis_is_healthy_when_all_wanted_peers_are_reached() {
        let mut facts = facts();
        facts.reached.insert(peer(1));
        assert!(diagnose(&facts).is_healthy);
        facts.wanted = vec![peer(1), peer(2)];
        concludes(&facts, &["was not found among the 1 node"]);
        facts.reached.insert(peer(2));
        assert!(diagnose(&facts).is_healthy);
    }

    #[test]
    fn similar_network_names_are_reported() {
        for (given, used) in [
            ("Weather", "weather"),
            ("weather", "Weather"),
            ("living-room", "living room"),
            ("weather", "weather\n"),
            ("Living-Room", "living room"),
        ] {
            let mut facts = facts();
            (facts.name, facts.id) = (given.to_owned(), NetworkId::from(given));
            facts
                .here
                .insert(NetworkId::from(used), BTreeSet::from([peer(1)]));
            concludes(
                &facts,
                &["names differ", &format!("{given:?}"), &format!("{used:?}")],
            );
        }
    }
}

//! The arguments and parsers that several commands share.

use {
    crate::{admission::AdmissionArgs, names, session::warn},
    chrono::{DateTime, Datelike},
    clap::{
        Args, ValueHint,
        builder::{PossibleValuesParser, TypedValueParser},
    },
    core::time::Duration,
    mosaik::{
        discovery::{Location, Seed},
        iroh::RelayUrl,
        network::{Preset, environment::parse_external_address},
    },
    mosaik_toolkit::network::{Access, parse_host, parse_relay},
    std::{net::SocketAddr, path::PathBuf, time::SystemTime},
};

/// The arguments that identify a network and configure how to join it.
#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// The network's name, or its id as 64 hex digits.
    #[arg(short, long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) network: String,
    /// How far the network reaches: isolated, local, lan or internet [default: `MOSAIK_PRESET` if
    /// set, otherwise internet with a network key, and local without one; `doctor` has the library's default]
    #[arg(long, value_name = "PRESET", value_parser = preset(), hide_possible_values = true, ignore_case = true)]
    pub(crate) preset: Option<Preset>,
    #[command(flatten)]
    pub(crate) access: Access,
    /// Where to join: `HOST:PORT` for all nodes of a DNS name, or one node as `ID` or `ID@HOST:PORT`.
    /// Repeatable. Not needed between processes of the same user on one machine [default: `MOSAIK_PEERS`
    /// if set]
    #[arg(short, long = "peer", visible_alias = "peers", value_name = "PEER")]
    pub(crate) peers: Vec<Seed>,
    /// The node's UDP port [default: `MOSAIK_PORT` for a service, otherwise derived from the identity, if free]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Also announce this address, such as a container's published port. Repeatable [default:
    /// `MOSAIK_EXTERNAL_ADDRESS` for a service]
    #[arg(long, value_name = "IP:PORT", value_parser = parse_external_address)]
    pub(crate) external_address: Vec<SocketAddr>,
    /// Where this node runs, such as eu/frankfurt/a [default: `MOSAIK_LOCATION` if set]
    #[arg(long, value_name = "PATH")]
    pub(crate) location: Option<Location>,
    /// This node's name in `mosaik inspect`, `top` and `dashboard` [default: the command's name]
    #[arg(long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) node_name: Option<String>,
    /// Do not use the DHT, even if the preset does.
    #[arg(long)]
    pub(crate) no_dht: bool,
    /// A node of a private DHT to use instead of BitTorrent's. Repeatable. Never name a node of
    /// a public DHT: with this option, private IP addresses are published too.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "no_dht", value_parser = parse_host)]
    pub(crate) private_dht: Vec<String>,
    /// A relay for peers that cannot be reached directly. Replaces the preset's relays. Repeatable.
    /// Relays are reached through the proxy in `HTTPS_PROXY`, unless `NO_PROXY` lists them.
    #[arg(long = "relay", value_name = "URL", value_parser = parse_relay)]
    pub(crate) relays: Vec<RelayUrl>,
    /// A file with the access token, such as a ticket, for the relays given with --relay.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "relays")]
    pub(crate) relay_token: Option<PathBuf>,
    /// A PEM file with private certificate authorities to trust for relays, in addition to the
    /// public ones [default: `MOSAIK_RELAY_CA` if set]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) relay_ca: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) admission: AdmissionArgs,
}

/// The addresses of a node through which others join.
#[derive(Debug, Args)]
pub(crate) struct ListenArgs {
    /// Listen only on this address. Repeatable.
    #[arg(long, value_name = "ADDRESS:PORT", conflicts_with = "port")]
    pub(crate) listen: Vec<SocketAddr>,
}

/// The `--timeout` option.
#[derive(Debug, Args)]
pub(crate) struct TimeoutArgs {
    /// Give up after waiting this long without progress: `10`, `500ms`, `2m` [default: never]
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    pub(crate) timeout: Option<Duration>,
}

fn parse_timeout(text: &str) -> Result<Duration, &'static str> {
    match parse_wait(text)? {
        Duration::ZERO => Err("the timeout must be positive; omit --timeout to wait indefinitely"),
        time => Ok(time),
    }
}

/// Parses a duration such as `500ms` or `1h30m`. See [`parse_span`].
pub(crate) fn parse_time(text: &str) -> Result<Duration, &'static str> {
    parse_span(text).map(|span| span.time)
}

/// Parses how long the command itself waits. Only here does a bare number mean seconds, because a
/// wait that is too short changes nothing.
pub(crate) fn parse_wait(text: &str) -> Result<Duration, &'static str> {
    add_units(text).map(|span| span.time)
}

/// A duration from the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) time: Duration,
    /// Whether the user may have meant a longer time.
    pub(crate) is_ambiguous: bool,
}

/// Refuses a bare number other than 0. Taking hours or days for seconds would remove data early.
pub(crate) fn parse_span(text: &str) -> Result<Span, &'static str> {
    let span = add_units(text)?;
    if !span.time.is_zero() && text.trim().parse::<f64>().is_ok() {
        return Err("the time needs a unit, as in 90s, 30m, 12h or 7d");
    }
    Ok(span)
}

/// Warns of `6M` and `1h30`, which keep their meaning because scripts may rely on it.
fn add_units(text: &str) -> Result<Span, &'static str> {
    let text = text.trim();
    let (mut rest, mut all, mut doubts) = (text, 0.0, Vec::new());
    loop {
        let letters = |letter: char| letter.is_ascii_alphabetic();
        let (number, after) = rest.split_at(rest.find(letters).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|at| !letters(at)).unwrap_or(after.len()));
        let seconds = match unit.to_ascii_lowercase().as_str() {
            "" | "s" => 1.0,
            "ms" => 1e-3,
            "m" | "min" => 60.0,
            "h" => 3_600.0,
            "d" => 86_400.0,
            _ => return Err("the units are ms, s, m, h and d"),
        };
        match unit {
            "M" => doubts
                .push("`M` means minutes, not months; write `m` for minutes, or days as in 30d"),
            "" if rest != text => {
                doubts.push("the last number means seconds; give it a unit, as in 1h30m");
            }
            _ => {}
        }
        let number: Result<f64, _> = number.trim().parse();
        let number = number.ok().filter(|number| *number >= 0.0);
        all += number.map_or(f64::INFINITY, |number| number * seconds);
        rest = after.trim_start();
        if rest.is_empty() {
            break;
        }
    }
    if (0.0..=1e9).contains(&all) {
        for doubt in &doubts {
            warn(format_args!(
                "warning: {text:?} is {all} s, because {doubt}"
            ));
        }
        Ok(Span {
            time: Duration::from_secs_f64(all),
            is_ambiguous: !doubts.is_empty(),
        })
    } else {
        Err("expected a duration such as 10s, 500ms, 2m or 1h30m")
    }
}

/// Parses a date and time with a zone, as in RFC 3339 or as this tool, `date` and databases print it.
pub(crate) fn parse_instant(text: &str) -> Option<SystemTime> {
    let text = text
        .trim()
        .to_ascii_uppercase()
        .replace("UTC", "Z")
        .replace('T', " ");
    let relaxed = ["%F %T%.f %#z", "%F %R %#z"]
        .into_iter()
        .find_map(|format| DateTime::parse_from_str(&text, format).ok())
        // `31-01-26` must not be read as the year 31.
        .filter(|time| (1_000..10_000).contains(&time.year()));
    DateTime::parse_from_rfc3339(&text)
        .ok()
        .or(relaxed)
        .map(SystemTime::from)
}

/// Parses a preset from a fixed list of names, so that shells can complete them.
fn preset() -> impl TypedValueParser<Value = Preset> {
    let names = PossibleValuesParser::new(["isolated", "local", "lan", "internet"]);
    names.try_map(|name| name.parse::<Preset>())
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::commands::{Cli, Command},
        clap::{CommandFactory, Parser},
        mosaik::SecretKey,
    };

    fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(line.split('|')).map(|cli| cli.command)
    }

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_limit_on_stored_bytes_takes_units() {
        for command in ["server|--data-dir|d", "limit|p*", "topic|configure|t"] {
            let limit = |size| parse(&format!("mosaik|{command}|-n|a|--max-bytes|{size}"));
            for size in ["4294967296", "4GiB", " 500 mb"] {
                assert!(limit(size).is_ok(), "{command} {size}");
            }
            assert!(limit("4 gigs").is_err(), "{command}");
        }
        assert!(parse("mosaik|server|--data-dir|d|-n|a|--max-bytes|0").is_err());
    }

    #[test]
    fn frames_option_takes_an_optional_size() {
        let frames = |line: &str| match parse(line) {
            Ok(Command::Pub(args)) => Ok((args.frames, args.stream)),
            Ok(_) => unreachable!("it is a pub"),
            Err(error) => Err(error.kind()),
        };
        assert_eq!(frames("mosaik|pub|-n|a|s"), Ok((None, "s".into())));
        assert_eq!(
            frames("mosaik|pub|-n|a|--frames|s"),
            Ok((Some(65_536), "s".into()))
        );
        assert_eq!(
            frames("mosaik|pub|-n|a|--frames=100|s"),
            Ok((Some(100), "s".into()))
        );
        assert!(frames("mosaik|pub|-n|a|--frames=0|s").is_err());
        assert!(frames("mosaik|pub|-n|a|--frames=99999999|s").is_err());
    }

    #[test]
    fn a_selection_error_points_at_its_column() {
        let error = parse("mosaik|sub|-n|a|s|--where|n > ")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("column 5") && error.contains("\n  n > \n      ^"),
            "{error}"
        );
    }

    #[test]
    fn beacons_take_the_documented_options() {
        let id = SecretKey::from_bytes(&[0; 32]).public();
        let line = format!(
            "mosaik|beacon|-n|a|--identity-file|a.id|-p|{id}|--peers|{id}@127.0.0.1:9|-t|x|--no-relay"
        );
        let Ok(Command::Beacon(args)) = parse(&line) else {
            panic!("not a beacon: {line}")
        };
        assert_eq!(args.tags, ["x"]);
        assert!(args.no_relay);
        assert_eq!(args.network.admission.identity.file(), Some("a.id".into()));
        let peers: Vec<_> = args
            .network
            .peers
            .iter()
            .map(|it| (it.id(), it.host()))
            .collect();
        assert_eq!(peers, [(Some(id), None), (Some(id), Some("127.0.0.1:9"))]);
        assert!(parse("mosaik|beacon|-n|a|-p|nobody").is_err());
        assert!(parse(&format!("mosaik|beacon|-n|a|-p|{id}@localhost:4433")).is_ok());
        for wrong in ["localhost", ":1", "localhost:http", "localhost:99999"] {
            assert!(parse(&format!("mosaik|beacon|-n|a|-p|{id}@{wrong}")).is_err());
        }
        assert!(parse("mosaik|beacon|-n|a|--preset|wan").is_err());
    }

    #[test]
    fn old_option_names_still_work() {
        assert!(parse("mosaik|peers|-n|a|--wait|0.5").is_ok());
    }

    #[test]
    fn empty_values_are_refused() {
        for wrong in [
            "mosaik|sub|-n||s",
            "mosaik|sub|-n|a| ",
            "mosaik|pub|-n|a|",
            "mosaik|beacon|-n|a|-t|",
        ] {
            let error = parse(wrong).expect_err(wrong).to_string();
            assert!(error.contains("empty"), "{wrong}: {error}");
        }
    }

    #[test]
    fn waits_take_an_optional_unit() {
        for (text, millis) in [
            ("2", 2_000),
            ("0.5", 500),
            ("500ms", 500),
            ("1.5 s", 1_500),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("1h30m", 5_400_000),
            ("1H 5 min", 3_900_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(
                parse_wait(text),
                Ok(Duration::from_millis(millis)),
                "{text}"
            );
        }
        for wrong in [
            "", "s", "-1", "1y", "nan", "inf", "1e99", "2,5", "1h-5m", "h5",
        ] {
            assert!(parse_wait(wrong).is_err(), "{wrong}");
        }
    }
}

//! `mosaik demo`: several nodes in one process find each other on loopback, and one streams
//! readings to the others. Three consumers form a group that counts the readings, and its leader is
//! killed during the run. The producer also records its progress in a map that all nodes share.
//! Meanwhile, three servers lose one of their number for good, and a blank one replaces it.
//!
//! `nodes`, `group`, `map` and `repair` run the workload, `runtime` makes nodes killable, and `reading`
//! verifies delivery. `board` holds the statistics, and `view` draws them on
//! the `screen`. With `--dashboard`, the nodes are inspected like those of any program.

mod board;
mod group;
mod map;
mod nodes;
mod reading;
mod repair;
mod runtime;
mod screen;
#[cfg(feature = "tui")]
mod view;

use {
    crate::{
        commands::dashboard::Server,
        failure::Failure,
        inspection::Watcher,
        io::{output, units},
        session::{interrupted, say},
    },
    board::Board,
    clap::Args,
    core::{cell::RefCell, time::Duration},
    group::GroupReport,
    mosaik_toolkit::logging::mute_warnings,
    nodes::{Nodes, Report},
    screen::Screen,
    std::io::{self, IsTerminal, Write},
    tokio::{
        sync::watch,
        time::{MissedTickBehavior, interval, timeout},
    },
};

const FRAME_INTERVAL: Duration = Duration::from_millis(100);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often plain output prints a progress line.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// Longer, so that the dashboard's URL stays on the screen.
const DASHBOARD_LINE_INTERVAL: Duration = Duration::from_secs(10);
const DEFAULT_SECONDS: u32 = 10;

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Number of nodes. One of them streams to the others.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(2..=64))]
    pub(crate) nodes: u16,
    /// How many seconds to stream [default: 10, or until interrupted with --dashboard]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) seconds: Option<u32>,
    /// Items per second; 0 means as many as possible.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) rate: u32,
    /// Print plain progress lines instead of the full-screen view.
    #[arg(long)]
    pub(crate) plain: bool,
    /// Show the nodes in a browser, as `mosaik dashboard` does. Implies --plain.
    #[arg(long)]
    pub(crate) dashboard: bool,
}

impl DemoArgs {
    pub(crate) fn draws(&self) -> bool {
        let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        let is_plain = self.plain || self.dashboard;
        cfg!(all(unix, feature = "tui")) && !is_plain && !is_dumb && std::io::stdout().is_terminal()
    }

    /// Returns how long to stream, or `None` to stream until interrupted.
    fn length(&self) -> Option<Duration> {
        let default = (!self.dashboard).then_some(DEFAULT_SECONDS);
        Some(Duration::from_secs(self.seconds.or(default)?.into()))
    }
}

/// Runs the demo. Fails unless all surviving consumers received every item in order, no count was
/// lost, all copies of the map agree, and the servers have repaired themselves without a loss.
pub(crate) async fn run(args: DemoArgs) -> Result<(), Failure> {
    let nodes = Nodes::start(usize::from(args.nodes)).await?;
    // The full-screen view tells nodes apart by two letters, for which only ids will do.
    let names = if args.dashboard {
        (0..usize::from(args.nodes)).map(nodes::name).collect()
    } else {
        nodes.short_ids()
    };
    let mut board = Board::new(args.length().unwrap_or(Duration::MAX), names);
    let report = if args.dashboard {
        show_with_dashboard(&nodes, &mut board, &args).await
    } else {
        show(&nodes, &mut board, &args).await
    };
    let outcome = report.and_then(|(report, repaired)| conclude(&board, &report).and(repaired));
    if outcome.is_ok() {
        // The nodes would warn that their state ends, and that the killed consumer missed items.
        mute_warnings();
    }
    // Ignore a timeout: closing waits for acknowledgements that the killed node never sends.
    let _ = timeout(CLOSE_TIMEOUT, nodes.close()).await;
    outcome?;
    if args.draws() {
        say!("now in two terminals: mosaik sub -n try news");
        say!("                      echo it works | mosaik pub -n try news");
    }
    Ok(())
}

/// The result of the stream, and that of the servers' repair.
type Results = (Report, Result<(), Failure>);

async fn show_with_dashboard(
    nodes: &Nodes,
    board: &mut Board,
    args: &DemoArgs,
) -> Result<Results, Failure> {
    let server = Server::bind(None).await?;
    // Written directly, so that the URL precedes the first line of progress.
    write!(io::stdout(), "{}", server.invite()?)?;
    let mut watcher = Watcher::local(Some(&nodes.network_name));
    tokio::select! {
        report = show(nodes, board, args) => report,
        Err(failure) = server.serve(&mut watcher) => Err(failure),
    }
}

/// Runs the workload and displays its progress. Restores the terminal before returning.
async fn show(nodes: &Nodes, board: &mut Board, args: &DemoArgs) -> Result<Results, Failure> {
    let mut screen = args.draws().then(Screen::open).transpose()?;
    let (stop, stopped) = watch::channel(false);
    let news = RefCell::new(Vec::new());
    let mut repairing = std::pin::pin!(repair_until(&nodes.network_name, &news, stopped.clone()));
    let mut work = std::pin::pin!(nodes.stream(args.length(), args.rate, stopped));
    let mut interrupt = std::pin::pin!(interrupted());
    let mut unread = std::pin::pin!(output::reader_left());
    let mut ticks = interval(if screen.is_some() {
        FRAME_INTERVAL
    } else if args.dashboard {
        DASHBOARD_LINE_INTERVAL
    } else {
        LINE_INTERVAL
    });
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut report, mut repaired) = (None, None);
    while report.is_none() || repaired.is_none() {
        tokio::select! {
            done = &mut work, if report.is_none() => {
                board.update(nodes.sample());
                report = Some(done?);
            }
            done = &mut repairing, if repaired.is_none() => repaired = Some(done),
            _ = ticks.tick() => {
                // The stream's figures stand still once it has ended.
                if report.is_none() {
                    board.update(nodes.sample());
                }
                if let Some(screen) = &mut screen {
                    board.repair.extend(news.take());
                    screen.draw(board)?;
                } else {
                    if report.is_none() {
                        writeln!(io::stdout(), "{}", board.line())?;
                    }
                    print_repair(&news.take())?;
                }
            }
            () = &mut unread => return Err(Failure::unread()),
            () = quit(screen.as_mut()) => { stop.send_replace(true); }
            () = &mut interrupt, if !*stop.borrow() => { stop.send_replace(true); }
        }
    }
    drop(screen);
    // These lines precede the final report, which scripts find at the end of the output.
    print_repair(&board.repair)?;
    print_repair(&news.take())?;
    Ok(report.zip(repaired).expect("both have ended"))
}

/// Resolves when the user presses a quit key. Never resolves if `screen` is `None`.
async fn quit(screen: Option<&mut Screen>) {
    match screen {
        Some(screen) => screen.quit().await,
        None => std::future::pending().await,
    }
}

/// Runs the servers' repair and adds its lines to `news`. Being stopped early is no failure.
async fn repair_until(
    network_name: &str,
    news: &RefCell<Vec<String>>,
    mut stopped: watch::Receiver<bool>,
) -> Result<(), Failure> {
    let tell = |line| news.borrow_mut().push(line);
    tokio::select! {
        repaired = Box::pin(repair::run(network_name, tell)) => repaired,
        _ = stopped.wait_for(|stopped| *stopped) => {
            tell("stopped before it was checked".to_owned());
            Ok(())
        }
    }
}

fn print_repair(lines: &[String]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    lines
        .iter()
        .try_for_each(|line| writeln!(out, "repair  {line}"))
}

/// Prints the final report, and fails if it contains a fault.
fn conclude(board: &Board, report: &Report) -> Result<(), Failure> {
    let sent = report.sent;
    let mut faults = 0;
    let mut out = io::stdout().lock();
    for (row, audit) in board.consumers().zip(&report.audits) {
        let verdict = match audit.as_ref().map(|audit| audit.verdict(sent)) {
            None => format!("killed after {} items", units::count(row.sample.items)),
            Some(Ok(())) => format!("all {} items, in order", units::count(sent)),
            Some(Err(fault)) => {
                faults += 1;
                format!("FAULTY: {fault}")
            }
        };
        writeln!(out, "{}  {verdict}", row.name)?;
    }
    if let Some(group) = &report.group {
        writeln!(out, "{}", counting(board, group))?;
    }
    writeln!(out, "{}", report.map.line())?;
    let (known, pairs) = report.acquaintance;
    let delivered: u64 = board.consumers().map(|row| row.sample.items).sum();
    let rate = delivered as f64 / report.took.as_secs_f64().max(1e-9);
    writeln!(
        out,
        "{} nodes, {known} of {pairs} pairs knew each other after {}; {} items sent, {} items/s \
         delivered",
        board.rows.len(),
        units::duration(report.acquainted_after),
        units::count(sent),
        units::scaled(rate),
    )?;
    let count_fault = report.group.as_ref().and_then(|group| group.fault.as_ref());
    match (faults, known == pairs, sent > 0) {
        (0, ..) if count_fault.is_some() => Err(Failure::lost("counts were lost")),
        (0, ..) if report.map.fault.is_some() => Err(Failure::lost("map replicas differ")),
        (0, true, true) => Ok(()),
        (0, false, _) => Err(Failure::new("not all nodes found each other")),
        (0, true, false) => Err(Failure::new("nothing was sent")),
        _ => Err(Failure::lost(format!(
            "{faults} consumers did not get everything in order"
        ))),
    }
}

/// Formats the group's line of the final report.
fn counting(board: &Board, report: &GroupReport) -> String {
    let name = |node: usize| board.rows.get(node).map_or("?", |row| row.name.as_str());
    let counted = units::count(report.counted);
    let killed = match (report.killed, report.takeover) {
        (None, _) => "its leader was not killed".to_owned(),
        (Some(killed), None) => format!("{} was killed, nobody took over", name(killed)),
        (Some(killed), Some((next, took))) => format!(
            "{} was killed, {} took over after {}",
            name(killed),
            name(next),
            units::duration(took),
        ),
    };
    let verdict = match &report.fault {
        None => "no count lost".to_owned(),
        Some(fault) => format!("FAULTY: {fault}"),
    };
    format!("group  {counted} readings counted; {killed}; {verdict}")
}

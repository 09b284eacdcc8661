//! `mosaik inspect`: prints the state of running nodes as text or JSON, or checks their health.

use {
    crate::{
        failure::Failure,
        inspection::{
            Overview, SourceArgs, Watcher,
            expected::{self, Expected},
            overview::{NodeState, Severity},
            text::{Section, Table, plans, problems, sections, summary},
        },
        io::{output, shown::print_json, units},
        session::{interrupted, say},
        terminal::{self, text},
    },
    ratatui_core::text::Line,
    std::io::{self, IsTerminal, Write},
};

pub(crate) const HELP: &str = "\
Examples:
  mosaik inspect                  problems first, then a table for each section
  mosaik inspect streams          one section in full, with nothing clipped
  mosaik inspect --json | jq .problems
  mosaik inspect -n shop --check  a health check: exits with 1 if something is wrong
  mosaik inspect --check --expect till,stock   also fails unless these two nodes answer

The command takes about a second, because it measures rates. --check gives a node that does not
answer three more seconds.
`mosaik top` and `mosaik dashboard` show the same data live.";

/// The width of the tables in a file or pipe. A list of a hundred nodes would make them unreadable.
const PIPED_TABLE_WIDTH: usize = 160;
/// How many lagging flows are listed, unless the streams are shown in full.
const LAGGING_FLOWS: usize = 10;
/// How many more overviews `--check` awaits while a node is silent. A short stall is worth showing,
/// but should not fail a health check.
const SILENCE_GRACE: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct InspectArgs {
    /// Show only this section, in full.
    #[arg(value_enum, ignore_case = true, conflicts_with_all = ["json", "check"])]
    section: Option<Section>,
    #[command(flatten)]
    source: SourceArgs,
    /// Print everything as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Print again every second, until interrupted.
    #[arg(long, conflicts_with = "check")]
    watch: bool,
    /// Print only the problems. Exit with 1 if one of them is an error, or if no node answers.
    #[arg(long)]
    check: bool,
    /// Make --check fail on warnings too.
    #[arg(long, requires = "check")]
    strict: bool,
    /// Report an error unless these nodes answer. Each is a name, six or more digits of an id, or a
    /// number of nodes. Repeat a name to expect several nodes that have it.
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    expect: Vec<Expected>,
}

pub(crate) async fn run(args: InspectArgs) -> Result<(), Failure> {
    let mut watcher = args.source.watch().await?;
    let outcome = tokio::select! {
        outcome = report(&mut watcher, &args) => outcome,
        // A check must reach its verdict even if nobody reads the output.
        () = output::reader_left(), if !args.check => Ok(()),
        () = interrupted() => args.watch.ok_or_else(Failure::interrupted),
    };
    watcher.close().await;
    outcome
}

async fn report(watcher: &mut Watcher, args: &InspectArgs) -> Result<(), Failure> {
    // The first overview has no rates.
    watcher.next().await;
    let mut overview = next(watcher, args).await;
    if args.check {
        for _ in 0..SILENCE_GRACE {
            if !overview.nodes.iter().any(|n| n.state == NodeState::Silent) {
                break;
            }
            overview = next(watcher, args).await;
        }
        let printed = print(&overview, args);
        verdict(&overview, args.strict)?;
        return Ok(printed?);
    }
    if overview.nodes.is_empty() {
        say!("no nodes found. {}", summary::NO_NODES);
    }
    print(&overview, args)?;
    if args.watch {
        loop {
            overview = next(watcher, args).await;
            print(&overview, args)?;
        }
    }
    Ok(())
}

async fn next(watcher: &mut Watcher, args: &InspectArgs) -> Overview {
    let mut overview = watcher.next().await;
    expected::check(&args.expect, &mut overview);
    overview
}

fn print(overview: &Overview, args: &InspectArgs) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if args.json {
        print_json(&serde_json::to_string(overview)?)?;
        return out.flush();
    }
    if args.section == Some(Section::Topics) && lacks_topics(overview) {
        say!("warning: the shared log has no leader, so topics may be missing or out of date");
    }
    let columns = out.is_terminal().then(|| usize::from(terminal::size().0));
    let mut lines = match args.section {
        _ if args.check => checked(overview, columns),
        Some(section) => in_full(overview, section, columns),
        None => everything(overview, columns),
    };
    if args.watch {
        lines.insert(0, format!("--- {}", summary::clock(overview)).into());
        lines.push(Line::default());
    }
    out.write_all(text::printable(&lines, terminal::has_colour()).as_bytes())?;
    out.flush()
}

/// Returns whether a shared log cannot tell its members which commands to apply.
fn lacks_topics(overview: &Overview) -> bool {
    let mut groups = overview.groups.iter();
    groups.any(|group| group.kind == "shared log" && group.leader.is_none())
}

/// Decides the outcome of `--check`. Without an answer, nothing is known to be healthy.
fn verdict(overview: &Overview, is_strict: bool) -> Result<(), Failure> {
    let mut problems = overview.problems.iter();
    let why = if overview.nodes.is_empty() {
        format!("no nodes found. {}", summary::NO_NODES)
    } else if answering(overview) == 0 {
        "no node answered".to_owned()
    } else if problems.any(|problem| is_strict || problem.severity == Severity::Error) {
        summary::problem_counts(overview).to_string()
    } else {
        return Ok(());
    };
    Err(Failure::new(format!("check failed: {why}")))
}

fn answering(overview: &Overview) -> usize {
    let nodes = overview.nodes.iter();
    nodes.filter(|node| node.state == NodeState::Up).count()
}

/// Returns the output of `--check`. `columns` is the terminal's width, if there is a terminal.
fn checked(overview: &Overview, columns: Option<usize>) -> Vec<Line<'static>> {
    let answering = answering(overview);
    if overview.problems.is_empty() && answering > 0 {
        let nodes = units::counted(answering, "node");
        return vec![format!("ok: {nodes} answered, no problems").into()];
    }
    problem_list(overview, columns)
}

/// Lists the problems, and then the remedies, so that all problems fit on the first screen. Without
/// a terminal, each takes one line, which suits `grep`.
fn problem_list(overview: &Overview, columns: Option<usize>) -> Vec<Line<'static>> {
    let limit = columns.unwrap_or(usize::MAX);
    let all = problems::ordered(overview);
    let listed = all
        .iter()
        .flat_map(|problem| problems::lines(problem, limit));
    paragraphs([listed.collect(), problems::remedies(&all, limit)])
}

fn everything(overview: &Overview, columns: Option<usize>) -> Vec<Line<'static>> {
    if overview.nodes.is_empty() && overview.problems.is_empty() {
        return Vec::new();
    }
    let limit = columns.unwrap_or(PIPED_TABLE_WIDTH);
    let table = |section: Section| table_lines(&section.table(overview), limit);
    let mut lagging = sections::flows(&overview.streams, |flow| flow.lag > 0 || flow.lost > 0);
    lagging.truncate(LAGGING_FLOWS);
    let links = summary::links(overview).map_or_default(|links| {
        text::wrap(&format!("{links} (mosaik inspect peers)").into(), limit)
    });
    paragraphs([
        text::wrap(&summary::headline(overview), limit),
        problem_list(overview, columns),
        table(Section::Nodes),
        links,
        plans::summaries(overview, limit),
        table(Section::Servers),
        table(Section::Streams),
        table_lines(&lagging, limit),
        table(Section::Functions),
        table(Section::Groups),
        table(Section::Topics),
        table(Section::Tickets),
        table(Section::Refusals),
        table(Section::Waits),
    ])
}

fn in_full(overview: &Overview, section: Section, columns: Option<usize>) -> Vec<Line<'static>> {
    let table = section.table(overview);
    let parts = match section {
        _ if overview.nodes.is_empty() && table.rows.is_empty() => return Vec::new(),
        _ if table.rows.is_empty() => return vec![format!("no {}", section.name()).into()],
        Section::Problems => return problem_list(overview, columns),
        Section::Streams => sections::flows(&overview.streams, |_| true),
        Section::Groups => sections::members(&overview.groups),
        Section::Servers => {
            return paragraphs([
                plans::summaries(overview, columns.unwrap_or(usize::MAX)),
                table_lines(&table.with_details(), usize::MAX),
                table_lines(&plans::steps(overview), usize::MAX),
            ]);
        }
        _ => Table::default(),
    };
    paragraphs([table.with_details(), parts].map(|table| table_lines(&table, usize::MAX)))
}

fn table_lines(table: &Table, limit: usize) -> Vec<Line<'static>> {
    if table.rows.is_empty() {
        Vec::new()
    } else {
        table.lines(limit)
    }
}

/// Joins the paragraphs that are not empty, with a blank line between them.
fn paragraphs(all: impl IntoIterator<Item = Vec<Line<'static>>>) -> Vec<Line<'static>> {
    let filled: Vec<_> = all.into_iter().filter(|lines| !lines.is_empty()).collect();
    filled.join(&Line::default())
}

#[cfg(test)]
mod tests {
    use {super::*, crate::inspection::text::sample};

    fn plain(lines: &[Line<'_>]) -> String {
        text::printable(lines, false)
    }

    #[test]
    fn every_kind_of_error_is_on_the_first_screen_among_many_of_one_kind() {
        let mut overview = sample::overview(100);
        let flood = vec![overview.problems[0].clone(); 50];
        overview.problems.splice(..0, flood);
        let lines = everything(&overview, Some(80));
        assert!(lines.iter().all(|line| line.width() <= 80));
        let screen = plain(&lines[..24]);
        assert!(screen.starts_with("55 errors, 3 warnings; 100 nodes (1 dead) in network plant\n"));
        for (kind, subject, gist) in sample::ERRORS {
            let expected = format!("{kind}: {subject} - {gist}");
            assert!(screen.contains(&expected), "{expected}:\n{screen}");
        }
        assert_eq!(plain(&lines).matches("Look after orders").count(), 1);
    }

    #[test]
    fn a_section_shows_what_the_summary_leaves_out() {
        let mut overview = sample::overview(5);
        overview.waits.clear();
        let all = plain(&everything(&overview, Some(80)));
        assert!(
            all.contains("10 links, 0 relayed; median RTT 250 µs"),
            "{all}"
        );
        assert!(all.contains("orders  node-000  node-001"), "{all}");
        assert!(!all.contains("WAITING FOR"), "{all}");
        for (section, expected) in [
            (Section::Nodes, overview.nodes[4].id.as_str()),
            (Section::Peers, "node-003  node-004  250 µs  direct"),
            (Section::Streams, "orders  node-000  node-004"),
            (Section::Groups, "node-002  prices  voter     missing"),
            (Section::Waits, "no waits"),
        ] {
            let full = plain(&in_full(&overview, section, Some(80)));
            assert!(full.contains(expected) && !all.contains(expected), "{full}");
        }
    }

    #[test]
    fn a_check_passes_only_if_a_node_answers_and_nothing_is_wrong() {
        let passes = |overview: &Overview| [false, true].map(|s| verdict(overview, s).is_ok());
        let mut overview = sample::overview(5);
        assert_eq!(passes(&overview), [false, false]);
        overview.problems.drain(..sample::ERRORS.len());
        assert_eq!(passes(&overview), [true, false]);
        overview.problems.clear();
        assert_eq!(passes(&overview), [true, true]);
        let output = plain(&checked(&overview, None));
        assert_eq!(output, "ok: 4 nodes answered, no problems\n");
        for node in &mut overview.nodes {
            node.state = NodeState::Uninspected;
        }
        assert_eq!(passes(&overview), [false, false]);
        assert_eq!(plain(&checked(&overview, None)), "");
        assert_eq!(passes(&Overview::default()), [false, false]);
    }
}

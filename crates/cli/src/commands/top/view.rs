//! Draws the [`State`]: a header, the tabs, the current tab's content and a help line.

use {
    super::state::{Mode, State},
    crate::{
        inspection::{
            Overview,
            overview::{Problem, Severity},
            text::{Section, Table, plans, problems, sections, summary},
        },
        terminal::text::{clip, safe, wrap},
    },
    core::slice,
    ratatui::{
        buffer::Buffer,
        style::{Style, Stylize},
        text::{Line, Span},
    },
};

/// The tables below the problems, in the order in which they get room.
const COMPACT: [Section; 9] = [
    Section::Streams,
    Section::Topics,
    Section::Functions,
    Section::Groups,
    Section::Servers,
    Section::Nodes,
    Section::Waits,
    Section::Refusals,
    Section::Tickets,
];
/// The lines that problems leave for these tables, as long as each error still gets two lines.
const COMPACT_MIN: usize = 7;
/// A table is left out if it has room for fewer rows.
const COMPACT_ROWS_MIN: usize = 2;
/// On a lower screen, the tabs and the help line make room for content.
const FULL_HEIGHT_MIN: usize = 6;

pub(super) fn draw(state: &mut State, buffer: &mut Buffer) {
    let area = buffer.area;
    let (width, height) = (usize::from(area.width), usize::from(area.height));
    let is_full = height >= FULL_HEIGHT_MIN;
    let mut lines = vec![header(state, width)];
    lines.extend(is_full.then(|| tabs(state.section, width)));
    if let (Some(overview), Section::Problems | Section::Servers) = (&state.overview, state.section)
    {
        lines.extend(
            plans::summaries(overview, width)
                .into_iter()
                .take(height / FULL_HEIGHT_MIN),
        );
    }
    let room = height.saturating_sub(lines.len() + usize::from(is_full));
    let mut content = content(state, width, room);
    content.resize(room, Line::default());
    lines.append(&mut content);
    lines.extend(is_full.then(|| help(state, width)));
    for (line, row) in lines.into_iter().zip(area.rows()) {
        buffer.set_style(row, line.style);
        buffer.set_line(row.x, row.y, &clip(line, width), row.width);
    }
}

/// Puts `right` at the right edge, and clips `left` to the room that remains.
fn spread(left: Line<'static>, right: Span<'static>, width: usize) -> Line<'static> {
    let room = width.saturating_sub(right.width());
    let mut line = clip(left, room.saturating_sub(1));
    line.push_span(" ".repeat(room.saturating_sub(line.width())));
    line.push_span(right);
    line
}

fn header(state: &State, width: usize) -> Line<'static> {
    let Some(overview) = &state.overview else {
        return "mosaik top".bold().into();
    };
    let headline = summary::headline(overview);
    let clock = summary::clock(overview);
    if state.is_paused {
        spread(
            headline,
            format!(" paused {clock} ").yellow().reversed(),
            width,
        )
    } else if headline.width() + clock.len() < width {
        spread(headline, clock.dim(), width)
    } else {
        headline
    }
}

fn tabs(current: Section, width: usize) -> Line<'static> {
    let tab = |section: Section| {
        let name = match section {
            Section::Problems => "overview",
            other => other.name(),
        };
        let tab = Span::raw(format!(" {name} "));
        if section == current {
            tab.cyan().bold().reversed()
        } else {
            tab.cyan()
        }
    };
    let all = Section::ALL.map(tab);
    // Drop tabs from the left until the current one is visible.
    let at = current as usize;
    let fits = |first: &usize| all[*first..=at].iter().map(Span::width).sum::<usize>() < width;
    Line::from(all[(0..at).find(fits).unwrap_or(at)..].to_vec())
}

fn help(state: &State, width: usize) -> Line<'static> {
    let filter = safe(&state.filter);
    let pause = if state.is_paused { "resume" } else { "pause" };
    let (mut line, keys): (Line<'static>, &[(&str, &str)]) = match state.mode {
        Mode::Filter => (
            vec![format!("/{filter}").into(), " ".reversed(), "  ".into()].into(),
            &[("Enter", "keep"), ("Esc", "clear")],
        ),
        Mode::Details { .. } => (
            Line::default(),
            &[
                ("q", "quit"),
                ("Esc", "back"),
                ("↑↓", "scroll"),
                ("p", pause),
            ],
        ),
        Mode::Rows if !filter.is_empty() => (
            format!("/{filter}  ").yellow().into(),
            &[
                ("Esc", "clear"),
                ("q", "quit"),
                ("←→", "tabs"),
                ("Enter", "details"),
            ],
        ),
        Mode::Rows => (
            Line::default(),
            &[
                ("q", "quit"),
                ("←→", "tabs"),
                ("↑↓", "select"),
                ("Enter", "details"),
                ("/", "filter"),
                ("p", pause),
            ],
        ),
    };
    for (key, action) in keys {
        line.push_span((*key).to_owned().bold());
        line.push_span(format!(" {action}  ").dim());
    }
    match state.table.rows.len() {
        0 => line,
        count => spread(
            line,
            format!("{}/{count}", state.position() + 1).dim(),
            width,
        ),
    }
}

fn content(state: &mut State, width: usize, height: usize) -> Vec<Line<'static>> {
    let note = |text: &str| wrap(&text.into(), width);
    let Some(overview) = &state.overview else {
        return note("Looking for nodes…");
    };
    if overview.nodes.is_empty() && overview.problems.is_empty() {
        return note(summary::NO_NODES);
    }
    if let Mode::Details { scroll } = state.mode {
        let mut lines = details(state, overview, width);
        let scroll = scroll.min(lines.len().saturating_sub(height));
        state.mode = Mode::Details { scroll };
        state.page = height;
        return lines.split_off(scroll);
    }
    if state.section == Section::Problems {
        return first_tab(state, width, height);
    }
    if state.table.rows.is_empty() {
        return vec![nothing(state).dim().into()];
    }
    let window = state.window(height.saturating_sub(1));
    let selected = 1 + state.position() - window.start;
    let mut lines = state.table.lines_of(&state.table.rows[window], width);
    if let Some(line) = lines.get_mut(selected) {
        line.style = Style::new().reversed();
    }
    lines
}

fn nothing(state: &State) -> String {
    let name = state.section.name();
    if state.filter.is_empty() {
        format!("No {name}.")
    } else {
        format!("No {name} match the filter.")
    }
}

/// Returns the problems, and below them as many compact tables as fit.
fn first_tab(state: &mut State, width: usize, height: usize) -> Vec<Line<'static>> {
    let window = state.window(height);
    let selected = state.position() - window.start;
    let Some(overview) = &state.overview else {
        return Vec::new();
    };
    let all = problems::ordered(overview);
    let rows = &state.table.rows[window];
    let visible: Vec<&Problem> = rows.iter().map(|row| all[row.item]).collect();
    let mut entries = problem_entries(&visible, width, height);
    if let Some(entry) = entries.get_mut(selected) {
        // Highlight only the severity, so that the text stays easy to read.
        let label = &mut entry[0].spans[0];
        *label = Span::styled(label.content.trim_end().to_owned(), label.style.reversed());
        let padding = " ".repeat(problems::MARGIN.saturating_sub(label.width()));
        entry[0].spans.insert(1, padding.into());
    }
    let mut lines = entries.concat();
    if lines.is_empty() {
        lines.push(nothing(state).green().into());
    }
    let room = height.saturating_sub(lines.len());
    lines.extend(compact_tables(overview, &state.filter, width, room));
    lines
}

/// Gives each problem as many lines as `height` allows. Warnings are shortened before errors.
fn problem_entries(visible: &[&Problem], width: usize, height: usize) -> Vec<Vec<Line<'static>>> {
    let wrapped: Vec<_> = visible.iter().map(|p| problems::lines(p, width)).collect();
    let count = |at: usize, (error, warning): (usize, usize)| match visible[at].severity {
        Severity::Error => wrapped[at].len().min(error),
        Severity::Warning => wrapped[at].len().min(warning),
    };
    let total = |most| (0..visible.len()).map(|at| count(at, most)).sum::<usize>();
    let most = [(3, 3), (3, 2), (3, 1), (2, 2)]
        .into_iter()
        .find(|&most| total(most) + COMPACT_MIN <= height)
        .unwrap_or(if total((2, 1)) <= height {
            (2, 1)
        } else {
            (1, 1)
        });
    let entry = |at: usize| {
        let (kept, cut) = wrapped[at].split_at(count(at, most));
        let mut kept = kept.to_vec();
        if let (Some(last), Some(next)) = (kept.last_mut(), cut.first()) {
            // Let the last line overflow, so that it is clipped with an ellipsis.
            last.push_span(" ");
            last.spans.extend(next.spans.iter().skip(1).cloned());
        }
        kept
    };
    (0..visible.len()).map(entry).collect()
}

/// Shares `height` lines among the tables. Each shows the rows that need attention first.
fn compact_tables(
    overview: &Overview,
    filter: &str,
    width: usize,
    height: usize,
) -> Vec<Line<'static>> {
    let mut tables = Vec::new();
    let mut unclaimed = height;
    for section in COMPACT {
        let table = section.table(overview).filtered(filter);
        // Each table has a blank line and a heading above its rows.
        let needed = 2 + table.rows.len().min(COMPACT_ROWS_MIN);
        if !table.rows.is_empty() && needed <= unclaimed {
            unclaimed -= needed;
            tables.push(table);
        }
    }
    let mut left = height - 2 * tables.len();
    let mut order: Vec<&mut Table> = tables.iter_mut().collect();
    order.sort_by_key(|table| table.rows.len());
    let count = order.len();
    for (served, table) in order.into_iter().enumerate() {
        table.rows.sort_by_key(|row| !row.is_marked());
        table.truncate(left / (count - served));
        left -= table.rows.len();
    }
    let mut lines = Vec::new();
    for table in &tables {
        lines.push(Line::default());
        lines.extend(table.lines(width));
    }
    lines
}

/// Returns the selected row in full, followed by its links, flows or members, or by the plan's steps.
fn details(state: &State, overview: &Overview, width: usize) -> Vec<Line<'static>> {
    let Some(row) = state.picked() else {
        return wrap(&"The selected row has disappeared.".into(), width);
    };
    let parts = match state.section {
        Section::Nodes => {
            let name = &overview.nodes[row.item].name;
            let links = overview.links.iter();
            sections::links(links.filter(|link| link.from == *name || link.to == *name))
        }
        Section::Streams => sections::flows(slice::from_ref(&overview.streams[row.item]), |_| true),
        Section::Groups => sections::members(slice::from_ref(&overview.groups[row.item])),
        Section::Servers => plans::steps(overview),
        _ => Table::default(),
    };
    let mut lines = state.table.fields(row, width);
    if !parts.rows.is_empty() {
        lines.push(Line::default());
        lines.extend(parts.lines(width));
    }
    lines
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{inspection::text::sample, terminal::text::rendered},
        ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers},
    };

    fn showing(overview: Overview) -> State {
        let mut state = State::default();
        state.update(overview);
        state
    }

    fn screen(state: &mut State) -> String {
        rendered(80, 24, |buffer| draw(state, buffer))
    }

    /// Presses `keys`, of which a line feed is Enter, and returns the screen.
    fn press(state: &mut State, keys: &str) -> String {
        for key in keys.chars() {
            let code = match key {
                '\n' => KeyCode::Enter,
                '\u{1b}' => KeyCode::Esc,
                letter => KeyCode::Char(letter),
            };
            assert!(state.press(code.into()).is_continue(), "{key:?} quits");
        }
        screen(state)
    }

    #[track_caller]
    fn has(screen: &str, parts: &[&str]) {
        for part in parts {
            assert!(screen.contains(part), "{part} is missing:\n{screen}");
        }
    }

    #[test]
    fn the_first_screen_shows_every_error_and_some_tables() {
        let mut overview = sample::overview(100);
        let errors =
            sample::ERRORS.map(|(kind, subject, gist)| format!("{kind}: {subject} - {gist}"));
        let errors = errors.each_ref().map(String::as_str);
        let first = screen(&mut showing(overview.clone()));
        has(&first, &errors);
        has(
            &first,
            &["5 errors, 3 warnings", "STREAM", "FUNCTION", "q quit"],
        );
        has(&first, &["\\u{1b}]0;owned\\u{7}"]);
        let flood = vec![overview.problems[0].clone(); 50];
        overview.problems.splice(..0, flood);
        has(&screen(&mut showing(overview.clone())), &errors);
        overview.problems.clear();
        let healthy = screen(&mut showing(overview));
        has(
            &healthy,
            &["No problems.", " of 100)", "node-003", "WAITING"],
        );
    }

    #[test]
    fn the_plan_is_on_the_first_screen_and_its_progress_in_the_last_tab() {
        let mut plan = mosaik::keepers::Plan::default();
        plan.summary = "there is no spare".into();
        plan.servers.resize_with(1, Default::default);
        plan.steps.resize_with(1, Default::default);
        plan.steps[0].text = "d replaces c".into();
        let server = &mut plan.servers[0];
        (server.is_running, server.copied, server.groups) = (true, 7, 9);
        let mut state = showing(Overview {
            plans: vec![crate::inspection::plans::describe(&plan, "plant".into())],
            ..sample::overview(5)
        });
        has(&screen(&mut state), &["there is no spare"]);
        has(&press(&mut state, "h"), &["there is no spare", "7 of 9"]);
        has(&press(&mut state, "\n"), &["d replaces c"]);
    }

    #[test]
    fn the_selection_follows_its_row_and_stays_on_its_line() {
        let mut overview = sample::overview(100);
        let mut state = showing(overview.clone());
        let line = |screen: &str| screen.lines().position(|line| line.starts_with("node-050"));
        press(&mut state, &format!("2{}", "j".repeat(55)));
        let before = press(&mut state, "kkkkk");
        has(&before, &["51/100"]);
        overview.nodes.drain(..10);
        state.update(overview.clone());
        let after = press(&mut state, "42");
        has(&after, &["41/90"]);
        assert_eq!(line(&after), Some(line(&before).expect("visible")));
        has(&press(&mut state, "\n"), &[&overview.nodes[40].id, "RTT"]);
        overview.nodes.remove(40);
        state.update(overview);
        has(&screen(&mut state), &["has disappeared"]);
    }

    #[test]
    fn details_filter_and_pause_work_and_escape_undoes_them_before_it_quits() {
        let mut state = showing(sample::overview(5));
        has(
            &press(&mut state, "j\n"),
            &["Look after prices", "one line."],
        );
        has(&press(&mut state, "\u{1b}/q"), &["No problems match"]);
        let filtered = press(&mut state, "\u{1b}2/NODE dead\n");
        has(&filtered, &["node-003", "1/1"]);
        assert!(!filtered.contains("node-002"), "{filtered}");
        press(&mut state, "\u{1b}p");
        state.update(sample::overview(7));
        has(&screen(&mut state), &["paused 12:34:56", "5 nodes"]);
        has(&press(&mut state, "p"), &["7 nodes", "node-006"]);
        assert!(state.press(KeyCode::Esc.into()).is_break());
        press(&mut state, "/");
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert!(state.press(interrupt).is_break());
    }

    #[test]
    fn no_size_or_sequence_of_keys_panics() {
        let mut random = mosaik_primitives::prng::Prng::new(1);
        let mut below = |bound: usize| (random.next() % bound as u64) as usize;
        let letters = "123456789jkgGp/é".chars().map(KeyCode::Char);
        let others = [
            KeyCode::Enter,
            KeyCode::Esc,
            KeyCode::PageDown,
            KeyCode::BackTab,
        ];
        let keys: Vec<KeyCode> = letters.chain(others).chain(others).collect();
        let mut state = State::default();
        for _ in 0..600 {
            match below(20) {
                0 => state.update(Overview::default()),
                1..4 => state.update(sample::overview(4 + below(8))),
                _ => _ = state.press(keys[below(keys.len())].into()),
            }
            let (width, height) = ([1, 2, 9, 30, 80][below(5)], [1, 2, 3, 6, 9, 24][below(6)]);
            let screen = rendered(width, height, |buffer| draw(&mut state, buffer));
            assert!(!screen.contains(['\u{1b}', '\u{7}']), "{screen:?}");
        }
    }
}

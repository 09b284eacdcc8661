//! [`State`]: the overview on the screen, and the tab, row and filter that the user has chosen.

use {
    crate::{
        inspection::{
            Overview,
            text::{Row, Section, Table},
        },
        terminal::is_quit_key,
    },
    core::ops::{ControlFlow, Range},
    ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Rows,
    /// Keys edit the filter.
    Filter,
    /// The selected row fills the screen, from line `scroll` on.
    Details { scroll: usize },
}

/// The selection in one tab.
#[derive(Debug, Default)]
struct Cursor {
    /// The row that the selection follows. Until the user picks one, the first row is selected.
    key: Option<String>,
    at: usize,
    /// The first row on the screen.
    top: usize,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// `None` until the first overview arrives.
    pub(super) overview: Option<Overview>,
    pub(super) is_paused: bool,
    /// The newest overview that arrived during a pause.
    held: Option<Overview>,
    pub(super) section: Section,
    /// The section's rows that match the filter.
    pub(super) table: Table,
    pub(super) filter: String,
    pub(super) mode: Mode,
    /// How far the page keys move, which depends on the last frame.
    pub(super) page: usize,
    cursors: [Cursor; Section::ALL.len()],
}

impl State {
    pub(super) fn update(&mut self, overview: Overview) {
        if self.is_paused && self.overview.is_some() {
            self.held = Some(overview);
        } else {
            self.overview = Some(overview);
            self.rebuild();
        }
    }

    /// Handles a key. Breaks if the key means quit.
    pub(super) fn press(&mut self, key: KeyEvent) -> ControlFlow<()> {
        let is_plain = !key.modifiers.contains(KeyModifiers::CONTROL);
        match (self.mode, key.code) {
            (Mode::Filter, KeyCode::Char(letter)) if is_plain => {
                self.filter.push(letter);
                self.rebuild();
            }
            // Some terminals send Ctrl-H for Backspace.
            (Mode::Filter, KeyCode::Backspace | KeyCode::Char('h')) => {
                self.filter.pop();
                self.rebuild();
            }
            (Mode::Filter, KeyCode::Enter)
            | (Mode::Details { .. }, KeyCode::Enter | KeyCode::Esc) => self.mode = Mode::Rows,
            (mode, KeyCode::Esc) if mode == Mode::Filter || !self.filter.is_empty() => {
                self.mode = Mode::Rows;
                self.filter.clear();
                self.rebuild();
            }
            _ if is_quit_key(key) => return ControlFlow::Break(()),
            (_, code) if is_plain => self.navigate(code),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn navigate(&mut self, code: KeyCode) {
        let (tab, tabs) = (self.section as usize, Section::ALL.len());
        let page = self.page.max(1);
        match code {
            KeyCode::Right | KeyCode::Tab | KeyCode::Char('l') => self.open((tab + 1) % tabs),
            KeyCode::Left | KeyCode::BackTab | KeyCode::Char('h') => {
                self.open((tab + tabs - 1) % tabs);
            }
            KeyCode::Char(digit @ '1'..='9') => self.open(digit as usize - '1' as usize),
            KeyCode::Char('0') => self.open(9),
            KeyCode::Down | KeyCode::Char('j') => self.step(|at| at.saturating_add(1)),
            KeyCode::Up | KeyCode::Char('k') => self.step(|at| at.saturating_sub(1)),
            KeyCode::PageDown => self.step(|at| at.saturating_add(page)),
            KeyCode::PageUp => self.step(|at| at.saturating_sub(page)),
            KeyCode::Home | KeyCode::Char('g') => self.step(|_| 0),
            KeyCode::End | KeyCode::Char('G') => self.step(|_| usize::MAX),
            KeyCode::Enter if !self.table.rows.is_empty() => {
                self.step(|at| at);
                self.mode = Mode::Details { scroll: 0 };
            }
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Char('p' | ' ') => {
                self.is_paused = !self.is_paused;
                if let Some(newest) = self.held.take() {
                    self.update(newest);
                }
            }
            _ => {}
        }
    }

    fn open(&mut self, tab: usize) {
        self.section = Section::ALL[tab];
        self.mode = Mode::Rows;
        self.rebuild();
    }

    /// Scrolls the details, or moves the selection.
    fn step(&mut self, to: impl Fn(usize) -> usize) {
        if let Mode::Details { scroll } = &mut self.mode {
            *scroll = to(*scroll);
        } else if let Some(last) = self.table.rows.len().checked_sub(1) {
            let cursor = &mut self.cursors[self.section as usize];
            cursor.at = to(cursor.at).min(last);
            cursor.key = Some(self.table.rows[cursor.at].key.clone());
        }
    }

    /// Builds the table anew, and keeps the selected row on the same line of the screen.
    fn rebuild(&mut self) {
        let Some(overview) = &self.overview else {
            return;
        };
        self.table = self.section.table(overview).filtered(&self.filter);
        let cursor = &mut self.cursors[self.section as usize];
        let rows = &self.table.rows;
        // Keys can repeat, for example for two tickets from one issuer.
        let same = (0..rows.len()).filter(|&at| Some(&rows[at].key) == cursor.key.as_ref());
        let nearest = same.min_by_key(|at| at.abs_diff(cursor.at));
        let at = nearest.unwrap_or(cursor.at.min(rows.len().saturating_sub(1)));
        cursor.top = (cursor.top + at).saturating_sub(cursor.at);
        cursor.at = at;
    }

    /// Returns the index of the selected row.
    pub(super) fn position(&self) -> usize {
        self.cursors[self.section as usize].at
    }

    /// Returns the row that the user picked, unless it has disappeared.
    pub(super) fn picked(&self) -> Option<&Row> {
        let cursor = &self.cursors[self.section as usize];
        let row = self.table.rows.get(cursor.at)?;
        (Some(&row.key) == cursor.key.as_ref()).then_some(row)
    }

    /// Scrolls until the selected row is among `count` visible rows, and returns these rows.
    pub(super) fn window(&mut self, count: usize) -> Range<usize> {
        self.page = count;
        let len = self.table.rows.len();
        let cursor = &mut self.cursors[self.section as usize];
        let lowest = (cursor.at + 1).saturating_sub(count);
        let highest = cursor.at.min(len.saturating_sub(count));
        cursor.top = cursor.top.max(lowest).min(highest);
        cursor.top..len.min(cursor.top + count)
    }
}

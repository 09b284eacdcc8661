//! Validates and displays the names of networks, streams and tags.
//!
//! On the wire, a name is replaced by its hash. The library lets nodes announce their stream names.
//! A beacon also announces its tag names, in a [`Ticket`] that only this tool reads. A peer cannot
//! forge a name, because each name is shown only for the id that it hashes to.

use {
    bytes::Bytes,
    mosaik::{Network, UniqueId, discovery::PeerEntry, tickets::Ticket},
    std::{borrow::Cow, collections::HashMap},
};

const CLASS: &str = "mosaik.cli.names";
/// The maximum number of names read from one ticket.
const MAX_NAMES: usize = 1_024;
/// Longer names are truncated for display.
const MAX_SHOWN_CHARS: usize = 80;

/// Publishes `names` in this node's peer entry.
pub(crate) fn announce<'n>(network: &Network, names: impl IntoIterator<Item = &'n str>) {
    let names: Vec<&str> = names.into_iter().filter(|name| !is_id(name)).collect();
    // Serializing a list of strings cannot fail.
    if let (false, Ok(data)) = (names.is_empty(), serde_json::to_vec(&names)) {
        let ticket = Ticket::new(UniqueId::from(CLASS), Bytes::from(data));
        network.discovery().replace_ticket(ticket);
    }
}

fn is_id(text: &str) -> bool {
    UniqueId::from_hex(text).is_some()
}

/// Maps ids to the names from which they were derived.
#[derive(Debug, Default)]
pub(crate) struct Names(HashMap<UniqueId, String>);

impl Names {
    /// Adds `names`, skipping hex ids.
    pub(crate) fn learn(&mut self, names: impl IntoIterator<Item = String>) {
        let names = names.into_iter().filter(|name| !is_id(name));
        let named = names.map(|name| (UniqueId::from(name.as_str()), name));
        self.0.extend(named);
    }

    /// Adds the names that `peer` announces.
    pub(crate) fn learn_from(&mut self, peer: &PeerEntry) {
        let streams = peer.streams().iter();
        let named = streams.filter_map(|id| Some((*id, peer.stream_name(id)?.to_owned())));
        self.0.extend(named);
        for ticket in peer.tickets_of(UniqueId::from(CLASS)) {
            // Ignore malformed tickets.
            if let Ok(names) = serde_json::from_slice::<Vec<String>>(ticket.data()) {
                self.learn(names.into_iter().take(MAX_NAMES));
            }
        }
    }

    pub(crate) fn get(&self, id: &UniqueId) -> Option<&str> {
        self.0.get(id).map(String::as_str)
    }

    /// Formats `id` as its name if known, or else as its first digits.
    pub(crate) fn show(&self, id: &UniqueId) -> String {
        match self.get(id) {
            Some(name) => shown(name).into_owned(),
            None => id.to_string()[..10].to_owned(),
        }
    }
}

/// Formats a name for display. Quotes ambiguous names, truncates long ones, and escapes control
/// characters so that a peer cannot inject terminal commands.
pub(crate) fn shown(name: &str) -> Cow<'_, str> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "._-/:@+#".contains(letter);
    let is_digits = name.chars().all(|letter| letter.is_ascii_hexdigit());
    if name.chars().count() > MAX_SHOWN_CHARS {
        let start: String = name.chars().take(MAX_SHOWN_CHARS).collect();
        Cow::Owned(format!("{start:?}..."))
    } else if name.chars().all(is_plain) && !(is_digits && name.len() >= 10) {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(format!("{name:?}"))
    }
}

/// Parses the id of a write, rejecting blank ones.
pub(crate) fn parse_id(text: &str) -> Result<String, &'static str> {
    parse(text).map_err(|_| "an id cannot be blank; is a variable unset?")
}

/// Parses a name argument, rejecting blank ones.
pub(crate) fn parse(text: &str) -> Result<String, &'static str> {
    if text.trim_matches(is_space).is_empty() {
        // A blank name usually comes from an unset shell variable, as in `--network "$NAME"`.
        Err("a name cannot be empty; is a variable unset?")
    } else {
        Ok(text.to_owned())
    }
}

/// Parses a tag, rejecting one that no rule of placement may name.
pub(crate) fn parse_tag(text: &str) -> Result<String, String> {
    let tag = parse(text)?;
    mosaik::network::environment::check_tag(&tag)?;
    Ok(tag)
}

/// Parses the name of a service or admin, in which case does not matter.
pub(crate) fn parse_service(text: &str) -> Result<String, &'static str> {
    Ok(parse(text)?.trim_matches(is_space).to_ascii_lowercase())
}

/// Returns a warning about stray or invisible whitespace in a name. Such a name is valid, but probably a mistake.
pub(crate) fn oddity(name: &str) -> Option<String> {
    let odd = |letter: char| is_space(letter) && letter != ' ';
    let what = if name.starts_with(is_space) {
        "begins with a space"
    } else if name.ends_with(is_space) {
        "ends with a space"
    } else if name.contains("  ") {
        "has two spaces in a row"
    } else if name.contains(odd) {
        "has a space or control character that cannot be seen"
    } else {
        return None;
    };
    let visible = name.replace(has_no_width, "");
    let words = visible.split(is_space).filter(|word| !word.is_empty());
    let usual = words.collect::<Vec<_>>().join(" ");
    Some(format!(
        "the name {name:?} {what}; it differs from {usual:?}"
    ))
}

fn is_space(letter: char) -> bool {
    letter.is_whitespace() || letter.is_control() || has_no_width(letter)
}

/// Matches zero-width characters except joiners, which some writing systems and emoji need.
fn has_no_width(letter: char) -> bool {
    matches!(
        letter,
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shown_only_for_its_own_id() {
        let mut names = Names::default();
        let id = UniqueId::from("readings");
        names.learn(["readings".to_owned(), id.to_string(), "ab".repeat(32)]);
        assert_eq!(names.show(&id), "readings");
        assert_eq!(names.get(&UniqueId::from("alerts")), None);
        let unnamed = UniqueId::from("ab".repeat(32).as_str());
        assert_eq!(names.show(&unnamed), "ababababab");
    }

    #[test]
    fn unusual_names_are_quoted_escaped_and_truncated() {
        assert_eq!(shown("weather.readings-2"), "weather.readings-2");
        assert_eq!(shown("größe"), "größe");
        for (name, expected) in [
            ("a,b", "\"a,b\""),
            ("a b", "\"a b\""),
            ("0123456789", "\"0123456789\""),
            ("\u{1b}[2J", "\"\\u{1b}[2J\""),
            ("\u{9b}2J\u{202e}", "\"\\u{9b}2J\\u{202e}\""),
            ("line\nfeed", "\"line\\nfeed\""),
        ] {
            assert_eq!(shown(name), expected);
        }
        assert!(shown(&"x".repeat(100_000)).len() < 100);
    }

    #[test]
    fn blank_names_are_refused_and_odd_ones_are_reported() {
        for empty in ["", " ", "\t\n", "\u{a0}", "\u{feff}"] {
            assert!(parse(empty).is_err(), "{empty:?}");
        }
        for usual in ["readings", "living room", "größe"] {
            assert!(parse(usual).is_ok() && oddity(usual).is_none(), "{usual}");
        }
        for (odd, what) in [
            (" readings", "begins"),
            ("readings\r", "ends"),
            ("living  room", "two"),
            ("living\u{a0}room", "cannot be seen"),
            ("read\u{200b}ings", "cannot be seen"),
        ] {
            let told = oddity(odd).expect(what);
            assert!(told.contains(what), "{told}");
        }
        let told = oddity("\u{feff}living\u{a0} room ").expect("odd");
        assert!(told.ends_with("from \"living room\""), "{told}");
    }
}

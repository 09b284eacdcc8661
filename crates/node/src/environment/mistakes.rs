//! [`Mistake`]: a setting that still has the quotes, comment or variable that a shell would have removed.
//!
//! Such a value keeps its meaning, because tickets and stored data may already depend on it.

use {
    crate::identity::STORE_FILE, core::fmt::Display, mosaik_primitives::text::strip_bom,
    std::path::Path,
};

const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mistake {
    #[default]
    None,
    GuessableIdentity,
    DecoratedIdentity,
    LiteralDirectory,
}

fn without_comment(text: &str) -> &str {
    let mut signs = text.match_indices('#').map(|(at, _)| &text[..at]);
    signs
        .find(|before| before.ends_with(char::is_whitespace))
        .unwrap_or(text)
        .trim_end()
}

fn is_variable(text: &str) -> bool {
    let between = |open, close| {
        text.strip_prefix(open)
            .and_then(|rest| rest.strip_suffix(close))
    };
    // A password may well begin with a dollar sign, but is rarely all capitals.
    let is_name = |name: &str| {
        name.bytes()
            .all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
    };
    let has = |open, close| {
        text.split(open)
            .skip(1)
            .filter_map(|rest| rest.split_once(close))
            .any(|(name, _)| name.len() > 1 && is_name(name))
    };
    has("${", '}')
        || has("$(", ')')
        || between("${", "}").or(between("$(", ")")).is_some()
        || between("$", "").or(between("%", "%")).is_some_and(is_name)
}

impl Mistake {
    pub fn in_identity(text: &str) -> Self {
        let text = strip_bom(text).trim();
        let bare = without_comment(text).trim_matches(QUOTES).trim();
        let mut digits = text.split(|letter: char| !letter.is_ascii_hexdigit());
        if bare.is_empty() || bare.starts_with("# ") || is_variable(bare) {
            Self::GuessableIdentity
        } else if bare != text || text.len() > 64 && digits.any(|run| run.len() == 64) {
            Self::DecoratedIdentity
        } else {
            Self::None
        }
    }

    pub fn in_directory(path: &Path) -> Self {
        let text = path.to_string_lossy();
        let has_variable =
            text.split(['/', '\\']).any(is_variable) || text.contains("${") || text.contains("$(");
        // `disk #2` is a plausible name.
        let has_comment = text[without_comment(&text).len()..]
            .trim_start()
            .starts_with("# ");
        let is_decorated = text.starts_with(QUOTES) || strip_bom(&text) != text;
        if is_decorated || path.starts_with("~") || has_variable || has_comment {
            Self::LiteralDirectory
        } else {
            Self::None
        }
    }

    /// Refuses a dangerous value from `source`, unless `data_dir` already has a store. Warns of any other mistake.
    pub fn check(self, source: &dyn Display, data_dir: Option<&Path>) -> Result<(), &'static str> {
        let (problem, remedy) = match self {
            Self::None => return Ok(()),
            Self::GuessableIdentity => (
                "the identity is empty or has an unexpanded variable, so anybody can derive its key",
                "Replace this node with one that has a secret identity",
            ),
            Self::DecoratedIdentity => (
                "the identity has quotes, a comment or other text around its secret, and so another id than the secret alone",
                "Remove that text, unless tickets or stored data already use this id",
            ),
            Self::LiteralDirectory => (
                "the path has quotes, a comment, a byte order mark, or `~` or a variable that no shell has resolved, so it names another directory",
                "The data there may be outside your volume; stop the node, move the data, and correct the path",
            ),
        };
        if self != Self::DecoratedIdentity
            && !data_dir.is_some_and(|directory| directory.join(STORE_FILE).exists())
        {
            return Err(problem);
        }
        warn!("{source}: {problem}. {remedy}");
        Ok(())
    }
}

#[test]
fn only_leftovers_of_shell_syntax_are_mistakes() {
    for (expected, texts) in [
        (
            Mistake::None,
            "HEX|\u{feff}HEX\r\n|alice|it's me|$ecret|a#b",
        ),
        (
            Mistake::DecoratedIdentity,
            "\"HEX\"|'alice'|HEX # a|alice\t#a|0xHEX|HEX\u{200b}|ID_0=HEX",
        ),
        (
            Mistake::GuessableIdentity,
            "\"\"|'' # a|# to do|$ID_0|\"${id:?}\"|$(cat a)|%ID%|node-$(POD)",
        ),
    ] {
        for text in texts.replace("HEX", &"ab".repeat(32)).split('|') {
            assert_eq!(Mistake::in_identity(text), expected, "{text}");
        }
    }
    for (expected, paths) in [
        (Mistake::None, "/data/my node|disk #2|ada's|~a|C:\\PROGRA~1"),
        (
            Mistake::LiteralDirectory,
            "\"/data\"|'a'|\u{feff}/data|~/a|a # b|$HOME/a|/a-$(POD)",
        ),
    ] {
        for path in paths.split('|') {
            assert_eq!(Mistake::in_directory(path.as_ref()), expected, "{path}");
        }
    }
}

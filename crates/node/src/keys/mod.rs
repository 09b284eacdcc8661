//! Network keys as people write them, and the automatic key of a user. Not a stable API.

mod file;
mod user;

pub use mosaik_peers::transport::keys::HOW_TO_SHARE;
use {
    super::{Secret, derived::MIN_SECRET_CHARACTERS},
    mosaik_peers::transport::keys::MAX_KEYS,
    mosaik_primitives::{Digest, text::strip_bom},
    std::path::Path,
};

const GENERATED_CHARACTERS: usize = 64;
pub(super) use {file::KeyFile, user::user_keys};

/// Returns a new random key.
pub fn generate() -> String {
    data_encoding::HEXLOWER.encode(Digest::random().as_bytes())
}

/// Parses keys, one on each line. Lines that start with `#` are comments. No error quotes the text.
pub(super) fn parse(text: &str) -> Result<Vec<Secret>, String> {
    let lines = strip_bom(text).split(['\n', '\r']).map(str::trim);
    let keys = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys: Vec<_> = keys.map(parse_one).collect::<Result<_, _>>()?;
    match keys.len() {
        0 => Err("the key is empty; make one with `mosaik key create FILE`".to_owned()),
        count => check_count(count).map(|()| keys),
    }
}

pub(super) fn check_count(count: usize) -> Result<(), String> {
    if count > MAX_KEYS {
        return Err(format!(
            "there are {count} keys, and the limit is {MAX_KEYS}"
        ));
    }
    Ok(())
}

fn parse_one(key: &str) -> Result<Secret, String> {
    // Docker's files of variables keep the quotes that a shell removes.
    let unquoted = |quote| key.strip_prefix(quote)?.strip_suffix(quote);
    let key = unquoted('"').or_else(|| unquoted('\'')).unwrap_or(key);
    let is_unexpanded = key.starts_with(['$', '`'])
        || ["${", "$(", "{{"].iter().any(|start| key.contains(start))
        || [('%', '%'), ('<', '>')]
            .iter()
            .any(|(start, end)| key.starts_with(*start) && key.ends_with(*end));
    let characters = key.chars().count();
    if is_unexpanded {
        Err("the key looks like a variable or placeholder that was not expanded".to_owned())
    } else if characters < MIN_SECRET_CHARACTERS {
        Err(format!(
            "the key is too short: it has {characters} characters, and needs {MIN_SECRET_CHARACTERS}; make one with \
             `mosaik key create FILE`"
        ))
    } else if key.contains(|character: char| character.is_whitespace() || character.is_control()) {
        // Otherwise a line of any text file, or an error message, would pass as a key that others can guess.
        Err("a key has no spaces; put each key on a line of its own".to_owned())
    } else if key.contains("MOSAIK_") {
        Err("expected the key alone, without the name of a variable".to_owned())
    } else if is_path(key) {
        Err(
            "expected a key, but this looks like the path of a file; use MOSAIK_NETWORK_KEY_FILE"
                .to_owned(),
        )
    } else if is_joined(key) {
        Err("this looks like several keys on one line; end each with a line break".to_owned())
    } else {
        Ok(key.into())
    }
}

/// The file need not exist on this machine. Base64 has slashes too, but also many capitals.
fn is_path(key: &str) -> bool {
    let capitals = key.bytes().filter(u8::is_ascii_uppercase).count();
    let has_marks = key.starts_with(['/', '~']) || key.contains(['.', ':']);
    key.contains(['/', '\\']) && has_marks && capitals * 8 < key.len() || Path::new(key).is_file()
}

/// Appending to a file that lacks its last line break joins two keys.
fn is_joined(key: &str) -> bool {
    key.len() > GENERATED_CHARACTERS
        && key.len().is_multiple_of(GENERATED_CHARACTERS)
        && key.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_as_people_save_them_are_the_same_key() {
        let key = generate();
        for text in [
            format!("\u{feff}{key}\r\n"),
            format!("# shop\n\n  {key}\t\n"),
            format!("\"{key}\""),
            format!("'{key}'\r"),
            key.to_uppercase(),
        ] {
            assert!(parse(&text).unwrap() == [Secret::from(&key)], "{text:?}");
        }
    }

    #[test]
    fn base64_is_not_taken_for_a_path() {
        assert!(parse("/q3Zk8vT+u0aWm1/Hs7cXyB2nLd9PfRg4EjUo6iKtYw=").is_ok());
    }

    #[test]
    fn bad_keys_are_refused_with_the_cause_and_never_quoted() {
        let long = "abcdefghijklmnopqrstuvwxyzabcdefgh";
        let path = std::env::current_exe().unwrap().display().to_string();
        for (text, cause) in [
            (" \r\n".to_owned(), "empty"),
            (format!("# {long}"), "empty"),
            (long[..31].to_owned(), "too short"),
            (format!("{long}\n{}", &long[..20]), "too short"),
            (format!("${long}"), "not expanded"),
            (format!("shop-${{{long}}}"), "not expanded"),
            (format!("$(cat {long})"), "not expanded"),
            (format!("{{{{ {long} }}}}"), "not expanded"),
            (format!("%{long}%"), "not expanded"),
            (format!("<{long}>"), "not expanded"),
            (format!("{long} {long}"), "no spaces"),
            (format!("MOSAIK_NETWORK_KEY={long}"), "key alone"),
            (path, "path of a file"),
            (format!("/etc/{long}"), "path of a file"),
            (format!("secrets/{long}.key"), "path of a file"),
            (format!("C:\\Users\\{long}"), "path of a file"),
            (generate() + &generate(), "several keys"),
            (format!("{long}\n").repeat(MAX_KEYS + 1), "limit"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("abcd"), "{error}");
        }
    }
}

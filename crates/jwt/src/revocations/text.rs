//! The text format of revocations.
//!
//! Token ids and issuers are arbitrary strings, so a mistyped line could pass as a name that matches
//! no ticket. A name without quotes is therefore rejected if it looks like anything but one name.

use {
    super::{MAX_REVOCATIONS, Revocation, Revocations, RevocationsError, Revoked},
    crate::keys::key_from_hex,
    chrono::{DateTime, Datelike, SecondsFormat, Utc},
    core::{fmt, str::FromStr},
    data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE},
    mosaik_primitives::text::strip_bom,
};

type Invalid = &'static str;

const KINDS: [&str; 4] = ["token", "peer", "issuer", "processor"];
/// Words that start a condition on the time, correctly or not.
const TIME_WORDS: [&str; 6] = ["issued", "before", "after", "since", "until", "expires"];
const QUOTES: [char; 12] = ['"', '\'', '`', '´', '‘', '’', '‚', '“', '”', '„', '«', '»'];
const BRACKETS: [char; 8] = ['<', '>', '(', ')', '[', ']', '{', '}'];
/// What word processors make of a hyphen.
const DASHES: [char; 6] = ['‐', '‑', '‒', '–', '—', '−'];
pub(super) const SEPARATORS: [char; 5] = [',', ';', '，', '；', '、'];
const LINE_ENDS: [char; 7] = ['\n', '\r', '\x0b', '\x0c', '\u{85}', '\u{2028}', '\u{2029}'];

const BAD_KIND: Invalid = "expected `token`, `peer`, `issuer` or `processor`, followed by a name";
const COMMENT: Invalid = "a comment needs a line of its own";

impl Revocations {
    /// Parses one [`Revocation`] per line, skipping empty lines and lines that start with `#`.
    /// Lines end with LF, CRLF or CR.
    ///
    /// A comment after an entry is an error, because `#` could also be part of the target's name.
    pub fn parse(text: &str) -> Result<Vec<Revocation>, RevocationsError> {
        let read = entries(text).map(|(line, text)| {
            text.parse()
                .map_err(|why| RevocationsError::Line { line, why })
        });
        let read = read.collect::<Result<Vec<_>, _>>()?;
        if read.len() > MAX_REVOCATIONS {
            return Err(RevocationsError::TooMany(read.len()));
        }
        Ok(read)
    }

    /// Like [`parse`](Self::parse), for text that cannot be returned to its author for correction.
    ///
    /// An invalid line revokes every target that it appears to name. If its time is invalid too, it
    /// revokes them regardless of the time of issue.
    pub fn parse_lossy(text: &str) -> Vec<Revocation> {
        let read =
            |(_, text): (_, &str)| text.parse().map_or_else(|_| guess(text), |one| vec![one]);
        entries(text).flat_map(read).collect()
    }
}

/// Returns the lines that are neither empty nor comments, with their numbers.
fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.split("\r\n").flat_map(|part| part.split(LINE_ENDS));
    // Any line may start with a byte order mark, because files get concatenated.
    let lines = (1..).zip(lines.map(|line| strip_bom(line).trim()));
    lines.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
}

impl FromStr for Revocation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = strip_bom(text).trim();
        if text.contains(is_invisible) {
            return Err("the line contains an invisible character; retype it, and save as UTF-8");
        }
        let (kind, rest) = first_word(text);
        let kind = kind.to_ascii_lowercase();
        if !KINDS.contains(&kind.as_str()) {
            return Err(BAD_KIND);
        }
        let (name, time) = if let Some(rest) = rest.strip_prefix('"') {
            let (name, rest) = unquote(rest)?;
            match split_time(rest) {
                ("", time) => (name, time),
                _ => return Err("only `issued before TIME` may follow a quoted name"),
            }
        } else {
            let (name, time) = split_time(rest);
            check_unquoted(&kind, name)?;
            (name.to_owned(), time)
        };
        Ok(Self {
            what: target(&kind, &name)?,
            issued_before: time.map(parse_time).transpose()?,
        })
    }
}

fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Splits `text` at the words `issued before`, and trims both parts.
fn split_time(text: &str) -> (&str, Option<&str>) {
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (word, after) = first_word(rest);
        let (next, time) = first_word(after);
        if word.eq_ignore_ascii_case("issued") && next.eq_ignore_ascii_case("before") {
            return (text[..text.len() - rest.len()].trim(), Some(time.trim()));
        }
        rest = after;
    }
    (text.trim(), None)
}

fn parse_time(text: &str) -> Result<DateTime<Utc>, Invalid> {
    let time = DateTime::parse_from_rfc3339(text);
    let time = time.map_err(|_| "expected a time with its zone, like 2026-12-31T23:59:59Z")?;
    let time = time.to_utc();
    if (0..=9999).contains(&time.year()) {
        Ok(time)
    } else {
        Err("the year must have four digits")
    }
}

/// Reads a name up to its closing quote, and returns it with the text that follows.
fn unquote(mut text: &str) -> Result<(String, &str), Invalid> {
    let mut name = String::new();
    loop {
        let (part, rest) = text.split_once('"').ok_or("the closing quote is missing")?;
        name.push_str(part);
        let Some(rest) = rest.strip_prefix('"') else {
            return Ok((name, rest));
        };
        name.push('"');
        text = rest;
    }
}

/// Checks that `name` can only be meant as one literal name.
fn check_unquoted(kind: &str, name: &str) -> Result<(), Invalid> {
    let words: Vec<_> = name.split_whitespace().collect();
    let is_comment = |word: &&str| ["#", "//", "--"].iter().any(|sign| word.starts_with(sign));
    let is_wrapped = |word: &&str| {
        let is_wrapper = |sign| QUOTES.contains(&sign) || BRACKETS.contains(&sign);
        word.starts_with(is_wrapper) || word.ends_with(is_wrapper)
    };
    let is_time = |word: &&str| {
        let is_number = word.len() >= 4 && word.starts_with(|sign: char| sign.is_ascii_digit());
        is_number || TIME_WORDS.iter().any(|it| word.eq_ignore_ascii_case(it))
    };
    let is_sign = |word: &&str| *word != "&" && !word.contains(char::is_alphanumeric);
    let later = words.get(1..).unwrap_or_default();
    // A name with a colon is a URI (RFC 7519, section 2), which has no spaces.
    let is_several = name.contains(SEPARATORS)
        || words.join(" ") != name
        || (!later.is_empty() && (name.contains(':') || words.iter().any(is_sign)))
        || later.iter().rev().skip(1).any(|word| KINDS.contains(word));
    let is_pattern = name.contains(['*', '…'])
        || name.contains("...")
        || (kind == "token" && name.ends_with(['.', ':']));
    if name.starts_with('#') || later.iter().any(is_comment) {
        Err(COMMENT)
    } else if later.iter().any(is_time) {
        Err("expected `issued before TIME` after the name; put a name like this in double quotes")
    } else if is_several {
        Err("expected one name per line; put a name with punctuation in double quotes")
    } else if words.iter().any(is_wrapped) {
        Err("only straight double quotes (\") may surround a name")
    } else if name.contains(DASHES) {
        Err("found a typographic dash; type a hyphen (-), or put the name in double quotes")
    } else if is_pattern {
        Err("expected the exact and complete name; if this is it, put it in double quotes")
    } else if kind == "token" && name.starts_with("eyJ") && name.matches('.').count() == 2 {
        Err("expected the token's id (`jti`), but found the token itself")
    } else {
        Ok(())
    }
}

fn target(kind: &str, name: &str) -> Result<Revoked, Invalid> {
    match kind {
        _ if name.trim().is_empty() => Err("the name is missing"),
        "token" => Ok(Revoked::Token(name.into())),
        "issuer" => Ok(Revoked::Issuer(name.into())),
        "peer" => key_from_hex(name)
            .map(Revoked::Peer)
            .ok_or("a peer's id has 64 hexadecimal digits"),
        "processor" => HEXLOWER_PERMISSIVE
            .decode(name.as_bytes())
            .map(|id| Revoked::Processor(HEXLOWER.encode(&id)))
            .map_err(|_| "a processor's id consists of hexadecimal digits"),
        _ => Err(BAD_KIND),
    }
}

/// Returns the revocations that an invalid line may stand for.
fn guess(text: &str) -> Vec<Revocation> {
    let text = text.replace(is_invisible, "");
    let (kind, rest) = first_word(text.trim());
    let kind = kind.trim_end_matches(':').to_ascii_lowercase();
    let (literal, time) = split_time(rest);
    let issued_before = time.and_then(|time| parse_time(time).ok());
    let listed = literal.split(SEPARATORS).map(str::trim);
    let listed = listed.flat_map(|name| [name, first_word(name).0]);
    let listed = listed.map(|name| name.trim_matches(QUOTES).trim_matches(BRACKETS));
    let names = listed.chain([literal]).flat_map(|name| {
        let retyped = name.contains(DASHES).then(|| name.replace(DASHES, "-"));
        retyped.into_iter().chain([name.to_owned()])
    });
    let targets = names.filter_map(|name| target(&kind, &name).ok());
    let revocation = |what| Revocation {
        what,
        issued_before,
    };
    targets.map(revocation).collect()
}

/// Returns whether `sign` is a control or formatting character, as copying from a document adds.
fn is_invisible(sign: char) -> bool {
    (sign.is_control() && sign != '\t')
        || matches!(
            sign,
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fffd}'
        )
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = match self {
            Self::Peer(key) => return write!(f, "peer {}", HEXLOWER.encode(key)),
            Self::Processor(id) => return write!(f, "processor {id}"),
            Self::Token(id) => ("token", id),
            Self::Issuer(name) => ("issuer", name),
        };
        if check_unquoted(kind, name).is_ok() {
            write!(f, "{kind} {name}")
        } else {
            write!(f, "{kind} \"{}\"", name.replace('"', "\"\""))
        }
    }
}

impl fmt::Display for Revocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.what)?;
        match &self.issued_before {
            Some(time) => {
                let time = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
                write!(f, " issued before {time}")
            }
            None => Ok(()),
        }
    }
}

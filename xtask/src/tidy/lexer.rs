//! Separates Rust source into code and comments, preserving line numbers.
//!
//! The lexer recognises only strings, characters, lifetimes and comments. That is enough to keep
//! code checks from matching inside strings and comments.

/// Two views of a source file. Each replaces the text that it omits with spaces.
#[derive(Debug)]
pub(crate) struct Views {
    /// The code, with comments and string contents blanked out.
    pub(crate) code: String,
    /// Comments, documentation included.
    pub(crate) comments: String,
}

#[derive(Clone, Copy)]
enum In {
    Code,
    Comment,
    Text,
}

pub(crate) fn split(source: &str) -> Views {
    let chars: Vec<char> = source.chars().collect();
    let mut views = Views {
        code: String::new(),
        comments: String::new(),
    };
    let mut at = 0;
    while at < chars.len() {
        let (kind, len) = next(&chars, at);
        for &c in &chars[at..at + len] {
            let blank = if c == '\n' { '\n' } else { ' ' };
            views
                .code
                .push(if matches!(kind, In::Code) { c } else { blank });
            views.comments.push(if matches!(kind, In::Comment) {
                c
            } else {
                blank
            });
        }
        at += len;
    }
    views
}

/// Returns the code without comments and character literals, and with one `"` for each string.
pub(crate) fn with_strings_marked(source: &str) -> String {
    let chars: Vec<char> = source.chars().collect();
    let (mut code, mut at) = (String::new(), 0);
    while at < chars.len() {
        let (kind, len) = next(&chars, at);
        code.push(match kind {
            In::Code => chars[at],
            In::Text if chars[at] != '\'' => '"',
            In::Text | In::Comment => ' ',
        });
        code.extend(chars[at + 1..at + len].iter().filter(|c| **c == '\n'));
        at += len;
    }
    code
}

/// Returns the kind and length of the token at `at`.
fn next(chars: &[char], at: usize) -> (In, usize) {
    let rest = &chars[at..];
    let after_word = at > 0 && is_word(chars[at - 1]);
    match rest {
        ['/', '/', ..] => (
            In::Comment,
            rest.iter().position(|c| *c == '\n').unwrap_or(rest.len()),
        ),
        ['/', '*', ..] => (In::Comment, block_comment(rest)),
        ['"', ..] => (In::Text, quoted(rest, '"')),
        ['\'', ..] if is_char(rest) => (In::Text, quoted(rest, '\'')),
        ['r', ..] if !after_word => raw(rest, 1),
        ['b' | 'c', 'r', ..] if !after_word => raw(rest, 2),
        _ => (In::Code, 1),
    }
}

pub(crate) fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn is_char(rest: &[char]) -> bool {
    matches!(rest, [_, '\\', ..] | [_, _, '\'', ..])
}

fn quoted(rest: &[char], quote: char) -> usize {
    let mut at = 1;
    while at < rest.len() {
        match rest[at] {
            '\\' => at += 2,
            c if c == quote => return at + 1,
            _ => at += 1,
        }
    }
    rest.len()
}

/// Lexes a raw string whose opening letters (such as `br`) take up `prefix` characters. If no raw
/// string starts here after all, consumes a single character as code.
fn raw(rest: &[char], prefix: usize) -> (In, usize) {
    let hashes = rest[prefix..].iter().take_while(|c| **c == '#').count();
    if rest.get(prefix + hashes) != Some(&'"') {
        return (In::Code, 1);
    }
    let body = prefix + hashes + 1;
    let closes = |at: usize| {
        rest[at] == '"'
            && rest[at + 1..]
                .iter()
                .take(hashes)
                .filter(|c| **c == '#')
                .count()
                == hashes
    };
    let end = (body..rest.len())
        .find(|&at| closes(at))
        .map(|at| at + 1 + hashes);
    (In::Text, end.unwrap_or(rest.len()))
}

fn block_comment(rest: &[char]) -> usize {
    let (mut depth, mut at) = (0_usize, 0);
    while at < rest.len() {
        match rest[at..] {
            ['/', '*', ..] => (depth, at) = (depth + 1, at + 2),
            ['*', '/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
        if depth == 0 {
            return at;
        }
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_comments_are_not_code() {
        let source = "let a = \"x // \\\" y\"; // say z\n/* one /* two */ three */ fn f<'a>() {}";
        let views = split(source);
        assert!(views.code.contains("let a = ") && views.code.contains("fn f<'a>() {}"));
        for text in ["x", "y", "z", "one", "two", "three"] {
            assert!(
                !views.code.split_whitespace().any(|word| word == text),
                "{text}"
            );
        }
        assert!(views.comments.contains("say z") && views.comments.contains("three"));
        assert!(!views.comments.contains('x'));
    }

    #[test]
    fn raw_strings_and_char_literals_are_delimited_correctly() {
        let views =
            split("let r = r#\"a \"b\" { \"#; let c = '{'; let d = '\\''; let e = b\"{\"; end");
        assert!(!views.code.contains('{'), "{}", views.code);
        assert!(views.code.ends_with("end"));
    }

    #[test]
    fn line_numbers_are_preserved() {
        let source = "a\n/* b\nc */ d\n\"e\nf\" g\n";
        let views = split(source);
        assert_eq!(views.code.lines().count(), source.lines().count());
        assert_eq!(views.code.lines().nth(2).map(str::trim), Some("d"));
        assert_eq!(views.code.lines().nth(4).map(str::trim), Some("g"));
    }

    #[test]
    fn unterminated_source_keeps_its_length() {
        for source in ["\"abc", "/* abc", "r#\"abc", "'\\", "r#", "b"] {
            assert_eq!(split(source).code.chars().count(), source.chars().count());
        }
    }
}

//! [`Scanner`]: the tokens that JSON and the syntax of shapes have in common.

use {crate::text::strip_bom, core::fmt::Display};

/// A syntax error's message, which includes its position.
pub(crate) type Result<T> = core::result::Result<T, String>;

pub(crate) struct Scanner<'t> {
    text: &'t str,
    rest: &'t str,
}

impl<'t> Scanner<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        let text = strip_bom(text);
        Self { text, rest: text }
    }

    /// Skips white space and returns the next character.
    pub(crate) fn peek(&mut self) -> Option<char> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
        self.rest.chars().next()
    }

    /// Consumes `sign` if it comes next.
    pub(crate) fn eat(&mut self, sign: char) -> bool {
        let is_next = self.peek() == Some(sign);
        if is_next {
            self.rest = &self.rest[sign.len_utf8()..];
        }
        is_next
    }

    pub(crate) fn expect(&mut self, sign: char) -> Result<()> {
        if self.eat(sign) {
            return Ok(());
        }
        Err(self.expected(format_args!("`{sign}`")))
    }

    pub(crate) fn end(&mut self) -> Result<()> {
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.expected("the end")),
        }
    }

    /// Returns the keyword, name or number that comes next, which may be empty.
    pub(crate) fn peek_word(&mut self) -> &'t str {
        self.peek();
        let end = self.rest.find(|letter| !is_in_word(letter));
        &self.rest[..end.unwrap_or(self.rest.len())]
    }

    /// Consumes the result of [`Scanner::peek_word`].
    pub(crate) fn word(&mut self) -> &'t str {
        let word = self.peek_word();
        self.rest = &self.rest[word.len()..];
        word
    }

    /// Consumes a JSON string.
    pub(crate) fn string(&mut self) -> Result<String> {
        self.expect('"')?;
        let mut string = String::new();
        loop {
            let end = self.rest.find(|one| matches!(one, '"' | '\\' | ..' '));
            let (plain, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            string.push_str(plain);
            self.rest = rest;
            if let Some(rest) = rest.strip_prefix('"') {
                self.rest = rest;
                return Ok(string);
            }
            let Some(escape) = rest.strip_prefix('\\') else {
                return Err(self.error("a string does not end, or has a control character"));
            };
            let (letter, rest) = unescape(escape).ok_or_else(|| self.error("invalid escape"))?;
            string.push(letter);
            self.rest = rest;
        }
    }

    pub(crate) fn expected(&mut self, what: impl Display) -> String {
        let found = match (self.peek(), self.peek_word()) {
            (None, _) => "the end".to_owned(),
            (Some(sign), "") if sign.is_ascii_graphic() => format!("`{sign}`"),
            (Some(sign), "") => format!("`{}`", sign.escape_default()),
            (_, word) => format!("`{word:.32}`"),
        };
        self.error(format_args!("expected {what}, found {found}"))
    }

    pub(crate) fn error(&self, what: impl Display) -> String {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let column = before.chars().rev().take_while(|one| *one != '\n').count() + 1;
        match before.matches('\n').count() {
            0 => format!("{what} at column {column}"),
            ends => format!("{what} at line {}, column {column}", ends + 1),
        }
    }
}

pub(crate) const fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-' | '+' | '.')
}

/// Decodes the escape that follows a backslash, and returns the text after it.
fn unescape(text: &str) -> Option<(char, &str)> {
    fn unit(text: &str) -> Option<(u16, &str)> {
        let (hex, rest) = text.split_at_checked(4)?;
        let unit = u16::from_str_radix(hex, 16).ok()?;
        (!hex.starts_with('+')).then_some((unit, rest))
    }
    let (kind, rest) = text.split_at_checked(1)?;
    let letter = match kind {
        "\"" => '"',
        "\\" => '\\',
        "/" => '/',
        "b" => '\u{8}',
        "f" => '\u{c}',
        "n" => '\n',
        "r" => '\r',
        "t" => '\t',
        "u" => {
            let (first, rest) = unit(rest)?;
            if let Some(letter) = char::from_u32(first.into()) {
                return Some((letter, rest));
            }
            let (second, rest) = unit(rest.strip_prefix("\\u")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, rest));
        }
        _ => return None,
    };
    Some((letter, rest))
}

/// Appends `text` as a JSON string. All control characters are escaped, so that the result is safe
/// for a terminal.
pub(crate) fn put_string(out: &mut String, text: &str) {
    out.push('"');
    for letter in text.chars() {
        match letter {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            _ if letter.is_control() => {
                let escape = format!("\\u{:04x}", u32::from(letter));
                out.push_str(&escape);
            }
            _ => out.push(letter),
        }
    }
    out.push('"');
}

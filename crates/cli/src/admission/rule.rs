//! [`Rule`]: a `Jwt` validator, written as one argument.

use {
    crate::{
        admission::{Trust, trust::read_keys},
        args::parse_time,
        failure::Failure,
        files::in_file,
        io::{
            json::{Printer, is_like_number},
            numbers,
        },
    },
    core::str::FromStr,
    mosaik::tickets::{ChronoDuration, Jwt, Refusal, VerifyingKey},
    serde_json::Value,
    std::{
        path::Path,
        sync::{Arc, Once},
    },
};

const SETTINGS: &str = "keys, name, key, issuer, audience, subject, claim, peer-claim, \
                        revocations, max-lifetime, max-age, allow-non-expiring, allow-bearers and \
                        allow-any-account";
/// The settings that a validator has at most once.
const SINGLE: [&str; 7] = [
    "keys",
    "name",
    "subject",
    "peer-claim",
    "revocations",
    "max-lifetime",
    "max-age",
];

/// The tickets that admit a peer, such as `keys=office.jwks,issuer=office`.
///
/// Parsing a rule reads its files, so a command with an unusable rule never joins the network.
#[derive(Clone, Debug)]
pub struct Rule {
    validator: Jwt,
    trust: Trust,
    following: Arc<Once>,
}

impl Rule {
    /// Builds a rule from the names and values of its settings.
    pub fn new(settings: &[(String, Option<String>)]) -> Result<Self, String> {
        parse(settings).map_err(|why| why.to_string())
    }

    /// Returns the validator, which from now on follows changes to its key set and revocations.
    pub fn validator(&self) -> Jwt {
        self.following.call_once(|| {
            let trust = self.trust.clone();
            trust.report_skipped();
            tokio::spawn(async move { trust.follow().await });
        });
        self.validator.clone()
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::new(&settings(text).map_err(|why| why.to_string())?)
    }
}

fn parse(settings: &[(String, Option<String>)]) -> Result<Rule, Failure> {
    let all = |wanted: &'static str| {
        let named = settings.iter().filter(move |(name, _)| name == wanted);
        named.filter_map(|(_, value)| value.as_deref())
    };
    if let Some(name) = SINGLE.into_iter().find(|name| all(name).count() > 1) {
        return Err(Failure::new(format!("`{name}` is given twice")));
    }
    let (keys, name) = (all("keys").next().map(Path::new), all("name").next());
    if name.is_some() && keys.is_none() {
        return Err(Failure::new("`name` names a key set, so it needs `keys`"));
    }
    let trust = Trust::read(keys, name, all("revocations").next().map(Path::new))?;
    let fixed = all("key").map(|file| {
        let file = Path::new(file);
        VerifyingKey::from_text(&read_keys(file)?).map_err(|why| in_file(file, why))
    });
    let mut validator = trust.policy(fixed.collect::<Result<_, _>>()?)?;
    for (name, value) in settings {
        validator = apply(validator, name, value.as_deref()).map_err(Failure::new)?;
    }
    validator.check_rules().map_err(|why| match why {
        Refusal::NoAccountRule => Failure::new(
            "`peer-claim` would admit every account of the identity provider; add `subject`, \
             `claim`, or `audience` unless the peer claim is `aud`, or add `allow-any-account`, \
             which keeps the ids",
        ),
        other => other.into(),
    })?;
    Ok(Rule {
        validator,
        trust,
        following: Arc::new(Once::new()),
    })
}

fn apply(validator: Jwt, name: &str, value: Option<&str>) -> Result<Jwt, String> {
    let invalid = |why: &str| format!("`{name}`: {why}");
    let time = |text| {
        let time = parse_time(text).map_err(invalid)?;
        Ok::<_, String>(ChronoDuration::from_std(time).unwrap_or(ChronoDuration::MAX))
    };
    Ok(match (name, value) {
        ("keys" | "name" | "key" | "revocations", Some(_)) => validator,
        ("issuer", Some(issuer)) => validator.allow_issuer(issuer),
        ("audience", Some(audience)) => validator.allow_audience(audience),
        ("subject", Some(subject)) => validator.require_subject(subject),
        ("peer-claim", Some(claim)) => validator.with_peer_claim(claim),
        ("claim", Some(claim)) => {
            let (claim, value) = parse_claim(claim).map_err(|why| invalid(&why))?;
            validator.require_claim(claim, value)
        }
        ("max-lifetime", Some(text)) => validator.max_lifetime(time(text)?),
        ("max-age", Some(text)) => validator.max_age(time(text)?),
        ("allow-non-expiring", None) => validator.allow_non_expiring(),
        ("allow-bearers", None) => validator.allow_bearers(),
        ("allow-any-account", None) => validator.allow_any_account(),
        ("allow-non-expiring" | "allow-bearers" | "allow-any-account", Some(_)) => {
            return Err(format!("`{name}` takes no value"));
        }
        _ => {
            return Err(format!(
                "cannot use `{name}`: a rule looks like keys=office.jwks,issuer=office, and its \
                 settings are {SETTINGS}"
            ));
        }
    })
}

/// Splits a rule into names and values, at commas outside of double quotes and brackets.
fn settings(text: &str) -> Result<Vec<(String, Option<String>)>, Failure> {
    let (mut is_quoted, mut is_escaped, mut depth) = (false, false, 0_usize);
    let parts = text.split(|letter| {
        match letter {
            _ if core::mem::take(&mut is_escaped) => {}
            '\\' => is_escaped = is_quoted,
            '"' => is_quoted = !is_quoted,
            '[' | '{' if !is_quoted => depth += 1,
            ']' | '}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == ',' && !is_quoted && depth == 0
    });
    let parts: Vec<&str> = parts.filter(|part| !part.trim().is_empty()).collect();
    if is_quoted || depth > 0 {
        return Err(Failure::new("a quote or bracket is not closed"));
    }
    parts.into_iter().map(setting).collect()
}

fn setting(text: &str) -> Result<(String, Option<String>), Failure> {
    let Some((name, value)) = text.split_once('=') else {
        return Ok((text.trim().to_ascii_lowercase(), None));
    };
    let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
    let unquoted = value
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    match unquoted.unwrap_or(value) {
        "" => Err(Failure::new(format!(
            "`{name}` is empty; is a variable unset?"
        ))),
        value => Ok((name, Some(value.to_owned()))),
    }
}

pub(crate) fn parse_claim(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let would_change = |number: &str| {
        format!(
            "`{number}` would not stay as it is written if it became a number; for text, put it in double quotes"
        )
    };
    let parsed: Value = match serde_json::from_str(value) {
        Ok(parsed) => numbers::check_64(value).map(|()| parsed)?,
        Err(_) if is_like_number(value) => return Err(would_change(value)),
        Err(_) => return Ok((name.into(), value.into())),
    };
    let padded = Some(value).filter(|value| parsed.is_number() && value.trim() != *value);
    if let Some(number) = Printer::SerdeJson.respelled(value).or(padded) {
        return Err(would_change(number));
    }
    Ok((name.into(), parsed))
}

//! `mosaik ticket`: issues, inspects and verifies the JSON Web Tokens that admit peers.
//!
//! Keys are read only from files, because arguments show up in process lists and shell history.

mod args;

pub(crate) use args::TicketCommand;

use {
    crate::{
        admission::{Trust, bare_token},
        failure::Failure,
        files::{self, create_secret_file, in_file, read_secret},
        io::shown::escape_controls,
    },
    args::{InspectArgs, IssueArgs, KeyArgs, Lifetime, VerifyArgs},
    mosaik::{
        Digest,
        tickets::{
            ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, Refusal, SigningKey, Unproven,
        },
    },
    serde_json::Value,
    std::{
        io::{self, Write},
        time::SystemTime,
    },
};

pub(crate) fn run(command: &TicketCommand) -> Result<(), Failure> {
    match command {
        TicketCommand::Key(args) => key(args),
        TicketCommand::Issue(args) => issue(args),
        TicketCommand::Inspect(args) => inspect(args),
        TicketCommand::Verify(args) => verify(args),
    }
}

/// Writes a new secret key to a file, and the public key to standard output.
///
/// On Unix, only the owner can read the file. Elsewhere it inherits the directory's permissions.
fn key(args: &KeyArgs) -> Result<(), Failure> {
    // If the secret key file exists, print its public key instead of failing. When a user
    // reruns the command with `> public-key-file`, the shell has already emptied that file, so
    // failing would leave the user without the public key.
    if args.file.exists() {
        return known_key(args);
    }
    let key = EdDsaSigningKey::random();
    create_secret_file(&args.file, &key.to_secret_jwk(&args.id))?;
    let public = key.verifying_key().to_jwk(&args.id);
    write(&format!("{{\"keys\": [{public}]}}\n"))
}

fn known_key(args: &KeyArgs) -> Result<(), Failure> {
    let failed = |why: &str| {
        let path = args.file.display();
        Failure::new(format!("{path} exists and was not changed: {why}"))
    };
    let text = read_secret(&args.file)?;
    let key = SigningKey::from_text(&text).map_err(|why| failed(&why.to_string()))?;
    let Ok(Value::Object(mut fields)) = serde_json::from_str(&text) else {
        return Err(failed(
            "its key is not a JWK; for a key in PEM, `openssl pkey -pubout` prints the public key",
        ));
    };
    if key.id() != Some(&args.id) {
        let id = key.id().unwrap_or_default();
        return Err(failed(&format!(
            "its key has the id {id:?}, which differs from --id"
        )));
    }
    if !fields.contains_key("d") {
        return Err(failed("its key has no public part"));
    }
    // Keep only what is known to be public, because an RSA key has several secret fields.
    let public = ["kty", "kid", "alg", "crv", "x", "y", "n", "e"];
    fields.retain(|name, _| public.contains(&name.as_str()));
    fields.insert("use".into(), "sig".into());
    write(&format!("{{\"keys\": [{}]}}\n", Value::Object(fields)))
}

fn issue(args: &IssueArgs) -> Result<(), Failure> {
    let key = SigningKey::from_text(&read_secret(&args.key)?);
    let key = key.map_err(|why| in_file(&args.key, why))?;
    let mut tickets = JwtTicketBuilder::new(key);
    if let Lifetime(Some(lifetime)) = args.expires_in {
        let lifetime = ChronoDuration::from_std(lifetime);
        tickets = tickets.expires_in(lifetime.unwrap_or(ChronoDuration::MAX));
    }
    for (name, value) in [
        ("iss", &args.issuer),
        ("aud", &args.audience),
        ("sub", &args.subject),
        ("jti", &args.id),
    ] {
        if let Some(value) = value {
            tickets = tickets.claim(name, value.as_str());
        }
    }
    for (name, value) in &args.claims {
        tickets = tickets.claim(name, value.clone());
    }
    let ticket = tickets.build(&args.peer);
    write(&format!("{}\n", String::from_utf8_lossy(ticket.data())))
}

fn inspect(args: &InspectArgs) -> Result<(), Failure> {
    let token = Unproven::read(token(args.token.as_deref())?.as_bytes())?;
    let claims = serde_json::to_string_pretty(&token.claims.all).map_err(io::Error::from)?;
    let claims = escape_controls(&claims);
    let key = token.key.map(|key| format!(" by the key {key:?}"));
    let (algorithm, key) = (token.algorithm, key.unwrap_or_default());
    write(&format!(
        "{claims}\nIt says that it is signed with {algorithm}{key}. That was not checked.\n"
    ))
}

fn verify(args: &VerifyArgs) -> Result<(), Failure> {
    let trust = Trust::read(Some(&args.keys), None, args.revocations.as_deref())?;
    let mut policy = trust.policy(Vec::new())?;
    policy = args.peer_claim.iter().fold(policy, Jwt::with_peer_claim);
    if args.allow_non_expiring {
        policy = policy.allow_non_expiring();
    }
    policy = args.issuer.iter().fold(policy, Jwt::allow_issuer);
    policy = args.audience.iter().fold(policy, Jwt::allow_audience);
    policy = args.subject.iter().fold(policy, Jwt::require_subject);
    for (name, value) in &args.claims {
        policy = policy.require_claim(name, value.clone());
    }
    if args.allow_any_account {
        policy = policy.allow_any_account();
    }
    policy.check_rules().map_err(|why| match why {
        Refusal::NoAccountRule => Failure::usage(
            "--peer-claim would admit every account of the identity provider; add --subject, \
             --claim, or --audience unless the peer claim is `aud`, or pass --allow-any-account",
        ),
        other => other.into(),
    })?;
    let token = token(args.token.as_deref())?;
    // A skipped key may be why the signature cannot be verified.
    let claims = policy.read(token.as_bytes());
    let claims = claims.inspect_err(|_| trust.report_skipped())?;
    let peer = match (&args.peer, policy.peers(&claims).first(), &args.peer_claim) {
        (Some(peer), ..) => *peer.as_bytes(),
        (None, Some(peer), _) => *peer,
        (None, None, Some(name)) => {
            return Err(Failure::new(format!("the claim `{name}` names no peer")));
        }
        (None, None, None) => {
            let why = "the token names no peer, so anyone who reads it can use it; if a claim \
                       other than `sub` or `cnf` has the peer's id, name it with --peer-claim";
            return Err(Failure::new(why));
        }
    };
    let until = policy.check(token.as_bytes(), &peer, SystemTime::now().into())?;
    let until = until.map_or_else(|| "for ever".into(), |time| format!("until {time}"));
    let peer = Digest::from_bytes(peer);
    write(&format!("good {until}, for the peer {peer}\n"))
}

impl From<Refusal> for Failure {
    fn from(why: Refusal) -> Self {
        Self::new(why)
    }
}

/// Returns the `given` token, or reads one from standard input.
fn token(given: Option<&str>) -> Result<String, Failure> {
    let token = match given {
        Some(token) => token.to_owned(),
        None => files::text(io::stdin())?,
    };
    Ok(bare_token(&token))
}

fn write(text: &str) -> Result<(), Failure> {
    Ok(io::stdout().write_all(text.as_bytes())?)
}

//! [`Presented`]: the tickets that a command's node publishes, and what the user is told about them.

use {
    crate::{
        failure::Failure,
        files::{POLL_INTERVAL, Watched, in_file, read},
        session::{say, warn},
    },
    core::time::Duration,
    mosaik::{
        Digest, PeerId,
        discovery::{Discovery, Obstacle},
        network::environment::bare_token,
        tickets::{Claims, Jwt, Subject, Ticket, Unproven},
    },
    serde_json::Value,
    std::{
        path::PathBuf,
        time::{Instant, SystemTime},
    },
};

/// Short enough that a command with a short `--timeout` still reports a refusal.
const REFUSAL_POLL_MIN: Duration = Duration::from_millis(200);
const REFUSAL_POLL_MAX: Duration = Duration::from_secs(10);

/// A ticket whose claims were read. Only peers can verify its signature.
struct Token {
    ticket: Ticket,
    claims: Claims,
}

impl Token {
    /// Parses a ticket, and fails if no peer would accept it from the node `own`. That is `None` if
    /// the node has a new identity at each start.
    fn parse(text: &str, own: Option<PeerId>) -> Result<Self, String> {
        let text = bare_token(text);
        if text.is_empty() {
            return Err("the file is empty".to_owned());
        }
        let claims = Unproven::read(text.as_bytes());
        let claims = claims.map_err(|why| format!("not a ticket: {why}"))?.claims;
        check_holder(&claims, own)?;
        let ticket = Ticket::new(Jwt::CLASS, text.into());
        let token = Self { ticket, claims };
        token.expiry().map_or(Ok(token), Err)
    }

    /// Describes when the ticket expired, if it has.
    fn expiry(&self) -> Option<String> {
        let end = self.claims.expires?;
        (SystemTime::from(end) <= SystemTime::now()).then(|| format!("the ticket expired at {end}"))
    }
}

fn check_holder(claims: &Claims, own: Option<PeerId>) -> Result<(), String> {
    // Without `sub` or `cnf`, only the peers' validators know which claim must name this node.
    let Subject::Peer(holder) = &claims.admits else {
        return Ok(());
    };
    let name = Digest::from_bytes(*holder);
    let Some(own) = own else {
        return Err(format!(
            "the ticket is for the peer {name}, but this node has a new identity at each start; \
             pass that peer's identity with --identity-file"
        ));
    };
    let is_own = |value: &Value| value.as_str().and_then(|id| id.parse().ok()) == Some(own);
    let names_own =
        |value: &Value| is_own(value) || value.as_array().is_some_and(|all| all.iter().any(is_own));
    // A provider's account id in `sub` can look like a peer id, beside the claim that is one.
    let is_named = !claims.all.contains_key("cnf") && claims.all.values().any(names_own);
    if is_named || own.as_bytes() == holder {
        Ok(())
    } else {
        Err(format!(
            "the ticket is for the peer {name}, but this node is {own}"
        ))
    }
}

pub(super) struct Presented {
    own: Option<PeerId>,
    files: Vec<PathBuf>,
    tokens: Vec<Token>,
}

impl Presented {
    /// Reads the tickets of the node `own`, and fails if one is useless.
    pub(super) fn read(files: Vec<PathBuf>, own: Option<PeerId>) -> Result<Self, Failure> {
        let tokens = files
            .iter()
            .map(|file| Token::parse(&read(file)?, own).map_err(|why| in_file(file, why)));
        let tokens = tokens.collect::<Result<_, _>>()?;
        Ok(Self { own, files, tokens })
    }

    pub(super) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.tokens.iter().map(|token| token.ticket.clone())
    }

    /// Publishes renewed tickets, and reports expiry and refusals. Never returns.
    pub(super) async fn follow(self, discovery: Discovery, has_credentials: bool) {
        let why = if has_credentials && self.files.is_empty() {
            "refuses this node's credentials, or requires a ticket too; its log gives the reason"
        } else {
            refusal(!self.files.is_empty())
        };
        tokio::join!(self.renew(&discovery), report_refusal(&discovery, why));
    }

    async fn renew(mut self, discovery: &Discovery) {
        let mut watched: Vec<_> = self.files.iter().map(|file| Watched::new(file)).collect();
        let mut reported = vec![None; self.files.len()];
        while !self.files.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            for (at, file) in self.files.iter().enumerate() {
                if let Some(watched) = &mut watched[at] {
                    watched.poll(|text| {
                        let is_same = bare_token(text).as_bytes() == self.tokens[at].ticket.data();
                        if !is_same {
                            replace(
                                &mut self.tokens,
                                at,
                                Token::parse(text, self.own)?,
                                discovery,
                            );
                            say!("{}: presenting the new ticket", file.display());
                        }
                        Ok(())
                    });
                }
                let expiry = self.tokens[at].expiry();
                if let Some(why) = expiry.as_ref().filter(|_| expiry != reported[at]) {
                    warn(format_args!("{}: {why}; renew the file", file.display()));
                }
                reported[at] = expiry;
            }
        }
    }
}

fn replace(tokens: &mut [Token], at: usize, new: Token, discovery: &Discovery) {
    // Add before removing, so that no peer sees an entry without a ticket.
    discovery.add_ticket(new.ticket.clone());
    let old = core::mem::replace(&mut tokens[at], new).ticket.id();
    if tokens.iter().all(|token| token.ticket.id() != old) {
        discovery.remove_ticket(old);
    }
}

/// Reports the first peer that refuses this node, which would otherwise just seem to be alone.
async fn report_refusal(discovery: &Discovery, why: &str) {
    let started = Instant::now();
    loop {
        let interval = (started.elapsed() / 4).clamp(REFUSAL_POLL_MIN, REFUSAL_POLL_MAX);
        tokio::time::sleep(interval).await;
        let mut attempts = discovery.attempts().into_iter();
        if let Some(attempt) = attempts.find(|at| at.obstacle == Some(Obstacle::TicketRefusedThere))
        {
            let peer = attempt.address.id.fmt_short();
            return warn(format_args!("peer {peer} {why}"));
        }
    }
}

/// Describes a peer's refusal and its remedy.
pub(crate) const fn refusal(has_tickets: bool) -> &'static str {
    if has_tickets {
        "accepts none of this node's tickets; its log and `mosaik ticket verify` give the reason"
    } else {
        "requires a ticket; present one with --ticket and --identity-file, or give valid --credentials"
    }
}

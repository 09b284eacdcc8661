//! [`Page`]: the gateway's status page.
//!
//! The page loads no external resources, and inserts all data from users, solvers and the chain as
//! text, never as markup. Its content security policy is a second defence against injected scripts.

use {
    crate::{
        Failure,
        council::Council,
        market::{self, Market, shortened},
    },
    bytes::Bytes,
    http_body_util::Full,
    hyper::{Response, header},
    mosaik::{
        PeerId, Tag,
        discovery::{Discovery, PeerEntry},
        groups::Standing,
    },
    near_intents_core::{
        Payload, Verified,
        auction::{Exact, Open, Progress, Settlement, Subject},
    },
    serde_json::{Value, json},
    std::time::{Duration, Instant},
    tokio::sync::Mutex,
};

/// How long the `/state` response is cached for all viewers.
const CACHE_TTL: Duration = Duration::from_millis(250);
const MAX_OPEN: usize = 50;
/// How many quotes are shown per request or intent.
const MAX_QUOTES: usize = 5;
const MAX_SETTLEMENTS: usize = 50;
const MAX_NODES: usize = 100;
const MAX_SOLVERS: usize = 50;
/// The roles that nodes advertise as discovery tags.
const ROLES: [&str; 5] = ["auctioneer", "relayer", "gateway", "solver", "user"];

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

pub(super) fn file(path: &str) -> Option<Response<Full<Bytes>>> {
    let (kind, text) = match path {
        "/" => ("text/html", include_str!("page/index.html")),
        "/page.css" => ("text/css", include_str!("page/page.css")),
        "/page.js" => ("text/javascript", include_str!("page/page.js")),
        _ => return None,
    };
    let answer = Response::builder()
        .header(header::CONTENT_TYPE, format!("{kind}; charset=utf-8"))
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::REFERRER_POLICY, "no-referrer")
        .header(header::CACHE_CONTROL, "no-cache")
        .body(Full::new(Bytes::from_static(text.as_bytes())));
    Some(answer.expect("a valid answer"))
}

pub(super) struct Page {
    discovery: Discovery,
    council: Council,
    shown: Mutex<Option<(Instant, Bytes)>>,
}

impl Page {
    pub(super) fn new(discovery: Discovery, council: Council) -> Self {
        Self {
            discovery,
            council,
            shown: Mutex::default(),
        }
    }

    /// Returns the page's data as JSON, from the cache if it is fresh.
    pub(super) async fn state(&self) -> Result<Bytes, Failure> {
        // Hold the lock during a refresh, so that concurrent callers share its result.
        let mut shown = self.shown.lock().await;
        if let Some((then, state)) = &*shown
            && then.elapsed() < CACHE_TTL
        {
            return Ok(state.clone());
        }
        let state = Bytes::from(self.read().await?.to_string());
        *shown = Some((Instant::now(), state.clone()));
        Ok(state)
    }

    async fn read(&self) -> Result<Value, Failure> {
        let (council, now_ms) = (&self.council, market::now_ms());
        let (market, overview) = (&*council.market, council.overview(0).await?);
        let (open, settlements) = (
            council.open(MAX_OPEN).await?,
            council.latest(MAX_SETTLEMENTS).await?,
        );
        let solvers = council.solvers(MAX_SOLVERS).await?.into_iter().map(|(who, record)| {
            json!({
                "who": who,
                "quotes": record.quotes,
                "wins": record.wins,
                "faults": record.faults,
                "suspended_until_ms": Some(record.suspended_until_ms).filter(|until| *until > now_ms),
            })
        });
        let chain = overview.chain.unwrap_or_default();
        Ok(json!({
            "now_ms": now_ms,
            "market": market.name,
            "chain": {
                "id": market.rpc.chain_id,
                "contract": market.rules.contract,
                "simulated": market.is_simulated,
                "height": Some(chain.height).filter(|height| *height > 0),
                "fee_pips": overview.fee.pips(),
                "trouble": chain.trouble,
            },
            "solvers": solvers.collect::<Vec<_>>(),
            "group": self.members(),
            "nodes": self.nodes(),
            "open": open.iter().map(|one| open_json(market, one)).collect::<Vec<_>>(),
            "settlements": settlements.iter().map(|one| settled(market, one)).collect::<Vec<_>>(),
        }))
    }

    fn members(&self) -> Value {
        let status = self.council.members();
        json!({
            "leader": status.leader.map(name),
            "commands": status.committed,
            "voters": status.standings.iter().filter(|it| it.1 == Standing::Voter).count(),
            "can_lose": status.can_lose,
        })
    }

    fn nodes(&self) -> Vec<Value> {
        let status = self.council.members();
        let catalog = self.discovery.catalog();
        let (market, tag) = (&self.council.market, self.council.market.tag());
        let is_ours = |peer: &&PeerEntry| market.name.is_none() || peer.tags().contains(&tag);
        let known = catalog.iter().filter(is_ours).take(MAX_NODES);
        let mut nodes: Vec<_> = known
            .map(|peer| {
                let has = |role: &&&str| peer.tags().contains(&Tag::from(**role));
                let role = ROLES.iter().find(has).copied().unwrap_or("other");
                let member = status.standings.iter().find(|it| it.0 == *peer.id());
                let part = match member.map(|it| it.1) {
                    _ if status.leader == Some(*peer.id()) => "leads",
                    Some(Standing::Voter) => "votes",
                    Some(Standing::Learner) => "catches up",
                    Some(Standing::Observer) => "follows",
                    None => "",
                };
                let up_s = peer.uptime().as_secs();
                json!({ "name": name(*peer.id()), "role": role, "part": part, "up_s": up_s })
            })
            .collect();
        nodes.sort_by_key(|node| {
            let role = ROLES.iter().position(|role| node["role"] == **role);
            (role.unwrap_or(ROLES.len()), node["name"].to_string())
        });
        nodes
    }
}

fn name(peer: PeerId) -> String {
    peer.fmt_short().to_string()
}

/// Converts an open request or intent and its best quotes to JSON for the page.
fn open_json(market: &Market, open: &Open) -> Value {
    let mut shown = match &open.subject {
        Subject::Request(request) => {
            let (gives, gets) = match request.amount {
                Exact::In(amount) => (
                    market.show(&request.asset_in, amount),
                    market.symbol(&request.asset_out),
                ),
                Exact::Out(amount) => (
                    market.symbol(&request.asset_in),
                    market.show(&request.asset_out, amount),
                ),
            };
            json!({ "kind": "asks", "gives": [gives], "gets": [gets] })
        }
        Subject::Intent(intent) => {
            let (gives, gets) = sides(market, intent, None);
            let who = intent.payload().signer_id.as_str();
            json!({ "kind": "wants", "who": who, "gives": gives, "gets": gets, "memo": memo(intent) })
        }
    };
    // Solvers are clients of the gateway too, and could outbid any amount that it shows.
    let is_public = market.auctioneer_key.is_none();
    let quotes = open.quotes.iter().filter(|_| is_public).take(MAX_QUOTES);
    let quotes = quotes.map(|quote| {
        let user = match &open.subject {
            Subject::Intent(intent) => Some(intent.payload()),
            Subject::Request(_) => None,
        };
        // Show only the amounts that the solver pays, including any bonus for the user.
        let (gives, _) = sides(market, quote, user);
        json!({ "who": quote.payload().signer_id, "gives": gives })
    });
    shown["quotes"] = quotes.collect();
    shown["quoted"] = json!(open.quotes.len());
    shown["id"] = json!(open.id);
    shown["closes_ms"] = json!(open.closes_ms);
    shown
}

/// Formats the amounts that the signer gives (including any bonus for `user`) and gets.
fn sides(market: &Market, signed: &Verified, user: Option<&Payload>) -> (Vec<String>, Vec<String>) {
    let payload = signed.payload();
    let trades = payload.trades().unwrap_or_default();
    let gifts = user.and_then(|user| payload.gifts_to(&user.signer_id));
    let gifts = gifts.unwrap_or_default();
    let (mut gives, mut gets) = (Vec::new(), Vec::new());
    for (token, delta) in trades.iter() {
        let amount = delta.unsigned_abs();
        if delta < 0 {
            gives.push(market.show(token, amount.saturating_add(gifts.get(token))));
        } else {
            gets.push(market.show(token, amount));
        }
    }
    (gives, gets)
}

fn settled(market: &Market, settlement: &Settlement) -> Value {
    let summary = market.summarize(settlement);
    let user = summary.user.as_ref();
    let (state, detail) = match &settlement.progress {
        Progress::Matched => ("matched", None),
        Progress::Broadcast(transaction) => ("submitted", Some(transaction)),
        Progress::Settled(transaction) => ("settled", Some(transaction)),
        Progress::Failed(why) => ("failed", Some(why)),
    };
    json!({
        "id": settlement.id,
        "index": settlement.index,
        "matched_ms": settlement.matched_ms,
        "who": user.map(|user| &user.payload().signer_id),
        "with": summary.others,
        "gives": summary.gives,
        "gets": summary.gets,
        "memo": user.and_then(memo),
        "state": state,
        "detail": detail,
    })
}

/// Returns the first memo among the message's intents, truncated for display.
fn memo(signed: &Verified) -> Option<String> {
    let text: Value = serde_json::from_str(signed.signed().text()).ok()?;
    let mut intents = text["intents"].as_array()?.iter();
    let memo = intents.find_map(|intent| intent["memo"].as_str())?;
    Some(shortened(memo))
}

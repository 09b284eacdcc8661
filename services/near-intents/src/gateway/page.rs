//! [`Page`]: the gateway's status page.
//!
//! The page loads no external resources, and inserts all data from users, solvers and the chain as
//! text, never as markup. Its content security policy is a second defence against injected scripts.

use {
    crate::{
        Failure,
        council::{Council, Members},
        market::{self, Market, shortened},
        shards::Councils,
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
        AccountId, Payload, Verified,
        auction::{Exact, Open, Progress, Reputation, Settlement, Subject},
    },
    serde_json::{Value, json},
    std::{
        cmp::Reverse,
        collections::BTreeMap,
        time::{Duration, Instant},
    },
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
    councils: Councils,
    shown: Mutex<Option<(Instant, Bytes)>>,
}

impl Page {
    pub(super) fn new(discovery: Discovery, councils: Councils) -> Self {
        Self {
            discovery,
            councils,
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
        let (market, now_ms) = (&*self.councils.market, market::now_ms());
        let (mut overviews, mut open, mut settlements) = (Vec::new(), Vec::new(), Vec::new());
        for council in self.councils.all.iter() {
            overviews.push(council.overview(0).await?);
            open.extend(council.open(MAX_OPEN).await?);
            let latest = council.latest(MAX_SETTLEMENTS).await?;
            settlements.extend(latest.into_iter().map(|one| (&*council.market, one)));
        }
        open.sort_by_key(|one| one.closes_ms);
        open.truncate(MAX_OPEN);
        settlements.sort_by_key(|(_, one)| Reverse(one.matched_ms));
        settlements.truncate(MAX_SETTLEMENTS);
        let solvers = self.solvers(now_ms).await?.into_iter().map(|(who, record)| {
            json!({
                "who": who,
                "quotes": record.quotes,
                "wins": record.wins,
                "faults": record.faults,
                "suspended_until_ms": Some(record.suspended_until_ms).filter(|until| *until > now_ms),
            })
        });
        let chains = overviews
            .into_iter()
            .map(|one| (one.chain.unwrap_or_default(), one.fee));
        let chains: Vec<_> = chains.collect();
        let trouble = chains.iter().find_map(|(chain, _)| chain.trouble.as_ref());
        let latest = chains.iter().max_by_key(|(chain, _)| chain.height);
        let (chain, fee) = latest.expect("a market has at least one shard");
        let groups: Vec<_> = self.councils.all.iter().map(Council::members).collect();
        // A reader that knows nothing of shards must not take the market for healthier than any of them.
        let weakest = groups
            .iter()
            .min_by_key(|group| (group.leader.is_some(), group.can_lose));
        let mut state = json!({
            "now_ms": now_ms,
            "market": market.name,
            "chain": {
                "id": market.rpc.chain_id,
                "contract": market.rules.contract,
                "simulated": market.is_simulated,
                "height": Some(chain.height).filter(|height| *height > 0),
                "fee_pips": fee.pips(),
                "trouble": trouble,
            },
            "solvers": solvers.collect::<Vec<_>>(),
            "group": weakest.map(group_json),
            "nodes": self.nodes(&groups),
            "open": open.iter().map(|one| open_json(market, one)).collect::<Vec<_>>(),
            "settlements": settlements.iter().map(|(part, one)| settled(part, one)).collect::<Vec<_>>(),
        });
        if market.has_shards() {
            let shards = self
                .councils
                .all
                .iter()
                .zip(&groups)
                .map(|(council, group)| {
                    let mut shown = group_json(group);
                    shown["name"] = json!(council.market.shard_name());
                    shown
                });
            state["shards"] = shards.collect();
        }
        Ok(state)
    }

    /// Adds up each solver's records in all shards.
    async fn solvers(&self, now_ms: u64) -> Result<Vec<(AccountId, Reputation)>, Failure> {
        // A solver that is far down in each shard can still lead in the sum.
        let max = if self.councils.market.has_shards() {
            usize::MAX
        } else {
            MAX_SOLVERS
        };
        let mut sums = BTreeMap::<_, Reputation>::new();
        for council in self.councils.all.iter() {
            for (who, record) in council.solvers(max).await? {
                let sum = sums.entry(who).or_default();
                sum.quotes += record.quotes;
                sum.wins += record.wins;
                sum.faults += record.faults;
                sum.suspended_until_ms = sum.suspended_until_ms.max(record.suspended_until_ms);
            }
        }
        let mut solvers: Vec<_> = sums.into_iter().collect();
        solvers.sort_by_key(|(_, sum)| {
            Reverse((sum.suspended_until_ms > now_ms, sum.wins, sum.quotes))
        });
        solvers.truncate(MAX_SOLVERS);
        Ok(solvers)
    }

    fn nodes(&self, groups: &[Members]) -> Vec<Value> {
        let catalog = self.discovery.catalog();
        let (market, tag) = (&self.councils.market, self.councils.market.tag());
        let is_ours = |peer: &&PeerEntry| market.name.is_none() || peer.tags().contains(&tag);
        let known = catalog.iter().filter(is_ours).take(MAX_NODES);
        let mut nodes: Vec<_> = known
            .map(|peer| {
                let has = |role: &&&str| peer.tags().contains(&Tag::from(**role));
                let role = ROLES.iter().find(has).copied().unwrap_or("other");
                let is = |standing| {
                    (groups.iter()).any(|group| group.standings.contains(&(*peer.id(), standing)))
                };
                let parts = [
                    (
                        groups.iter().any(|group| group.leader == Some(*peer.id())),
                        "leads",
                    ),
                    (is(Standing::Voter), "votes"),
                    (is(Standing::Learner), "catches up"),
                    (is(Standing::Observer), "follows"),
                ];
                let part = parts
                    .iter()
                    .find(|(applies, _)| *applies)
                    .map_or("", |(_, part)| part);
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

fn group_json(group: &Members) -> Value {
    json!({
        "leader": group.leader.map(name),
        "commands": group.committed,
        "voters": group.standings.iter().filter(|(_, standing)| *standing == Standing::Voter).count(),
        "can_lose": group.can_lose,
    })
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
    let mut shown = json!({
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
    });
    if let Some(shard) = market.shard_name() {
        shown["shard"] = shard.into();
    }
    shown
}

/// Returns the first memo among the message's intents, truncated for display.
fn memo(signed: &Verified) -> Option<String> {
    let text: Value = serde_json::from_str(signed.signed().text()).ok()?;
    let mut intents = text["intents"].as_array()?.iter();
    let memo = intents.find_map(|intent| intent["memo"].as_str())?;
    Some(shortened(memo))
}

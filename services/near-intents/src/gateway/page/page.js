"use strict";

// Untrusted data is only ever inserted as text, never as markup.

const INTERVAL_MS = 1000;
const COUNT = new Intl.NumberFormat("en", { notation: "compact" });
const STATES = { settled: "good", failed: "bad" };

// The API key, if the gateway needs one, comes from the URL fragment: /#key=...
const key = new URLSearchParams(location.hash.slice(1)).get("key");
const headers = key ? { "x-api-key": key } : {};

function element(name, kind, ...content) {
  const made = document.createElement(name);
  if (kind) made.className = kind;
  made.append(...content.filter((part) => part !== null && part !== undefined && part !== ""));
  return made;
}

const row = (...content) => element("div", "row", ...content);
const soft = (...content) => element("div", "soft", ...content);
const short = (account) => (account.length > 24 ? `${account.slice(0, 8)}…${account.slice(-4)}` : account);

function who(account) {
  const made = element("span", "account", short(account));
  made.title = account;
  return made;
}

function trade(gives, gets) {
  const side = (amounts) => element("span", "side", amounts.join(" + ") || "nothing");
  return element("span", "trade", side(gives), " → ", side(gets));
}

function showOpen(open, now) {
  const left = Math.max(0, open.closes_ms - now) / 1000;
  const quotes = open.quotes.map((quote, place) =>
    element("li", place === 0 ? "good" : "", `${quote.gives.join(" + ")} from `, who(quote.who)));
  const more = open.quoted - open.quotes.length;
  if (more > 0) quotes.push(element("li", "", quotes.length ? `and ${more} more` : `${more} quoted, amounts hidden`));
  return element("li", "",
    row(trade(open.gives, open.gets), element("span", "wait", `${left.toFixed(0)} s`)),
    open.who ? soft("signed by ", who(open.who)) : soft("asked, not signed yet"),
    open.memo ? element("div", "soft memo", open.memo) : null,
    quotes.length ? element("ul", "soft quotes", ...quotes) : soft("no quotes yet"));
}

function showSettlement(settlement) {
  const file = element("a", "", `#${settlement.index}`);
  file.href = `settlements/${encodeURIComponent(settlement.id)}/arguments`;
  file.title = "Arguments for the verifier contract's execute_intents";
  const time = new Date(settlement.matched_ms).toLocaleTimeString();
  return element("li", "",
    row(trade(settlement.gives, settlement.gets),
      element("span", STATES[settlement.state] ?? "wait", settlement.state)),
    soft(file, settlement.shard ? ` in ${settlement.shard},` : null, ` ${time}, `, who(settlement.who ?? ""),
      ...settlement.with.flatMap((other, place) => [place ? " and " : " with ", who(other)])),
    settlement.memo ? element("div", "soft memo", settlement.memo) : null,
    settlement.detail ? showDetail(settlement) : null);
}

function showDetail({ state, detail }) {
  if (state === "failed") return element("div", "soft bad", detail);
  return element("div", "soft transaction", "tx ", element("span", "hash", detail));
}

function duration(seconds) {
  return seconds < 60 ? `${seconds}\u00a0s` : `${Math.floor(seconds / 60)}\u00a0min`;
}

function showSolver(solver, now) {
  const left = Math.ceil(((solver.suspended_until_ms ?? 0) - now) / 1000);
  return element("tr", "",
    element("td", "", who(solver.who),
      left > 0 ? element("div", "soft bad", `suspended for ${duration(left)}`) : null),
    element("td", "", COUNT.format(solver.quotes)),
    element("td", "", COUNT.format(solver.wins)),
    element("td", solver.faults ? "bad" : "", COUNT.format(solver.faults)));
}

function showChain(chain) {
  const block = chain.height === null ? "not read yet" : `block ${chain.height}`;
  document.getElementById("chain").textContent =
    `${chain.contract} on chain “${chain.id}”, ${block}, fee ${chain.fee_pips / 10000}%`;
  document.getElementById("simulated").hidden = !chain.simulated;
}

function showNode(node) {
  return element("li", "",
    row(element("span", "trade", node.role),
      element("span", node.part === "leads" ? "good" : "soft", node.part)),
    soft(`${node.name}, up for ${duration(node.up_s)}`));
}

function show(id, items, nothing) {
  const list = document.getElementById(id);
  const empty = list.tagName === "TBODY"
    ? element("tr", "", element("td", "soft", nothing))
    : element("li", "soft", nothing);
  const children = items.length ? items : [empty];
  // Replacing unchanged items would clear the selection while a hash is being copied.
  const old = [...list.children];
  const kept = children.map((child) => {
    const place = old.findIndex((other) => other.isEqualNode(child));
    return place < 0 ? child : old.splice(place, 1)[0];
  });
  for (const child of old) child.remove();
  kept.forEach((child, place) => {
    if (list.children[place] !== child) list.insertBefore(child, list.children[place] ?? null);
  });
}

function summarise(text, isBad) {
  const summary = document.getElementById("summary");
  // Screen readers announce every update, so skip unchanged text.
  if (summary.textContent !== text) summary.textContent = text;
  summary.classList.toggle("bad", isBad);
}

function describe(group) {
  if (!group.leader) return ["No leader: matching is paused", true];
  if (group.can_lose === 0) return [`${group.voters} auctioneers, none of which may fail`, true];
  return [`${group.voters} auctioneers, ${group.leader} leads`, false];
}

function describeShards(shards) {
  const paused = shards.filter((shard) => !shard.leader).map((shard) => shard.name);
  if (paused.length) return [`No leader for ${paused.join(", ")}: matching is paused there`, true];
  const weak = shards.filter((shard) => shard.can_lose === 0).length;
  if (weak) return [`${shards.length} shards, of which ${weak} cannot lose an auctioneer`, true];
  return [`${shards.length} shards, each with a leader`, false];
}

function showShard(shard) {
  const [text, isBad] = describe(shard);
  return element("li", "", element("div", "trade", shard.name), element("div", isBad ? "soft bad" : "soft", text));
}

async function update() {
  try {
    const answer = await fetch("state", { headers });
    const state = await answer.json();
    if (!answer.ok) throw new Error(state.error?.message ?? answer.statusText);
    const [group, isBad] = state.shards ? describeShards(state.shards) : describe(state.group);
    const { trouble } = state.chain;
    summarise(trouble ? `${group}. Trouble with the chain: ${trouble}` : group, isBad || !!trouble);
    document.getElementById("market").textContent = state.market ?? "";
    showChain(state.chain);
    document.getElementById("open-count").textContent = state.open.length || "";
    show("open", state.open.map((open) => showOpen(open, state.now_ms)), "No open requests or intents.");
    show("settlements", state.settlements.map(showSettlement), "No settlements yet.");
    show("solvers", state.solvers.map((solver) => showSolver(solver, state.now_ms)), "No quotes yet.");
    document.getElementById("shards-section").hidden = !state.shards;
    show("shards", (state.shards ?? []).map(showShard), "");
    show("nodes", state.nodes.map(showNode), "No nodes are known.");
  } catch (error) {
    summarise(`Failed to load the status: ${error.message}`, true);
  }
  setTimeout(update, INTERVAL_MS);
}

update();

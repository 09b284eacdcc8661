// The tables below the graph. While a node is selected, they show only the rows that involve it.

/** @import {Content} from "./dom.js" */
/** @import {Group, Member, Plan, Server, Ticket, View} from "./types.js" */
/**
 * @template T
 * @typedef {object} Table
 * @property {string} title
 * @property {T[]} rows
 * @property {(row: T) => string} key Identifies a row from one overview to the next.
 * @property {(row: T) => string[]} nodes The nodes that a row involves.
 * @property {[string, (row: T, key: string) => Content | Content[], "number"?][]} columns
 */

import { h } from "./dom.js";
import { NONE, count, duration, plural, scaled, span } from "./format.js";
import { badge, expander, list, nodeButton, nodeList, section, severity } from "./widgets.js";

/** How many rows a table shows until it is expanded. */
const ROWS = 20;

/**
 * Returns a section for each table that has rows.
 * @param {View} view
 */
export function tableSections(view) {
  const activity = [streams, functions, groups, machines, topics, queues, locks];
  const all = [plans, servers, ...activity, nodes, tickets, refusals, waits];
  // A network can have thousands of flows and links, so they are listed for one node at a time.
  if (view.selected !== null) all.push(flows, links);
  return all.map((table) => table(view)).filter((section) => section !== null);
}

/**
 * @template T
 * @param {View} view
 * @param {Table<T>} table
 */
function table(view, { title, rows, key, nodes, columns }) {
  const { selected } = view;
  const matching = selected === null ? rows : rows.filter((row) => nodes(row).includes(selected));
  if (matching.length === 0) return null;
  const shown = view.expanded.has(title) ? matching : matching.slice(0, ROWS);
  const head = columns.map(([name, , style]) =>
    h("th", { scope: "col", class: style ?? null }, name),
  );
  const body = shown.map((row) => {
    const cells = columns.map(([name, cell, style]) =>
      h("td", { class: style ?? null }, cell(row, `${title} ${key(row)} ${name}`)),
    );
    return h("tr", { key: key(row) }, cells);
  });
  return section(
    title,
    count(matching.length) + (selected === null ? "" : ` of ${count(rows.length)}`),
    h(
      "div",
      { class: "scroll" },
      h("table", { "aria-label": title }, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body)),
    ),
    expander(view, title, matching.length - ROWS),
  );
}

/**
 * A name that is marked if it has a problem, above a line of details.
 * @param {View} view
 * @param {{name: string, network: string}} row
 */
function subject(view, { name, network }, details = "") {
  const worst = severity(view, (problem) => problem.subject === name);
  const notes = [view.overview.networks.length > 1 ? network : "", details].filter(Boolean);
  return [
    h("strong", {}, name),
    worst ? badge(worst, worst) : null,
    notes.length > 0 ? small(notes.join(" · ")) : null,
  ];
}

/** @param {string} text */
function small(text) {
  return h("small", {}, text);
}

/**
 * Shows the command that lists unfinished work with its errors, which reports leave out.
 *
 * @param {Pick<Group, "pending">} row
 * @param {string} name
 */
function lead({ pending }, name) {
  const command = Object.entries(pending).find(([key]) => key === name)?.[1];
  return command ? h("small", {}, h("code", {}, command)) : null;
}

/** @param {View} view */
function plans(view) {
  const { networks, plans, time_ms } = view.overview;
  /** @param {Plan} plan */
  const state = ({ state, network }) => [
    badge(state === "steady" ? "good" : "warning", state),
    networks.length > 1 ? small(network) : null,
  ];
  /** @param {Plan["steps"][number]} step */
  const step = ({ at_ms, text }) =>
    small(`${span(Math.max(0, Math.floor((time_ms - at_ms) / 1000)))} ago: ${text}`);
  return table(view, {
    title: "Plan",
    rows: plans,
    key: (plan) => plan.network,
    nodes: (plan) => plan.servers.map(({ node }) => node),
    columns: [
      ["State", state],
      ["Reason", (plan) => plan.summary],
      ["Latest steps", (plan, key) => list(view, key, plan.steps, step)],
    ],
  });
}

/** @param {View} view */
function servers(view) {
  const { networks, plans } = view.overview;
  const hasNetworks = networks.length > 1;
  /** @param {Server} server */
  const state = ({ is_running, may_stop }) => {
    if (may_stop) return badge("", "may stop");
    return is_running ? badge("good", "running") : badge("error", "missing");
  };
  /** @param {Server} server */
  const progress = ({ is_running, copied, groups }) =>
    is_running && groups > 0 ? `${count(copied)} of ${count(groups)}` : NONE;
  /** @param {Server} server */
  const data = ({ bytes, leaving }) => [
    bytes === null ? NONE : scaled(bytes, "B"),
    leaving > 0 ? small(`${plural(leaving, "group")} leaving`) : null,
  ];
  return table(view, {
    title: "Servers",
    rows: plans.flatMap(({ network, servers }) => servers.map((row) => ({ network, ...row }))),
    key: (row) => `${row.network} ${row.id}`,
    nodes: (row) => [row.node],
    columns: [
      ["Server", (row) => [nodeButton(view, row.node), hasNetworks ? small(row.network) : null]],
      ["Standing", (row) => [row.standing, row.location && small(row.location)]],
      ["State", (row) => [state(row), row.note && small(row.note)]],
      ["Groups copied", progress, "number"],
      ["Data", data, "number"],
    ],
  });
}

/** @param {View} view */
function streams(view) {
  return table(view, {
    title: "Streams",
    rows: view.overview.streams,
    key: (stream) => `${stream.network} ${stream.name}`,
    nodes: (stream) => [...stream.producers, ...stream.consumers],
    columns: [
      ["Stream", (stream) => subject(view, stream, stream.item_type)],
      ["Producers", (stream, key) => nodeList(view, key, stream.producers)],
      ["Consumers", (stream, key) => nodeList(view, key, stream.consumers)],
      ["Items/s", (stream) => scaled(stream.items_per_s), "number"],
      ["Bytes/s", (stream) => scaled(stream.bytes_per_s, "B"), "number"],
      ["Lag", (stream) => count(stream.lag), "number"],
      ["Lost", (stream) => count(stream.lost), "number"],
    ],
  });
}

/** @param {View} view */
function functions(view) {
  return table(view, {
    title: "Functions",
    rows: view.overview.functions,
    key: (row) => `${row.network} ${row.name}`,
    nodes: (row) => [...row.handlers, ...row.callers],
    columns: [
      ["Function", (row) => subject(view, row)],
      ["Handlers", (row, key) => nodeList(view, key, row.handlers)],
      ["Callers", (row, key) => nodeList(view, key, row.callers)],
      ["Calls/s", (row) => [scaled(row.calls_per_s), small(`${count(row.calls)} total`)], "number"],
      [
        "Errors/s",
        (row) => [scaled(row.errors_per_s), small(`${count(row.errors)} total`)],
        "number",
      ],
      ["p50", (row) => duration(row.p50_ms), "number"],
      ["p99", (row) => duration(row.p99_ms), "number"],
      ["Running", (row) => count(row.running), "number"],
      ["Oldest", (row) => duration(row.oldest_ms), "number"],
    ],
  });
}

/** @param {View} view */
function groups(view) {
  /** @param {Group} group */
  const leader = ({ leader }) =>
    leader === null ? badge("error", "none") : nodeButton(view, leader);
  /** @param {Member} member */
  const member = ({ node, standing, is_missing, lag, versions }) => {
    const notes = [
      standing === "voter" ? "" : standing,
      is_missing ? "missing" : lag ? `${count(lag)} behind` : "",
      versions ? `versions ${versions.oldest}-${versions.newest}` : "",
    ].filter(Boolean);
    const button = nodeButton(view, node, is_missing ? "error" : "");
    return h("span", { key: node }, button, notes.length > 0 ? small(notes.join(", ")) : null);
  };
  /** @param {Group} group */
  const kind = ({ kind, version }) => (version ? `${kind}, version ${version}` : kind);
  return table(view, {
    title: "Groups",
    rows: view.overview.groups,
    key: (group) => `${group.network} ${group.id}`,
    nodes: (group) => group.members.map(({ node }) => node),
    columns: [
      ["Group", (group) => subject(view, group, `${kind(group)} · ${group.id.slice(0, 10)}`)],
      ["Leader", leader],
      ["Members", (group, key) => list(view, key, group.members, member)],
      ["Voters", (group) => count(group.voters), "number"],
      ["Can lose", (group) => count(group.can_lose), "number"],
      [
        "Commits/s",
        (group) => [scaled(group.commits_per_s), small(`${count(group.committed)} total`)],
        "number",
      ],
      ["Lag", (group) => count(group.lag), "number"],
      ["Failed writes", (group) => count(group.failed_writes), "number"],
    ],
  });
}

/** @param {View} view */
function machines(view) {
  const rows = view.overview.groups.flatMap(({ machine, ...row }) =>
    machine ? [{ ...row, ...machine, name: row.name }] : [],
  );
  return table(view, {
    title: "Machines",
    rows,
    key: (row) => `${row.network} ${row.id}`,
    nodes: (row) => row.members.map(({ node }) => node),
    columns: [
      ["Shard", (row) => subject(view, row, row.id.slice(0, 10))],
      ["Bytes", (row) => scaled(row.bytes), "number"],
      ["Timers", (row) => count(row.timers), "number"],
      ["Backlog", (row) => count(row.unconfirmed_commands + row.unstored_outputs), "number"],
      ["Skips", (row) => count(row.skips), "number"],
      ["Longest apply", (row) => duration(row.longest_apply_us / 1000), "number"],
      ["Longest query", (row) => duration(row.longest_query_us / 1000), "number"],
      ["Gauges", (row) => row.gauges.map(({ name, value }) => `${name} ${value}`).join(", ")],
    ],
  });
}

/** @param {View} view */
function topics(view) {
  // One row for each consumer group, and for each topic without one.
  const rows = view.overview.groups.flatMap(({ topic, ...row }) => {
    if (!topic) return [];
    const groups = topic.groups.length > 0 ? topic.groups : [null];
    return groups.map((group) => ({ ...row, topic, group }));
  });
  return table(view, {
    title: "Topics",
    rows,
    key: (row) => `${row.network} ${row.id} ${row.group?.name}`,
    nodes: (row) => row.members.map(({ node }) => node),
    columns: [
      ["Topic", (row) => subject(view, row, row.topic.item_type)],
      ["Consumer group", (row) => (row.group ? [row.group.name, lead(row, row.group.name)] : NONE)],
      ["Items", ({ topic }) => count(topic.next - topic.first), "number"],
      ["Size", ({ topic }) => scaled(topic.bytes, "B"), "number"],
      ["Limit", ({ topic }) => scaled(topic.max_bytes, "B"), "number"],
      ["Delayed", ({ topic }) => count(topic.delayed), "number"],
      ["Lag", ({ group }) => count(group?.lag ?? null), "number"],
      ["Leased", ({ group }) => count(group?.leased ?? null), "number"],
      ["Failing", ({ group }) => count(group?.failing ?? null), "number"],
      ["Dead letters", ({ group }) => count(group?.dead_letters ?? null), "number"],
      ["Missed", ({ group }) => count(group?.missed ?? null), "number"],
    ],
  });
}

/** @param {View} view */
function queues(view) {
  return table(view, {
    title: "Queues",
    rows: view.overview.groups.flatMap(({ queue, ...row }) => (queue ? { ...row, ...queue } : [])),
    key: (queue) => `${queue.network} ${queue.id}`,
    nodes: (queue) => queue.members.map(({ node }) => node),
    columns: [
      ["Queue", (queue) => [...subject(view, queue), lead(queue, "")]],
      ["Depth", (queue) => count(queue.depth), "number"],
      ["Claimed", (queue) => count(queue.claimed), "number"],
      ["Oldest job", (queue) => duration(queue.oldest_ms), "number"],
      ["Dead letters", (queue) => count(queue.dead_letters), "number"],
    ],
  });
}

/** @param {View} view */
function locks(view) {
  return table(view, {
    title: "Locks",
    rows: view.overview.groups.flatMap(({ locks, ...row }) => (locks ? { ...row, ...locks } : [])),
    key: (lock) => `${lock.network} ${lock.id}`,
    nodes: (lock) => [...lock.holders, ...lock.members.map(({ node }) => node)],
    columns: [
      ["Lock", (lock) => subject(view, lock)],
      ["Holders", (lock, key) => nodeList(view, key, lock.holders)],
      ["Held", (lock) => count(lock.held), "number"],
    ],
  });
}

/** @param {View} view */
function nodes(view) {
  const styles = { up: "good", silent: "warning", dead: "error", stopped: "", uninspected: "" };
  const order = ["dead", "silent", "stopped", "up", "uninspected"];
  const hasNetworks = view.overview.networks.length > 1;
  /** @param {string} text */
  const item = (text) => h("span", { class: "item" }, text);
  return table(view, {
    title: "Nodes",
    // Nodes that are down come first, so that collapsing the table does not hide them.
    rows: view.overview.nodes.toSorted((a, b) => order.indexOf(a.state) - order.indexOf(b.state)),
    key: (node) => node.name,
    nodes: (node) => [node.name],
    columns: [
      ["Node", (node) => [nodeButton(view, node.name), hasNetworks ? small(node.network) : null]],
      ["State", (node) => [badge(styles[node.state], node.state), node.note && small(node.note)]],
      [
        "Peer id",
        (node) => h("code", {}, (view.selected ? node.id : node.id.slice(0, 10)) || NONE),
      ],
      ["Admits", (node) => node.admits ?? NONE],
      ["Location", (node) => node.location ?? NONE],
      ["Tags", (node, key) => list(view, key, node.tags, item)],
      ["Addresses", (node, key) => list(view, key, node.addresses, item)],
      ["Version", (node) => [node.version ?? NONE, node.commit].join(" ").trim(), "number"],
      [
        "Process",
        (node) => [
          String(node.process ?? NONE),
          node.process && !node.is_local ? small("remote") : null,
        ],
        "number",
      ],
      ["Uptime", (node) => span(node.uptime_s), "number"],
      ["Peers", (node) => count(node.peers), "number"],
    ],
  });
}

/** @param {View} view */
function tickets(view) {
  /** @param {Ticket} ticket */
  const expiry = ({ expires_in_s: left }) => {
    if (left === null) return NONE;
    return left < 0 ? badge("error", `expired ${span(-left)} ago`) : `in ${span(left)}`;
  };
  return table(view, {
    title: "Tickets",
    rows: view.overview.tickets,
    key: (ticket) => `${ticket.node} ${ticket.name}`,
    nodes: (ticket) => [ticket.node],
    columns: [
      ["Ticket", (ticket) => h("strong", {}, ticket.name)],
      ["Node", (ticket) => nodeButton(view, ticket.node)],
      ["Expires", expiry, "number"],
    ],
  });
}

/** @param {View} view */
function refusals(view) {
  return table(view, {
    title: "Refusals",
    rows: view.overview.refusals,
    key: (refusal) => `${refusal.node} ${refusal.peer} ${refusal.subject}`,
    nodes: (refusal) => [refusal.node, refusal.peer],
    columns: [
      ["Subject", (refusal) => h("strong", {}, refusal.subject)],
      ["Refused peer", (refusal) => nodeButton(view, refusal.peer)],
      ["Refused by", (refusal) => nodeButton(view, refusal.node)],
      ["Reason", (refusal) => refusal.reason],
      ["Count", (refusal) => count(refusal.count), "number"],
      ["Last", (refusal) => `${span(refusal.ago_s)} ago`, "number"],
    ],
  });
}

/** @param {View} view */
function waits(view) {
  return table(view, {
    title: "Waits",
    rows: view.overview.waits,
    key: (wait) => `${wait.node} ${wait.subject}`,
    nodes: (wait) => [wait.node],
    columns: [
      ["Waiting for", (wait) => h("strong", {}, wait.subject)],
      ["Node", (wait) => nodeButton(view, wait.node)],
      ["Found", (wait) => wait.detail],
      ["Time", (wait) => span(wait.for_s), "number"],
    ],
  });
}

/** @param {View} view */
function flows(view) {
  return table(view, {
    title: "Flows",
    rows: view.overview.streams.flatMap(({ name, flows }) =>
      flows.map((flow) => ({ name, ...flow })),
    ),
    key: (flow) => `${flow.name} ${flow.from} ${flow.to}`,
    nodes: (flow) => [flow.from, flow.to],
    columns: [
      ["Stream", (flow) => h("strong", {}, flow.name)],
      ["From", (flow) => nodeButton(view, flow.from)],
      ["To", (flow) => nodeButton(view, flow.to)],
      ["Items/s", (flow) => scaled(flow.items_per_s), "number"],
      ["Lag", (flow) => count(flow.lag), "number"],
      ["Lost", (flow) => count(flow.lost), "number"],
    ],
  });
}

/** @param {View} view */
function links(view) {
  return table(view, {
    title: "Links",
    rows: view.overview.links,
    key: (link) => `${link.from} ${link.to}`,
    nodes: (link) => [link.from, link.to],
    columns: [
      ["From", (link) => nodeButton(view, link.from)],
      ["To", (link) => nodeButton(view, link.to)],
      ["Path", (link) => link.path],
      ["Round trip", (link) => duration(link.rtt_ms), "number"],
    ],
  });
}

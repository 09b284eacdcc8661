// Fetches the overview once a second, draws the page from it, and handles the user's input.

/** @import {Overview, View} from "./types.js" */

import { h, update } from "./dom.js";
import { plural, shorten } from "./format.js";
import { topologySection } from "./graph.js";
import { problemsSection, tally } from "./problems.js";
import { tableSections } from "./tables.js";

const REFRESH_MS = 1_000;
const FETCH_TIMEOUT_MS = 5_000;

/** @type {View | null} Null until the first overview has arrived. */
let view = null;

/** @param {string} id */
function element(id) {
  const found = document.getElementById(id);
  if (found === null) throw new Error(`index.html has no element #${id}`);
  return found;
}

function draw() {
  if (view === null) return;
  const { networks, nodes, problems } = view.overview;
  const content = element("content");
  const isEmpty = nodes.length === 0;
  const sections = [
    isEmpty && problems.length === 0 ? null : problemsSection(view),
    isEmpty ? null : topologySection(view, content.clientWidth - 2),
    ...tableSections(view),
  ].filter((section) => section !== null);
  update(content, [...sections, isEmpty ? emptyState() : null, filterBar(view)]);
  const links = sections.map(({ attributes: { key = null, id } }) =>
    h("a", { key, href: `#${id}` }, String(key)),
  );
  update(element("sections"), links);
  const names = shorten(networks.join(", "), 40);
  update(element("summary"), [h("bdi", {}, names), plural(nodes.length, "node")]);
  document.title = [tally(problems), names, "mosaik"].filter(Boolean).join(" · ");
}

function emptyState() {
  return h(
    "div",
    { key: "empty", class: "card empty" },
    h("h2", {}, "No nodes found"),
    h(
      "p",
      {},
      "Nodes appear here as soon as they start. On this machine, the dashboard sees the nodes that ",
      "run as the same user and with the same ",
      h("code", {}, "MOSAIK_RUNTIME_DIR"),
      ".",
    ),
    h("p", {}, "To see an example, run ", h("code", {}, "mosaik demo --dashboard"), "."),
  );
}

/** @param {View} view */
function filterBar({ selected }) {
  if (selected === null) return null;
  return h(
    "div",
    { key: "filter", class: "filter" },
    h("span", {}, "Filtered by ", h("bdi", {}, shorten(selected, 40))),
    h("button", { "data-node": selected }, "Show all nodes"),
  );
}

/** @param {string | null} failure Why the page is out of date, if it is. */
function showStatus(failure) {
  document.body.classList.toggle("offline", failure !== null);
  update(element("status"), [failure === null ? "Live" : "Offline"]);
  const age =
    view && ` The data below is from ${new Date(view.overview.time_ms).toLocaleString()}.`;
  update(element("notice"), failure === null ? [] : [failure, age]);
}

/** @returns {Promise<Overview | string>} The overview, or why there is none. */
async function fetchOverview() {
  try {
    // The page's own query contains the token.
    const signal = AbortSignal.timeout(FETCH_TIMEOUT_MS);
    const response = await fetch(`overview.json${location.search}`, { signal });
    if (response.status === 403) {
      return "The token in this URL is missing or out of date. Open the URL that mosaik printed when it started.";
    }
    if (!response.ok) return `The dashboard's server answered with status ${response.status}.`;
    return await response.json();
  } catch {
    return "The dashboard's server does not answer. Is mosaik still running?";
  }
}

async function refresh() {
  const started = performance.now();
  try {
    const overview = await fetchOverview();
    if (typeof overview === "string") return showStatus(overview);
    const selected = overview.nodes.find(({ name }) => name === view?.selected)?.name ?? null;
    view = { overview, selected, expanded: view?.expanded ?? new Set() };
    draw();
    showStatus(null);
  } finally {
    setTimeout(refresh, started + REFRESH_MS - performance.now());
  }
}

/** @param {EventTarget | null} target */
function activate(target) {
  if (view === null || !(target instanceof Element)) return;
  const name = target.closest("[data-node]")?.getAttribute("data-node");
  const key = target.closest("[data-expand]")?.getAttribute("data-expand");
  if (typeof name === "string") {
    view.selected = view.selected === name ? null : name;
  } else if (typeof key === "string") {
    if (!view.expanded.delete(key)) view.expanded.add(key);
  } else {
    return;
  }
  draw();
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { key, target } = event;
  if (key === "Escape" && view !== null) {
    view.selected = null;
    draw();
  }
  // SVG has no buttons, so the graph's nodes need their own key handling.
  if (!(target instanceof SVGElement) || event.altKey || event.ctrlKey || event.metaKey) return;
  let next = null;
  if (key === "Enter" || key === " ") {
    activate(target);
  } else if (key === "ArrowRight" || key === "ArrowDown") {
    next = target.nextElementSibling ?? target.parentElement?.firstElementChild;
  } else if (key === "ArrowLeft" || key === "ArrowUp") {
    next = target.previousElementSibling ?? target.parentElement?.lastElementChild;
  } else {
    return;
  }
  if (next instanceof SVGElement) next.focus();
  event.preventDefault();
}

addEventListener("click", (event) => activate(event.target));
addEventListener("keydown", onKey);
addEventListener("resize", draw);
await refresh();

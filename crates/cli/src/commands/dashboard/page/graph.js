// The topology. Nodes stand on a ring in the order of their names, so they move only when a node
// joins or leaves. A force layout would shift whenever a connection opens or closes.

/** @import {Content} from "./dom.js" */
/** @import {Link, Peer, View} from "./types.js" */
/** @typedef {{x: number, y: number}} Point */
/** @typedef {Point & {node: Peer, angle: number}} Place */
/** @typedef {{places: Map<string, Place>, isDense: boolean, radius: number}} Ring */
/** @typedef {{from: string, to: string, streams: string[], severity: string}} Arrow */

import { h } from "./dom.js";
import { plural, shorten } from "./format.js";
import { section, severity } from "./widgets.js";

/** With more nodes than this, the nodes are small and their labels point outwards. */
const ROOMY_NODES = 20;
/** More lines of one kind than this would hide each other, and be slow to paint. */
const MAX_LINES = 1_200;
const MAX_LABELLED_ARROWS = 8;
/** On a narrow screen, the graph shrinks this far and then scrolls. */
const MIN_SCALE = 0.7;
const LABEL_LETTERS = 18;
/** The approximate width of a letter in a label. All lengths are in CSS pixels. */
const LETTER_WIDTH = 7.5;

/**
 * @param {View} view
 * @param {number} available The width that the graph can use without scrolling.
 */
export function topologySection(view, available) {
  const { nodes, links } = view.overview;
  const { ring, width, height } = layOut(nodes, available);
  const scale = Math.min(1, Math.max(MIN_SCALE, available / width));
  const arrows = arrowsOf(view);
  const direct = legible(
    view,
    links.filter((link) => !link.is_relayed),
  );
  const relayed = legible(
    view,
    links.filter((link) => link.is_relayed),
  );
  const flows = legible(view, arrows, (arrow) => arrow.severity !== "");
  const drawn = direct.length + relayed.length + flows.length;
  const hint =
    view.selected !== null
      ? "Showing the selected node's links and flows."
      : drawn < links.length + arrows.length
        ? "There are too many lines to draw. Select a node to see its links and flows."
        : "Select a node to filter the tables.";
  const graph = h(
    "svg",
    {
      class: ring.isDense ? "dense" : null,
      width: width * scale,
      height: height * scale,
      viewBox: `${-width / 2} ${-height / 2} ${width} ${height}`,
      role: "group",
      "aria-label": "Nodes. Use the arrow keys to move between them.",
    },
    h("defs", {}, ["", "warning", "error"].map(arrowhead)),
    lines(ring, direct, "link"),
    lines(ring, relayed, "link relayed"),
    h(
      "g",
      { "aria-hidden": "true" },
      flows.map((flow) => arrow(ring, flow, flows.length)),
    ),
    h(
      "g",
      {},
      [...ring.places.values()].map((place, index) => vertex(view, ring, place, index)),
    ),
  );
  return section(
    "Topology",
    `${plural(links.length, "link")}. ${hint}`,
    h("div", { class: "graph" }, graph),
    legend(),
  );
}

/**
 * @param {Peer[]} nodes
 * @param {number} available
 */
function layOut(nodes, available) {
  const { compare } = new Intl.Collator("en", { numeric: true });
  const sorted = nodes.toSorted((a, b) => compare(a.network, b.network) || compare(a.name, b.name));
  const isDense = nodes.length > ROOMY_NODES;
  // A roomy graph also has notes, which come and go and must not move the nodes.
  const longest = isDense ? Math.max(...nodes.map(({ name }) => name.length)) : LABEL_LETTERS;
  const letters = Math.min(longest, LABEL_LETTERS);
  const margin = Math.ceil(letters * LETTER_WIDTH) + 30;
  const ry = isDense ? Math.max(170, nodes.length * 2.3) : Math.min(70 + nodes.length * 9, 230);
  const fitting = Math.max(available / 2 - margin, nodes.length * 10);
  const rx = isDense ? ry : Math.min(ry * 2.6, fitting);
  const places = sorted.map((node, index) => {
    // Starting on the left puts two nodes side by side.
    const angle = Math.PI + (2 * Math.PI * index) / nodes.length;
    const x = nodes.length === 1 ? 0 : Math.round(rx * Math.cos(angle));
    return { node, angle, x, y: Math.round(ry * Math.sin(angle)) };
  });
  const reach = Math.max(...places.map(({ y }) => Math.abs(y)));
  return {
    ring: {
      places: new Map(places.map((place) => [place.node.name, place])),
      isDense,
      radius: isDense ? 5 : 12,
    },
    width: 2 * Math.ceil(rx + margin),
    height: 2 * (reach + (isDense ? margin : 58)),
  };
}

/**
 * Returns one arrow for all flows from one node to another.
 * @param {View} view
 */
function arrowsOf(view) {
  /** @type {Map<string, Arrow>} */
  const arrows = new Map();
  for (const stream of view.overview.streams) {
    const problems = view.overview.problems.filter(({ subject }) => subject === stream.name);
    for (const { from, to } of stream.flows) {
      const key = `${from}\n${to}`;
      const arrow = arrows.get(key) ?? { from, to, streams: [], severity: "" };
      arrows.set(key, arrow);
      if (!arrow.streams.includes(stream.name)) arrow.streams.push(stream.name);
      const problem = problems.find(({ nodes }) => nodes.includes(to));
      if (problem && arrow.severity !== "error") arrow.severity = problem.severity;
    }
  }
  return [...arrows.values()];
}

/**
 * Returns the lines to draw: those of the selected node, or all, or else only the urgent ones.
 * @template {Link | Arrow} T
 * @param {View} view
 * @param {T[]} all
 * @param {(line: T) => boolean} isUrgent
 */
function legible({ selected }, all, isUrgent = () => false) {
  if (selected !== null) return all.filter(({ from, to }) => from === selected || to === selected);
  return all.length <= MAX_LINES ? all : all.filter(isUrgent).slice(0, MAX_LINES);
}

/**
 * @param {Ring} ring
 * @param {Link[]} links
 * @param {string} style
 */
function lines({ places }, links, style) {
  const segments = links.map(({ from, to }) => {
    const [a, b] = [places.get(from), places.get(to)];
    return a && b ? `M${a.x} ${a.y}L${b.x} ${b.y}` : "";
  });
  return h("path", { class: style, d: segments.join("") });
}

/** @param {string} severity */
function arrowhead(severity) {
  return h(
    "marker",
    {
      id: `head${severity}`,
      class: `flow ${severity}`,
      viewBox: "0 0 10 10",
      refX: 7,
      refY: 5,
      markerWidth: 5,
      markerHeight: 5,
      orient: "auto",
    },
    h("path", { d: "M0 0L10 5L0 10z" }),
  );
}

/**
 * @param {Ring} ring
 * @param {Arrow} arrow
 * @param {number} total The number of arrows in the graph.
 */
function arrow({ places, radius }, { from, to, streams, severity }, total) {
  const [a, b] = [places.get(from), places.get(to)];
  // The tables list a node's subscriptions to its own streams.
  if (!a || !b || a === b) return null;
  // The bend separates the arrow from the link, and from an arrow in the other direction.
  const bend = { x: (a.x + b.x) / 2 + (b.y - a.y) / 9, y: (a.y + b.y) / 2 - (b.x - a.x) / 9 };
  const [start, end] = [towards(a, bend, radius + 4), towards(b, bend, radius + 9)];
  const middle = { x: (a.x + b.x + 2 * bend.x) / 4, y: (a.y + b.y + 2 * bend.y) / 4 };
  const names = streams.join(", ");
  return h(
    "g",
    { key: `${from}\n${to}`, class: `flow ${severity}` },
    h("title", {}, `${names}: ${from} to ${to}`),
    h("path", {
      d: `M${start.x} ${start.y}Q${bend.x} ${bend.y} ${end.x} ${end.y}`,
      "marker-end": `url(#head${severity})`,
    }),
    total <= MAX_LABELLED_ARROWS ? h("text", middle, shorten(names, LABEL_LETTERS)) : null,
  );
}

/**
 * @param {Point} from
 * @param {Point} to
 * @param {number} distance
 */
function towards(from, to, distance) {
  const angle = Math.atan2(to.y - from.y, to.x - from.x);
  return { x: from.x + distance * Math.cos(angle), y: from.y + distance * Math.sin(angle) };
}

/**
 * @param {View} view
 * @param {Ring} ring
 * @param {Place} place
 * @param {number} index
 */
function vertex(view, ring, place, index) {
  const { name, state } = place.node;
  const led = view.overview.groups.filter(({ leader }) => leader === name).map(({ name }) => name);
  const problems = view.overview.problems.filter(({ nodes }) => nodes.includes(name));
  const role = led.length > 0 ? `leads ${led.join(", ")}` : "";
  const facts = [name, state, role, ...new Set(problems.map(({ kind }) => kind))];
  const worst = severity(view, ({ nodes }) => nodes.includes(name));
  const isSelected = view.selected === name;
  return h(
    "g",
    {
      key: name,
      class: `vertex ${worst}`,
      transform: `translate(${place.x} ${place.y})`,
      role: "button",
      // The graph is a single tab stop.
      tabindex: isSelected || (view.selected === null && index === 0) ? 0 : -1,
      "data-node": name,
      "aria-pressed": String(isSelected),
    },
    h("title", {}, facts.filter(Boolean).join(", ")),
    symbol(ring.radius, state, led.length > 0),
    label(ring, place, state === "up" ? role : state),
  );
}

/**
 * @param {number} radius
 * @param {string} state
 * @param {boolean} isLeader
 */
function symbol(radius, state, isLeader) {
  const star = "M0-7L2-2.4L7-2L3.2 1.3L4.3 6L0 3.5L-4.3 6L-3.2 1.3L-7-2L-2-2.4z";
  const marks = { dead: "M-4-4L4 4M-4 4L4-4", silent: "M-2.5-4V4M2.5-4V4" };
  const mark = state === "dead" || state === "silent" ? marks[state] : null;
  return h(
    "g",
    { class: `symbol ${state}`, transform: `scale(${radius / 12})` },
    h("circle", { class: "halo", r: 17 }),
    h("circle", { class: "disc", r: 12 }),
    mark ? h("path", { class: "mark", d: mark }) : null,
    isLeader && !mark ? h("path", { class: "star", d: star }) : null,
  );
}

/**
 * @param {Ring} ring
 * @param {Place} place
 * @param {string} note A second line, if there is room for it.
 */
function label({ isDense, radius }, { node, angle }, note) {
  const name = shorten(node.name, LABEL_LETTERS);
  const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
  const gap = cos < 0 ? -radius - 10 : radius + 10;
  const anchor = cos < 0 ? "end" : "start";
  if (isDense) {
    const transform = `rotate(${(angle * 180) / Math.PI + (cos < 0 ? 180 : 0)})`;
    return h("text", { x: gap, y: 4, "text-anchor": anchor, transform }, name);
  }
  const isAtPole = Math.abs(cos) < 0.2;
  const x = isAtPole ? 0 : gap;
  const y = isAtPole ? (sin < 0 ? -24 - (note ? 14 : 0) : 33) : sin * 14 + (note ? -2 : 4);
  return h(
    "text",
    { x, y, "text-anchor": isAtPole ? "middle" : anchor },
    name,
    note ? h("tspan", { x, dy: 14 }, shorten(note, LABEL_LETTERS)) : null,
  );
}

function legend() {
  /** @type {(text: string, style: string, shape: Content) => Content} */
  const entry = (text, style, shape) =>
    h(
      "li",
      {},
      h(
        "svg",
        { width: 22, height: 20, viewBox: "-11 -10 22 20" },
        h("g", { class: style }, shape),
      ),
      text,
    );
  const line = "M-11 0H9";
  return h(
    "ul",
    { class: "legend", "aria-hidden": "true" },
    ["up", "silent", "dead", "stopped", "uninspected"].map((state) =>
      entry(state, "", symbol(7, state, false)),
    ),
    entry("leader", "", symbol(7, "up", true)),
    entry("has a problem", "error", symbol(6, "up", false)),
    entry("direct link", "", h("path", { class: "link", d: line })),
    entry("relayed link", "", h("path", { class: "link relayed", d: line })),
    entry("stream", "flow", h("path", { d: line, "marker-end": "url(#head)" })),
  );
}

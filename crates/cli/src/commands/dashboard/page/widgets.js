// Elements that several sections use. `main.js` handles clicks on `data-node` and `data-expand`.

/** @import {Content} from "./dom.js" */
/** @import {Problem, View} from "./types.js" */

import { h } from "./dom.js";
import { NONE, count } from "./format.js";

/** How many items a list shows until it is expanded. */
const LIST_ITEMS = 4;

/**
 * @param {string} title
 * @param {Content} note Shown next to the title.
 * @param {...Content} contents
 */
export function section(title, note, ...contents) {
  const id = title.toLowerCase();
  return h(
    "section",
    { key: title, id, "aria-labelledby": `${id}-title` },
    h("div", { class: "heading" }, h("h2", { id: `${id}-title` }, title), h("p", {}, note)),
    h("div", { class: "card" }, contents),
  );
}

/**
 * @param {string} style
 * @param {string} text
 */
export function badge(style, text) {
  return h("span", { class: `badge ${style}` }, text);
}

/**
 * A node's name, which selects the node when clicked.
 * @param {View} view
 * @param {string} name
 */
export function nodeButton(view, name, style = "") {
  // A refused peer, for example, may not be in the overview. There is nothing to select then.
  if (!view.overview.nodes.some((node) => node.name === name)) {
    return h("span", { key: name, class: `chip ${style}`, title: name }, name);
  }
  const pressed = String(view.selected === name);
  return h(
    "button",
    { key: name, class: `chip ${style}`, title: name, "data-node": name, "aria-pressed": pressed },
    name,
  );
}

/**
 * A button that expands or collapses a list. Returns null if the list has nothing to hide.
 * @param {View} view
 * @param {string} key
 * @param {number} hidden The number of items that the collapsed list leaves out.
 */
export function expander(view, key, hidden) {
  if (hidden <= 0) return null;
  const isExpanded = view.expanded.has(key);
  return h(
    "button",
    { key: "", class: "more", "data-expand": key, "aria-expanded": String(isExpanded) },
    isExpanded ? "Show fewer" : `${count(hidden)} more`,
  );
}

/**
 * Shows the first few items side by side, and the others on request.
 * @template T
 * @param {View} view
 * @param {string} key
 * @param {T[]} items
 * @param {(item: T) => Content} show
 */
export function list(view, key, items, show) {
  if (items.length === 0) return NONE;
  // A button that hides a single item would save no space.
  const limit = items.length === LIST_ITEMS + 1 ? items.length : LIST_ITEMS;
  const shown = view.expanded.has(key) ? items : items.slice(0, limit);
  return h("div", { class: "list" }, shown.map(show), expander(view, key, items.length - limit));
}

/**
 * @param {View} view
 * @param {string} key
 * @param {string[]} names
 */
export function nodeList(view, key, names) {
  return list(view, key, names, (name) => nodeButton(view, name));
}

/**
 * Returns the worst severity of the problems that `applies` accepts, or "" if there are none.
 * @param {View} view
 * @param {(problem: Problem) => boolean} applies
 */
export function severity(view, applies) {
  // Errors come first.
  return view.overview.problems.find(applies)?.severity ?? "";
}

// The list of problems at the top of the page.

/** @import {Problem, View} from "./types.js" */

import { h } from "./dom.js";
import { plural } from "./format.js";
import { badge, expander, nodeList, section } from "./widgets.js";

/** How many problems are shown until the list is expanded, unless there are more kinds. */
const ROWS = 7;

/** @param {View} view */
export function problemsSection(view) {
  const { problems } = view.overview;
  if (problems.length === 0 && !view.overview.nodes.some((node) => node.state === "up")) {
    return section("Problems", null, h("p", {}, "No node has answered."));
  }
  if (problems.length === 0) {
    return section("Problems", null, h("p", { class: "healthy" }, "No problems found."));
  }
  const few = sample(problems);
  const shown = view.expanded.has("problems") ? problems : few;
  return section(
    "Problems",
    tally(problems),
    h(
      "ul",
      {},
      shown.map((problem) => row(view, problem)),
    ),
    expander(view, "problems", problems.length - few.length),
  );
}

/**
 * Returns a text such as `2 errors, 1 warning`, which is empty if there are no problems.
 * @param {Problem[]} problems
 */
export function tally(problems) {
  const counts = ["error", "warning"].map((severity) => {
    const { length } = problems.filter((problem) => problem.severity === severity);
    return length > 0 ? plural(length, severity) : "";
  });
  return counts.filter(Boolean).join(", ");
}

/**
 * Picks the first problem of every kind, then the second of every kind, and so on. Otherwise, thirty
 * dead nodes would push the lost majority off the screen.
 * @param {Problem[]} problems
 */
function sample(problems) {
  /** @type {Map<string, number>} */
  const seen = new Map();
  const ranked = problems.map((problem) => {
    const rank = seen.get(problem.kind) ?? 0;
    seen.set(problem.kind, rank + 1);
    return { problem, rank };
  });
  const first = ranked.sort((a, b) => a.rank - b.rank).slice(0, Math.max(ROWS, seen.size));
  const picked = new Set(first.map(({ problem }) => problem));
  return problems.filter((problem) => picked.has(problem));
}

/**
 * @param {View} view
 * @param {Problem} problem
 */
function row(view, { severity, kind, subject, nodes, detail, remedy }) {
  const key = `${kind} ${subject}`;
  return h(
    "li",
    { key, class: `problem ${severity}` },
    h(
      "div",
      { class: "kind" },
      h("span", { class: "spoken" }, `${severity}: `),
      badge(severity, kind),
    ),
    h(
      "div",
      {},
      h("h3", { class: "subject" }, subject),
      nodes.length > 0 ? nodeList(view, key, nodes) : null,
    ),
    h(
      "div",
      {},
      h("p", { class: "detail" }, detail),
      remedy ? h("p", { class: "remedy" }, remedy) : null,
    ),
  );
}

// An overview of more nodes than a test can start.

/** @import {Overview, Problem} from "../../src/commands/dashboard/page/types.js" */

/**
 * Returns a fully connected network in which every third node is dead.
 * @param {number} size
 * @param {Problem[]} problems Listed after those of the dead nodes.
 * @returns {Overview}
 */
export function crowd(size, problems) {
  const names = Array.from({ length: size }, (_, index) => `worker-${index}`);
  const dead = names.filter((_, index) => index % 3 === 2);
  return {
    time_ms: Date.now(),
    networks: ["crowd"],
    problems: [
      ...dead.map((name) => ({
        severity: /** @type {const} */ ("error"),
        kind: "dead node",
        subject: name,
        nodes: [name],
        detail: "The process has ended without closing its network.",
        remedy: "Restart the process.",
      })),
      ...problems,
    ],
    nodes: names.map((name, index) => ({
      name,
      id: index.toString(16).padEnd(64, "f"),
      network: "crowd",
      state: dead.includes(name) ? "dead" : "up",
      note: null,
      is_local: true,
      process: 1000 + index,
      version: "0.5.0",
      commit: null,
      admits: null,
      location: null,
      uptime_s: 60,
      tags: [],
      addresses: [`127.0.0.1:${40000 + index}`],
      peers: size - 1,
    })),
    links: names.flatMap((from, index) =>
      names
        .slice(0, index)
        .map((to) => ({ from, to, is_relayed: false, path: "direct", rtt_ms: 1 })),
    ),
    streams: [],
    functions: [],
    groups: [],
    tickets: [],
    refusals: [],
    waits: [],
    plans: [],
  };
}

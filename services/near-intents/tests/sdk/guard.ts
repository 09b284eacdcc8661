// Confines this process to 127.0.0.1. Import this module before any package.
//
// The SDK defaults to public hosts, and the URLs of some of its bridges cannot be configured.

import dgram from "node:dgram";
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";

export const HOST = "127.0.0.1";

/** The attempts that were blocked. Any entry fails the process, even if the error was caught. */
export const blocked: string[] = [];

/** Makes a method throw before it does anything, unless its destination is `HOST`. */
function confine(owner: object, name: string, destination: (args: unknown[]) => unknown): void {
  const original = Reflect.get(owner, name);
  Reflect.set(owner, name, function (this: unknown, ...args: unknown[]): unknown {
    const to = destination(args);
    if (to !== HOST) {
      blocked.push(`${name} ${to}`);
      throw new Error(`blocked: ${name} ${to}`);
    }
    return Reflect.apply(original, this, args);
  });
}

// TCP, TLS, HTTP and `fetch` all end up here. `net.connect` wraps its arguments in an array.
confine(net.Socket.prototype, "connect", (args) => {
  const [first, second] = args.flat();
  if (typeof first !== "object") return second;
  const { path, host } = first as { path?: string; host?: string };
  return path ?? host;
});
for (const name of ["connect", "send"]) confine(dgram.Socket.prototype, name, () => "over UDP");
for (const api of [dns, dns.promises]) {
  // Listening looks its address up, which sends nothing for a literal.
  confine(api, "lookup", ([name]) => name);
  for (const owner of [api, api.Resolver.prototype]) {
    const names = Object.getOwnPropertyNames(owner);
    for (const name of names.filter((name) => /^(resolve|reverse|lookupService)/.test(name))) {
      confine(owner, name, ([query]) => `of ${query}`);
    }
  }
}
syncBuiltinESMExports();

process.on("exit", () => {
  if (blocked.length > 0) {
    console.error(`attempts to leave ${HOST}: ${blocked.join(", ")}`);
    process.exitCode = 1;
  }
});

// Runs the simulated chain and the service, with one process per node.

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Chain, CONTRACT, FEE_PIPS } from "./chain.js";
import { HOST } from "./guard.js";
import { seconds } from "./wait.js";

// npm runs scripts in the package's directory.
const BINARY = process.env.NEAR_INTENTS_BIN ?? "../../../../target/debug/near-intents";
const IS_BYZANTINE = process.argv.includes("--byzantine");
const FAULTS = ["--timeouts", "3", "--failures", "2", "--lag", "1"];
const RPC_TIMEOUT_MS = seconds(1);

export const SALT = "5a17c0de";
/**
 * A solver's first quote waits for a reading of the chain, so this allows for calls that hang. In a
 * Byzantine market, the request, the reading and the quote also wait for blocks.
 */
export const WINDOW_MS = Math.ceil(((IS_BYZANTINE ? 8 : 4) * RPC_TIMEOUT_MS) / 100) * 100;

export class Service {
  chain!: Chain;
  /** The URL at which wallets read the chain. */
  rpc!: string;
  /** The gateway's URL. */
  gateway!: string;
  /** The accounts that sign the transactions. */
  relayers!: string[];
  /** Everything that the processes have printed. */
  readonly output: string[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), "near-intents-sdk-"));
  readonly #processes: ChildProcess[] = [];

  /** Starts every process. `keys` maps accounts to the public keys that may sign for them. */
  async start(keys: Record<string, string>): Promise<void> {
    const file = (name: string): string => join(this.#directory, name);
    const payers = (IS_BYZANTINE ? [1, 2, 3, 4] : [1]).map((at) => file(`relayer-${at}.json`));
    const listen = ["--listen", `${HOST}:0`];
    const chain = [
      ...["chain", ...listen, "--block-ms", "100"],
      ...payers.flatMap((payer) => ["--credentials", payer]),
      ...["--salt", SALT, "--fee", `${FEE_PIPS}`, ...FAULTS],
      ...Object.entries(keys).flatMap(([account, key]) => ["--key", `${account}=${key}`]),
    ];
    this.chain = new Chain(await this.#run(chain, "serves "));
    this.rpc = await this.chain.proxy();

    const config = file("market.toml");
    const settings = {
      name: "sdk",
      chain_id: "simulated",
      contract: CONTRACT,
      rpc: [this.chain.url],
      rpc_timeout_ms: RPC_TIMEOUT_MS,
      window_ms: WINDOW_MS,
      ...(IS_BYZANTINE ? { charter: "charter.json" } : { demo: true }),
    };
    const lines = Object.entries(settings).map(([key, is]) => `${key} = ${JSON.stringify(is)}\n`);
    writeFileSync(config, lines.join(""));

    const network = `near-intents-sdk-${process.pid}`;
    const node = [network, "--preset", "local", "--config", config];
    const gateway = ["gateway", ...node, ...listen, "--rate", "1000"];
    const relayers = payers.map((payer) => [...node, "--credentials", payer]);
    if (IS_BYZANTINE) {
      const output = (...args: string[]): string => `${execFileSync(BINARY, args)}`;
      const data = (at: number): string => `--data-dir=${file(`data-${at}`)}`;
      const ids = payers.map((_, at) => output("id", network, data(at)));
      writeFileSync(file("charter.json"), output("charter", "--config", config, ...ids));
      await Promise.all(
        relayers.map((args, at) => this.#run(["auctioneer", ...args, data(at)], "validates")),
      );
    } else {
      await Promise.race([1, 2, 3].map(() => this.#run(["auctioneer", ...node], "leads")));
      await Promise.all(relayers.map((args) => this.#run(["relayer", ...args], "relays as ")));
    }
    this.gateway = await this.#run(gateway, "serves ");
    this.relayers = payers.map((payer) => JSON.parse(readFileSync(payer, "utf8")).account_id);
  }

  /** Starts a process, waits for a line that starts with `ready`, and returns the rest of it. */
  #run(args: string[], ready: string): Promise<string> {
    const child = spawn(BINARY, ["--attended", ...args]);
    const name = `${args[0]} ${child.pid}`;
    this.#processes.push(child);
    return new Promise((resolve, reject) => {
      child.on("error", reject);
      child.on("close", (status) => reject(new Error(`${name} exited with status ${status}`)));
      for (const input of [child.stdout, child.stderr]) {
        createInterface({ input }).on("line", (line) => {
          this.output.push(`${new Date().toISOString()} ${name}: ${line}`);
          if (line.startsWith(ready)) resolve(line.slice(ready.length));
        });
      }
    });
  }

  /** Stops every process, and throws if one had already ended. */
  async stop(): Promise<void> {
    const running = this.#processes.filter(
      (child) => (child.exitCode ?? child.signalCode) === null,
    );
    for (const child of running) child.kill("SIGKILL");
    await Promise.all(running.map((child) => once(child, "exit")));
    rmSync(this.#directory, { recursive: true });
    if (running.length < this.#processes.length) throw new Error("a process ended early");
  }
}

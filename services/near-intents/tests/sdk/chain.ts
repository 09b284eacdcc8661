// A client for the simulated chain, to set up accounts and to check what really happened.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { HOST } from "./guard.js";
import { eventually, seconds } from "./wait.js";

export const CONTRACT = "intents.near";
export const FEE_PIPS = 100n;

export type Balances = Record<string, bigint>;

export interface Execution {
  intent_hash: string;
  tx_hash: string;
}

export interface Outcome {
  status: object;
  transaction: { receiver_id: string };
  receipts_outcome: { outcome: { logs: string[] } }[];
}

/** Returns what is left of a sold amount after the contract's fee. */
export function net(amount: bigint): bigint {
  return (amount * (1_000_000n - FEE_PIPS)) / 1_000_000n;
}

export class Chain {
  constructor(readonly url: string) {}

  /** Calls a method once. Only the `sim_` methods are exempt from the injected faults. */
  async call<T>(method: string, params: object): Promise<T> {
    const response = await fetch(this.url, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ jsonrpc: "2.0", id: "test", method, params }),
      // One of the faults is a call that hangs.
      signal: method.startsWith("sim_") ? null : AbortSignal.timeout(seconds(1)),
    });
    const { result, error } = await response.json();
    if (error ?? result?.error) throw new Error(JSON.stringify(error ?? result.error));
    return result;
  }

  /**
   * Starts a proxy that repeats lost calls, and returns its URL. The SDK reads the salt without a
   * timeout, so a call that hangs would stall it.
   */
  async proxy(): Promise<string> {
    const server = createServer(async (request, response) => {
      const { id, method, params } = JSON.parse(await text(request));
      const result = await eventually(() => this.call(method, params));
      response.setHeader("connection", "close");
      response.end(JSON.stringify({ jsonrpc: "2.0", id, result }));
    });
    await once(server.listen(0, HOST).unref(), "listening");
    return `http://${HOST}:${(server.address() as AddressInfo).port}`;
  }

  /** Changes the contract, and returns once the change is final even for a node that lags. */
  async change(method: string, params: object): Promise<void> {
    await this.call(method, params);
    // This changes nothing, but takes more blocks than the lag to become final.
    await this.call("sim_pause", { paused: false });
  }

  async view<T>(method: string, args: object): Promise<T> {
    const { result } = await this.call<{ result: number[] }>("query", {
      request_type: "call_function",
      account_id: CONTRACT,
      method_name: method,
      args_base64: Buffer.from(JSON.stringify(args)).toString("base64"),
      finality: "final",
    });
    return JSON.parse(Buffer.from(result).toString());
  }

  async fund(account: string, balances: Balances): Promise<void> {
    for (const [token, amount] of Object.entries(balances)) {
      const params = { account_id: account, token_id: token, amount: `${amount}` };
      await this.change("sim_set_balance", params);
    }
  }

  async balances(account: string, tokens: string[]): Promise<bigint[]> {
    const args = { account_id: account, token_ids: tokens };
    return (await this.view<string[]>("mt_batch_balance_of", args)).map(BigInt);
  }

  /** Waits until the views, which lag and fail now and then, show these balances. */
  async expectBalances(account: string, expected: Balances): Promise<void> {
    await eventually(async () => {
      const actual = await this.balances(account, Object.keys(expected));
      assert.deepEqual(actual, Object.values(expected));
    });
  }

  async executions(intentHash: string): Promise<Execution[]> {
    const all = await this.call<Execution[]>("sim_executed", {});
    return all.filter((execution) => execution.intent_hash === intentHash);
  }
}

// A WebSocket solver with the habits of NEAR's sample solver.
//
// It quotes its own price without a bonus, understands only notifications with the method `event`,
// and signs every quote with the same nonce until its balances change.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { type Client, swap } from "./client.js";
import { eventually } from "./wait.js";

/** How many units the solver pays for each unit that it gets. */
export const PRICE = 2n;
/** How much longer than requested its quotes are valid. */
const EXTRA_MS = 36_000;

export interface Request {
  quote_id: string;
  defuse_asset_identifier_in: string;
  defuse_asset_identifier_out: string;
  exact_amount_in?: string;
  exact_amount_out?: string;
  min_deadline_ms: number;
}

export interface Status {
  quote_hash: string;
  intent_hash: string;
  tx_hash: string;
}

export class Solver {
  /** The requests for this solver's pair. */
  readonly requests: Request[] = [];
  /** The settlements that the gateway announced. */
  readonly statuses: Status[] = [];
  /** The error responses from the gateway. */
  readonly errors: unknown[] = [];
  readonly #subscriptions = new Map<string, string>();
  #socket?: WebSocket;
  #nonce = "";

  constructor(
    readonly client: Client,
    readonly buys: string,
    readonly sells: string,
  ) {}

  async connect(): Promise<void> {
    await this.readBalances();
    this.#socket = new WebSocket(`${this.client.service.gateway.replace("http:", "ws:")}/ws`);
    this.#socket.addEventListener("message", ({ data }) => this.#receive(data));
    await once(this.#socket, "open");
    this.#send("quote", "subscribe", "quote", { tokens_in: [this.buys], tokens_out: [this.sells] });
    this.#send("quote_status", "subscribe", "quote_status");
    await eventually(() => assert.equal(this.#subscriptions.size, 2));
  }

  close(): void {
    this.#socket?.close();
  }

  /** Derives the nonce from the current balances. */
  async readBalances(): Promise<void> {
    const { service, account } = this.client;
    const balances = await eventually(() =>
      service.chain.balances(account, [this.buys, this.sells]),
    );
    this.#nonce = createHash("sha256").update(balances.join()).digest("base64");
  }

  async #receive(text: string): Promise<void> {
    const { id, result, error, method, params } = JSON.parse(text);
    if (error) {
      this.errors.push(error);
    } else if (id === "quote" || id === "quote_status") {
      this.#subscriptions.set(result, id);
    } else if (method === "event") {
      if (this.#subscriptions.get(params.subscription) === "quote") await this.#quote(params.data);
      else this.statuses.push(params.data);
    }
  }

  async #quote(request: Request): Promise<void> {
    assert.equal(request.defuse_asset_identifier_in, this.buys);
    assert.equal(request.defuse_asset_identifier_out, this.sells);
    this.requests.push(request);
    const { exact_amount_in: exactIn, exact_amount_out: exactOut } = request;
    const gets = exactIn ? BigInt(exactIn) : (BigInt(`${exactOut}`) + PRICE - 1n) / PRICE;
    const pays = exactOut ? BigInt(exactOut) : gets * PRICE;
    const { signed } = await this.client.sdk
      .intentBuilder()
      .setNonce(this.#nonce)
      .setDeadline(new Date(Date.now() + request.min_deadline_ms + EXTRA_MS))
      .addIntent(swap({ [this.buys]: gets, [this.sells]: -pays }))
      .buildAndSign(this.client.signer);
    this.#send(this.requests.length, "quote_response", {
      quote_id: request.quote_id,
      quote_output: exactIn ? { amount_out: `${pays}` } : { amount_in: `${gets}` },
      signed_data: signed,
    });
  }

  #send(id: string | number, method: string, ...params: unknown[]): void {
    this.#socket?.send(JSON.stringify({ jsonrpc: "2.0", id, method, params }));
  }
}

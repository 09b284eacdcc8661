// Works on the topic and the queue `orders`, through any of the gateways in the first argument.
// Prints a line for each job, before it acknowledges the job.

import { setTimeout as sleep } from "node:timers/promises";
import createClient, { type Client } from "openapi-fetch";
import type { components, paths } from "./api.js";

type Api = Client<paths>;
type Order = components["schemas"]["TopicsOrders.Value"];
type Problem = components["schemas"]["Problem"];

const gateways = (process.argv[2] ?? "")
  .split(",")
  .map((url) => createClient<paths>({ baseUrl: url }));
const query = { lease_ms: 3000, wait_ms: 1000, max_attempts: 100 };
let current = 0;

/** Sends a request to one gateway after another, until one has a server's answer. */
async function persist<T extends { error?: Problem }>(send: (api: Api) => Promise<T>): Promise<T> {
  for (;;) {
    const nth = current;
    const api = gateways[nth % gateways.length];
    const result = await (api && send(api).catch((error: unknown) => console.error(error)));
    if (result && (result.error?.status ?? 0) < 500) return result;
    current = nth + 1;
    await sleep(100);
  }
}

async function work(kind: string, job: { value: Pick<Order, "id">; lease: string }): Promise<void> {
  const body = { lease: job.lease };
  await sleep(50);
  const renewed = await persist((api) => api.POST("/leases/renew", { body }));
  if (renewed.error?.type === "urn:mosaik:lease-lost") return;
  if (renewed.error) throw new Error(renewed.error.detail);
  console.log(`${kind} ${job.value.id}`);
  await persist((api) => api.POST("/leases/done", { body }));
}

async function drain(kind: "topic" | "queue"): Promise<never> {
  const params = { path: { group: "billing" }, query };
  for (;;) {
    const { data, error } =
      kind === "topic"
        ? await persist((api) => api.POST("/topics/orders/groups/{group}/claims", { params }))
        : await persist((api) => api.POST("/queues/orders/claims", { params: { query } }));
    if (error) throw new Error(error.detail);
    if (data) await work(kind, data);
  }
}

/** Never runs. The compiler must refuse each marked line, or the types would be `any`. */
export async function mistakes(api: Api, order: Order): Promise<void> {
  // @ts-expect-error: a field is missing.
  await api.POST("/topics/orders/items", { body: { id: 1 } });
  // @ts-expect-error: there is no such variant.
  await api.POST("/functions/orders/calls", { body: { ...order, state: "Lost" } });
  const { data } = await api.GET("/maps/orders/entries/{key}", { params: { path: { key: 1 } } });
  // @ts-expect-error: the id may be a string.
  Math.abs(data?.id ?? 0);
}

await Promise.all([drain("topic"), drain("queue")]);

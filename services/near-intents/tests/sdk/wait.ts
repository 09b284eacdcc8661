// Timeouts, and waiting for conditions.

import { setTimeout as sleep } from "node:timers/promises";

/** Converts a timeout to milliseconds. Scales with `TIME_FACTOR`, like `testkit::seconds`. */
export function seconds(count: number): number {
  return Math.ceil(count * 1000 * Number(process.env.TIME_FACTOR ?? 1));
}

export const TIMEOUT_MS = seconds(60);

/** Calls `check` until it returns. Throws its last error on timeout. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(50);
  }
}

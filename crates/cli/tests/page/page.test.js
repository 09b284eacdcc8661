// Tests the dashboard's page in Chromium. `tests/tool/dashboard.rs` starts the planted network and
// the dashboard, and then runs this file.

/** @import {Overview} from "../../src/commands/dashboard/page/types.js" */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { crowd } from "./crowd.js";

assert(process.env.PAGE_TEST, "run this through `cargo xtask test`");
/** @type {{browser: string, url: string, problems: [string, string][], hostile: string, timeoutMs: number}} */
const setup = JSON.parse(process.env.PAGE_TEST);
const { origin } = new URL(setup.url);
const DATA = /overview\.json/;

const browser = await chromium.launch({
  executablePath: setup.browser,
  // Chromium's sandbox does not work as root.
  chromiumSandbox: process.getuid?.() !== 0,
  // Keeps Chromium's own background traffic from leaving the machine.
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});
after(() => browser.close());

// All tests share one page, because opening a page takes longer than most of them.
const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
page.setDefaultTimeout(setup.timeoutMs);
/** @type {string[]} */
const faults = [];
page.on("console", (message) => {
  if (["error", "warning"].includes(message.type())) faults.push(message.text());
});
page.on("pageerror", (error) => faults.push(String(error)));
page.on("dialog", (dialog) => {
  faults.push(`a script opened a dialog: ${dialog.message()}`);
  return dialog.dismiss();
});
page.on("request", (request) => {
  if (new URL(request.url()).origin !== origin) faults.push(`requested ${request.url()}`);
});

async function assertProblemsOnFirstScreen() {
  const rows = setup.problems.map(([kind, subject]) =>
    page
      .locator(".problem")
      .filter({ has: page.locator(".kind", { hasText: kind }) })
      .filter({ has: page.locator(".subject", { hasText: subject }) })
      .first(),
  );
  for (const row of rows) await row.waitFor();
  assert.equal(await page.evaluate(() => scrollY), 0);
  for (const row of rows) {
    const box = await row.boundingBox();
    assert(box && box.y + box.height <= 720, `off the screen: ${await row.textContent()}`);
  }
}

/** Waits until the page shows another text in the table of nodes, which includes their uptimes. */
async function refreshed() {
  const text = await page.locator("#nodes").textContent();
  await page.waitForFunction((old) => document.querySelector("#nodes")?.textContent !== old, text, {
    polling: 100,
  });
}

/** @param {Overview} overview */
async function show(overview) {
  await page.unrouteAll();
  await page.route(DATA, (route) => route.fulfill({ json: overview }));
  await page.goto(setup.url);
}

test("the planted problems are on the first screen", async () => {
  await page.goto(setup.url);
  await assertProblemsOnFirstScreen();
  // A field that Rust has renamed would show up like this.
  assert.doesNotMatch(await page.locator("body").innerText(), /undefined|NaN|\[object/);
});

test("a hostile name and tag stay text", async () => {
  const markup = setup.hostile.slice(0, setup.hostile.indexOf(">") + 1);
  await page.locator("#nodes .chip", { hasText: markup }).waitFor();
  await page.locator("#nodes .item", { hasText: markup }).first().waitFor();
  await page.locator(".vertex", { hasText: markup }).waitFor();
  assert.equal(await page.locator("main img").count(), 0);
});

test("refreshes keep the selected text, the focus and the positions of nodes", async () => {
  const state = () =>
    page.evaluate(() => ({
      text: String(getSelection()),
      focus: document.activeElement?.getAttribute("data-node"),
      places: [...document.querySelectorAll(".vertex")].map((node) =>
        node.getAttribute("transform"),
      ),
    }));
  await page.locator("#nodes .chip").first().focus();
  await page.locator("#nodes code").first().selectText();
  const before = await state();
  assert(before.text && before.focus);
  await refreshed();
  assert.deepEqual(await state(), before);
  assert((await page.evaluate(() => scrollY)) > 0);
});

test("selecting a node with the keyboard filters the tables", async () => {
  const rows = page.locator("#nodes tbody .chip");
  const second = await page.locator(".vertex").nth(1).getAttribute("data-node");
  await page.locator(".vertex").first().focus();
  await page.keyboard.press("ArrowRight");
  await page.keyboard.press("Enter");
  assert.deepEqual(await rows.allTextContents(), [second]);
  await page.keyboard.press("Escape");
  assert.equal(await rows.count(), await page.locator(".vertex").count());
});

test("the page fits a phone", async () => {
  await page.setViewportSize({ width: 360, height: 720 });
  const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  await page.setViewportSize({ width: 1280, height: 720 });
  assert(overflow <= 0, `${overflow} pixels too wide`);
});

test("among 100 nodes, many problems of one kind do not hide the others", async () => {
  const response = await page.request.get(setup.url.replace("/?", "/overview.json?"));
  /** @type {Overview} */
  const { problems } = await response.json();
  const overview = crowd(100, problems);
  await show(overview);
  await assertProblemsOnFirstScreen();
  assert.equal(await page.locator(".vertex").count(), 100);
  assert.equal(await page.locator(".vertex .dead").count(), 33);
  await page.locator("#problems .card > .more").click();
  assert.equal(await page.locator(".problem").count(), overview.problems.length);
  await page.locator('.vertex[data-node="worker-7"] .disc').click();
  const drawn = await page.locator(".graph .link").first().getAttribute("d");
  assert.equal(drawn?.match(/M/g)?.length, 99);
});

test("selected text survives when its row moves", async () => {
  const overview = crowd(2, []);
  await show(overview);
  await page.locator("#nodes code").last().selectText();
  overview.nodes.reverse();
  await page.locator("#nodes tbody tr:first-child", { hasText: "worker-1" }).waitFor();
  const selected = await page.evaluate(() => String(getSelection()));
  assert.equal(selected, await page.locator("#nodes code").first().textContent());
});

test("the servers' plan shows its reason, its steps and each server's progress", async () => {
  const overview = crowd(2, []);
  const server = { node: "worker-1", id: "1", standing: "keeper", note: null };
  const data = { location: "west", bytes: 5000, leaving: 2 };
  overview.plans.push({
    network: "crowd",
    state: "moving",
    summary: "votes are moving",
    servers: [{ ...server, ...data, is_running: true, may_stop: false, groups: 9, copied: 7 }],
    tags: {},
    steps: [{ at_ms: overview.time_ms - 5000, text: "worker-1 replaces it" }],
  });
  await show(overview);
  await page.locator("#plan").getByText("votes are moving").waitFor();
  await page.locator("#plan").getByText("ago: worker-1 replaces it").waitFor();
  await page.locator("#servers").getByText("7 of 9").waitFor();
  await page.locator("#servers").getByText("west").waitFor();
  await page.locator("#servers").getByText("2 groups leaving").waitFor();
});

test("a page without nodes says so", async () => {
  await show(crowd(0, []));
  await page.getByRole("heading", { name: "No nodes found" }).waitFor();
});

test("nothing so far has logged an error or left the origin", () => {
  assert.deepEqual(faults, []);
});

test("the page reports a wrong token and a lost server, and recovers", async () => {
  const alert = page.getByRole("alert");
  await page.unrouteAll();
  await page.goto(`${origin}/?token=old`);
  await alert.getByText("token").waitFor();
  assert.equal(await page.locator("section").count(), 0);
  await page.goto(setup.url);
  await page.locator("#nodes").waitFor();
  await page.route(DATA, (route) => route.abort("connectionrefused"));
  await alert.getByText("does not answer").waitFor();
  assert(await page.locator("#nodes").isVisible());
  await page.unrouteAll();
  await page.getByRole("status").getByText("Live").waitFor();
  assert.equal(await alert.textContent(), "");
});

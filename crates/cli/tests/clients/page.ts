// Prints the origin of a page, reads a gateway's URL, and follows the topic `orders` in Chromium.
// Prints the id of each order that the page gets, and ends with its input.
// A line that is no URL names a file, which the page runs as a script.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";
import type { components } from "./api.js";

type Events = components["schemas"]["TopicEventsTopicsOrders"];

const site = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
await once(site, "listening");
const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
const browser = await chromium.launch({
  executablePath: process.argv[2],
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
const page = await browser.newPage({ ignoreHTTPSErrors: true });
page.on("console", (message) => message.type() === "log" && console.log(message.text()));
await page.goto(origin);
console.log(origin);

for await (const line of createInterface({ input: process.stdin })) {
  if (!URL.canParse(line)) {
    await page.addScriptTag({ path: line });
    continue;
  }
  await page.evaluate((url) => {
    const events = new EventSource(`${url}/topics/orders/events?from=first`);
    events.addEventListener("gap", () => console.log("gap"));
    events.addEventListener("item", (event: MessageEvent<string>) => {
      const item = JSON.parse(event.data) as Events["item"];
      console.log(String(item.value.id));
    });
  }, line);
}
await browser.close();
site.close();

// Measures the time from navigation to a rendered page, on a node with 5,000 partitions.

import { launchBrowser, Server, show, signIn } from "./server.js";

const server = await new Server().start();
await server.call("topics", { name: "wide", partitions: 5000 });
const records = Array.from({ length: 20_000 }, (_, i) => ({ key: `${i}`, value: "value" }));
await server.call("topics/wide/produce", { records });
await server.call("groups/g/reset", { topics: ["wide"], to: 0, confirm: true });

const browser = await launchBrowser();
const page = await browser.newPage();
// The page takes the time itself, because polling it from here adds up to half a second.
await page.addInitScript(() => {
  const { document, requestAnimationFrame } = globalThis;
  globalThis.rendered = new Promise(function check(resolve) {
    if (document.querySelector("table, .chart")) setTimeout(() => resolve(performance.now()));
    else requestAnimationFrame(() => check(resolve));
  });
});
await show(page, server, "");
await signIn(page, "read");
for (const view of ["", "topics", "topic?topic=wide", "topic?topic=wide&tab=switch", "groups", "group?group=g"]) {
  const times = [];
  for (let run = 0; run < 5; run++) {
    await show(page, server, view);
    await page.locator("table, .chart").first().waitFor();
    times.push(Math.round(await page.evaluate("rendered")));
  }
  times.sort((a, b) => a - b);
  console.log(`#/${view}: median ${times[2]} ms, maximum ${times[4]} ms`);
}
await browser.close();
await server.stop();

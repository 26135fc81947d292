// Finds and reads records in Chromium.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { button, opener, see } from "./page.js";
import { launchBrowser, Server, until } from "./server.js";

const MARKUP = `<img src=x onerror="document.title='x'"><b>&amp;?#%</b>`;
const START = Date.now() - 3_600_000;

const [server, browser] = await Promise.all([new Server().start(), launchBrowser()]);
after(() => Promise.all([browser.close(), server.stop()]));
const open = opener(browser, server);

// Event n is n seconds after START, in partition n % 3. The first 60 are only in the bucket.
const event = (n) => ({
  timestamp: START + 1000 * n,
  key: `user-${n % 10}`,
  value: `event ${n} ${n % 25 === 0 ? "Refund" : ""}`.padEnd(1000),
  headers: [{ key: "region", value: n % 30 === 1 ? "north" : "south" }],
});
await server.call("topics", { name: "events", partitions: 3, configs: { "local.retention.bytes": "0" } });
await Promise.all(
  [0, 1, 2].map(async (p) => {
    const url = `topics/events/partitions/${p}`;
    for (let n = p; n < 90; n += 3) {
      await server.call(`${url}/produce`, { records: [event(n)] });
      if (n !== 57 + p) continue;
      await server.call(`${url}/roll`, {});
      await server.call(`${url}/copy`, { wait: true });
      await until(async () => {
        await server.call(`${url}/retain`, { wait: true });
        return (await server.call(`${url}/segments`)).segments[0].tier === "remote";
      });
    }
  }),
);

const range = (from, to) => Array.from({ length: Math.abs(to - from) + 1 }, (_, i) => from + i * Math.sign(to - from));
const listed = async (page) =>
  (await page.locator("article").allInnerTexts()).map((text) => +/event (\d+)/.exec(text)[1]);
const expectEvents = (page, want) =>
  until(async () => (await listed(page)).join() === want.join()).catch(async () =>
    assert.deepEqual(await listed(page), want),
  );

async function search(page, fields) {
  for (const label of ["Text", "Key", "Header", "From", "Until"]) {
    await page.getByRole("textbox", { name: label, exact: true }).fill(fields[label] ?? "");
  }
  await button(page, "Search").click();
}

test("records of all partitions are merged by time, and searched in both tiers", async (t) => {
  const page = await open(t, "topic?topic=events&tab=records", "data");
  await expectEvents(page, range(89, 70));
  await button(page, "Show older records").click();
  await expectEvents(page, range(89, 50));
  const at = (n) => new Date(START + 1000 * n).toISOString();
  for (const [fields, want] of [
    [{ Text: "REFUND" }, [75, 50, 25, 0]],
    [{ Header: "region=north" }, [61, 31, 1]],
    [{ Key: "user-7", From: at(20), Until: at(67) }, [57, 47, 37, 27]],
    [{ From: "28" }, range(89, 84)],
  ]) {
    await search(page, fields);
    await expectEvents(page, want);
    await see(page, "no more match");
  }
  await page.goBack();
  await expectEvents(page, [57, 47, 37, 27]);
  await page.getByLabel("Order").selectOption("oldest");
  await search(page, {});
  await expectEvents(page, range(0, 19));
  await search(page, { From: "soon" });
  await see(page, "is not an offset");
});

test("a search stops at its limit for the bucket, continues, and can be canceled", async (t) => {
  const page = await open(t, "topic?topic=events&tab=records&text=refund&budget=20000", "data");
  await see(page, "Stopped at the limit for the bucket");
  assert(!(await listed(page)).includes(0));
  await until(async () => {
    if (await button(page, "Continue").count())
      await button(page, "Continue")
        .click({ timeout: 1000 })
        .catch(() => {});
    return page.getByText("no more match").count();
  });
  await expectEvents(page, [75, 50, 25, 0]);

  await page.route("**/search", () => {});
  await search(page, { Text: "event 3 " });
  await page.getByRole("progressbar").waitFor();
  await button(page, "Cancel").click();
  await see(page, "Canceled after 0%");
});

test("the live tail adds new matches at the top", async (t) => {
  await server.call("topics", { name: "live", partitions: 2 });
  const write = (p, ...numbers) => server.call(`topics/live/partitions/${p}/produce`, { records: numbers.map(event) });
  await write(0, 3);
  const page = await open(t, "topic?topic=live&tab=records&key=user-3", "data");
  await expectEvents(page, [3]);
  const tail = (on) => page.getByRole("button", { name: "Live tail", pressed: !on }).click();
  await tail(true);
  await write(1, 13, 14);
  await expectEvents(page, [13, 3]);
  await write(0, 23);
  await expectEvents(page, [23, 13, 3]);

  // A tail that is stopped between two partitions loses neither's records.
  await tail(false);
  await see(page, "no more match");
  await write(0, 33);
  await write(1, 43);
  let stalled = false;
  await page.route("**/1/search", (route) => (stalled ? route.continue() : (stalled = true)));
  await tail(true);
  await until(() => stalled);
  await tail(false);
  await see(page, "no more match");
  await tail(true);
  await expectEvents(page, [43, 33, 23, 13, 3]);
});

test("a search in which a partition fails does not claim to be complete", async (t) => {
  const page = await open(t, "topic?topic=events&tab=records&text=refund", "data");
  await see(page, "no more match");
  await page.route("**/1/search", (route) => route.abort());
  await search(page, { Text: "event 25 " });
  await see(page, "Partition 1 was not searched");
  await see(page, "No record matches in the other partitions");
  assert.equal(await page.getByText("no more match").count(), 0);
});

test("a leader that cannot decode is searched without that", async (t) => {
  const page = await open(t, "topic?topic=events&tab=records&text=refund", "data");
  await see(page, "no more match");
  const old = { status: 400, contentType: "application/problem+json", json: { detail: 'unknown field "decode"' } };
  await page.route("**/1/search", (r) => (r.request().postDataJSON().decode ? r.fulfill(old) : r.continue()));
  await search(page, { Text: "event 25 " });
  await expectEvents(page, [25]);
});

test("any bytes appear as bounded text, and a large record hides no other", async (t) => {
  const binary = Buffer.from(Array.from({ length: 900_001 }, (_, i) => 255 - i));
  await server.call("topics", { name: "bytes" });
  for (const record of [
    { key: MARKUP, value: "\x1b[31m\u202e\r", headers: [{ key: MARKUP, value: MARKUP }] },
    { key: "", value: null, headers: Array(1000).fill({ key: "h", value: null }) },
    { value_base64: binary.toString("base64") },
    { value: "€".repeat(300_000) },
    { value: `{"id":12345678901234567890,"tags":[ ],"note":"a, \\"b\\": {c}","at":{"x":[1.50]}}` },
  ]) {
    await server.call("topics/bytes/produce", { records: [record] });
  }
  const page = await open(t, "topic?topic=bytes&tab=records", "data");
  const record = (offset) => page.getByLabel(`Offset ${offset} of partition 0`);
  await record(0).waitFor();
  const heights = await page.locator("article").evaluateAll((all) => all.map((a) => a.offsetHeight));
  assert(heights.length === 5 && heights.every((height) => height < 40), `closed records are ${heights} px high`);
  for (const offset of range(0, 4)) {
    await record(offset).getByRole("button", { expanded: false }).click();
    await record(offset).getByRole("button", { expanded: true }).waitFor();
  }
  assert.deepEqual(await record(0).locator("pre").allInnerTexts(), [
    MARKUP,
    "\\u{1b}[31m\\u{202e}\\u{d}",
    MARKUP,
    MARKUP,
  ]);
  assert.match(await record(1).innerText(), /Key\s+empty\s+Value\s+null.*and 980 more/s);
  assert.match(await record(2).innerText(), /0000 {2}ff fe fd/);
  assert.equal(await record(3).locator("pre").innerText(), "€".repeat(682));
  assert.equal(
    await record(4).locator("pre").innerText(),
    `{\n  "id": 12345678901234567890,\n  "tags": [ ],\n  "note": "a, \\"b\\": {c}",\n  "at": {\n    "x": [\n      1.50\n    ]\n  }\n}`,
  );
  const [download] = await Promise.all([page.waitForEvent("download"), button(record(2), "Download").click()]);
  assert(readFileSync(await download.path()).equals(binary));
});

// Removes and restores records through the console in Chromium.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import {
  button,
  control,
  dialog,
  finish,
  link,
  opener,
  press,
  region,
  see,
  seeAfterRefresh,
  violations,
} from "./page.js";
import { launchBrowser, run, Server, show, until } from "./server.js";

const [server, browser] = await Promise.all([new Server().start(), launchBrowser()]);
after(() => Promise.all([browser.close(), server.stop()]));
const open = opener(browser, server);

const row = (page, name) => region(page, "Removed records").getByRole("row", { name });
const entries = async (topic) => (await server.call(`trash?topic=${topic}`)).entries;

async function create(name, configs = {}) {
  await server.call("topics", { name, configs });
  const timestamp = Date.now() - 3 * 86_400_000;
  await server.call(`topics/${name}/produce`, { records: ["a", "b"].map((value) => ({ value, timestamp })) });
  await server.call(`topics/${name}/partitions/0/roll`, {});
  await server.call(`topics/${name}/partitions/0/copy`, { wait: true });
}

async function deleteTopic(page, name) {
  await show(page, server, `topic?topic=${name}`);
  await button(page, "Delete topic").click();
  await finish(page, "Delete", name);
}

test("a deleted topic is restored, and only the restores are polled", async (t) => {
  await create("orders");
  const page = await open(t, "topics", "admin");
  await deleteTopic(page, "orders");
  await see(page, /restore it on the Trash page before \d{4}-/);
  await link(page, "Overview").click();
  await see(region(page, "Bucket cost"), "Trash");

  await link(page, "Topics").click();
  await link(page, "Trash").click();
  await button(row(page, "orders"), "Restore").click();
  await press(page, "Preview");
  await see(dialog(page), "orders/0: offsets 0 to 1");
  assert.deepEqual((await server.call("trash/restores")).restores, []);
  const started = page.waitForRequest((r) => r.method() === "POST");
  await finish(page, "Restore");
  assert.equal((await started).postDataJSON().accept_loss, false);
  await seeAfterRefresh(page, /^complete$/);
  assert.equal(await run(server, "topic", "consume", "orders"), "a\nb\n");
  assert.deepEqual(await violations(page), []);

  const requests = [];
  page.on("request", (r) => requests.push(new URL(r.url()).pathname));
  await until(async () => {
    if (await page.locator("#app:not([aria-busy])").count()) await page.clock.fastForward(5000);
    return requests.includes("/v1/trash/restores");
  });
  assert(!requests.includes("/v1/trash"));
});

test("an earlier topic's trash is not offered as the undo of a deletion", async (t) => {
  await create("twice");
  await server.call("topics/twice", undefined, "DELETE");
  await create("twice", { "strandline.undo.ms": "0" });
  const page = await open(t, "topics", "admin");
  await deleteTopic(page, "twice");
  await see(page, "Nothing went to the trash");
});

test("a restore with gaps asks to accept the loss", async (t) => {
  await create("paused");
  await server.call("topics/paused/configs", { "remote.log.copy.disable": "true" }, "PATCH");
  await server.call("topics/paused/produce", { records: [{ value: "only on disk" }] });
  await server.call("topics/paused", undefined, "DELETE");
  const page = await open(t, "trash", "admin");
  await button(row(page, "paused"), "Restore").click();
  await press(page, "Preview");
  await see(dialog(page), "partition 0 lacks offsets 2 to 2");
  await finish(page, "Accept the loss and restore", "paused");
  await until(async () => (await server.call("trash/restores")).restores.at(-1).state === "complete");
  assert.equal(await run(server, "topic", "consume", "paused"), "a\nb\n");
});

test("shortening retention names the time left to undo it", async (t) => {
  await create("short");
  const page = await open(t, "topic?topic=short&tab=settings", "admin");
  await button(page, "Set another").click();
  await control(page, "Name").fill("retention.ms");
  await control(page, "Value").fill("1000");
  await press(page, "Save");
  await finish(page, "Save", "short");
  await see(page, /restore them on the Trash page before \d{4}-/);
  await server.call("topics/short", undefined, "DELETE"); // so that no expiry changes the trash in a later test
});

test("emptying deletes only what its preview has shown", async (t) => {
  for (const name of ["first", "second"]) await create(name);
  await server.call("topics/first", undefined, "DELETE");
  const page = await open(t, "trash", "admin");
  await button(page, "Empty all").click();
  await control(page, "to confirm").fill("all");
  await server.call("topics/second", undefined, "DELETE");
  await press(page, "Delete for good");
  await see(dialog(page), "The trash has changed");
  await press(page, "Cancel");

  await button(row(page, "first"), "Empty").click();
  await finish(page, "Delete for good", "first");
  assert.deepEqual([(await entries("first")).length, (await entries("second")).length], [0, 1]);
  await button(page, "Empty all").click();
  await finish(page, "Delete for good", "all");
  await see(page, "There are no entries");
});

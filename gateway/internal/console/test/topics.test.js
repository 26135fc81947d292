// Reads the list of topics, a topic's groups, data sets and the trash on the tier map in Chromium.

import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { DAY_MS } from "./fixture.js";
import {
  button,
  cells,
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

const RETENTION = "strandline.retention.policy";

const server = new Server();
const file = (name) => path.join(server.dir, name);
writeFileSync(file("config.yaml"), `topics: {defaults: {retention_ms: ${3 * DAY_MS}}}`);
server.flags.push("--config=config.yaml");
const [browser] = await Promise.all([launchBrowser(), server.start()]);
after(() => Promise.all([browser.close(), server.stop()]));
const open = opener(browser, server);

const produce = (topic, partition, keys, timestamp) =>
  server.call(`topics/${topic}/partitions/${partition}/produce`, {
    records: [...keys].map((key) => ({ key, value: "{}", timestamp })),
  });
const trim = (topic, to) => server.call(`topics/${topic}/partitions/0/trim`, { to, confirm: true });
const commit = (group, topics, to) => server.call(`groups/${group}/reset`, { topics, to, confirm: true });
const row = (scope, name) => cells(scope, new RegExp(`^${name} `));
const unavailable = { status: 503, contentType: "application/problem+json", body: '{"detail": "it is down"}' };

/** Replaces a route's responses with an edited copy of its current one. */
async function edit(page, route, change) {
  const json = await server.call(route);
  change(json);
  await page.route(`${server.url}v1/${route}`, (request) => request.fulfill({ json }));
}

/** Waits for a value, because a page is rendered without the responses that are slow. */
const settles = (read, want) =>
  until(async () => isDeepStrictEqual(await read(), want)).catch(async () => assert.deepEqual(await read(), want));

// "lookup" is a retention policy that needs a data set.
copyFileSync(path.join(import.meta.dirname, "../../../../wasm/testdata/moody.wasm"), file("lookup.wasm"));
const manifest = { name: "lookup", version: "1", kinds: ["retention"], reasons: ["kept", "configured"] };
writeFileSync(file("lookup.json"), JSON.stringify({ ...manifest, abi_minor: 3, needs: { dataset: true } }));
await run(server, "policy", "attach", "lookup.wasm", "--manifest", "lookup.json");
await run(server, "policy", "push", "lookup.wasm");
for (const keys of ["a\n", "a\nb\n"]) {
  writeFileSync(file("keys.txt"), keys);
  await run(server, "policy", "dataset", "push", "listed", "keys.txt");
}

for (const [name, configs] of Object.entries({
  plain: {},
  sized: { "retention.ms": "3600000", "retention.bytes": `${2 ** 30}`, "strandline.legal.hold": "true" },
  state: { "cleanup.policy": "compact", "strandline.compaction.rules": "- redact: email" },
  kept: { "cleanup.policy": "" },
  custom: { [RETENTION]: "lookup", [`${RETENTION}.dataset`]: "listed@1" },
})) {
  await server.call("topics", { name, partitions: 2, configs });
}
await produce("plain", 0, "abcde");
await produce("plain", 1, "abc");
await trim("plain", 2);
await produce("state", 0, "aab");

test("the list shows records, retention, cleanup policy and active policies", async (t) => {
  const page = await open(t, "topics");
  await see(page, "retention: lookup@1");
  const shown = async (name) => {
    const [, , , records, , retention, cleanup, policies] = await row(page, name);
    return [records, retention, cleanup, policies.split("\n")[0]];
  };
  await settles(() => shown("plain"), ["6", "3 days", "delete", "none"]);
  assert.equal((await shown("sized"))[1], "1 hour\nor 1.0 GiB per partition\npaused by legal hold");
  await settles(() => shown("state"), ["≤ 3", "unlimited", "compact", "rules"]);
  await settles(() => shown("kept"), ["0", "unlimited", "none", "none"]);
  await settles(() => shown("custom"), ["0", "by policy", "delete", "retention: lookup@1"]);
  assert.deepEqual(await violations(page), []);

  await edit(page, "topics?sizes=true", ({ topics }) => {
    for (const topic of topics) {
      delete topic.offsets;
      if (topic.name === "plain")
        delete topic.cleanup; // as from release 0.6.0
      else topic.size.unavailable_partitions = 1;
    }
  });
  await seeAfterRefresh(page, "unavailable partitions");
  await settles(() => shown("plain"), Array(4).fill("unknown"));
  await settles(async () => (await row(page, "kept")).slice(-3), Array(3).fill("unknown"));
  await see(page.getByRole("row", { name: /^state / }), /^≥ \d+ B$/);
});

test("a list of 1,000 topics takes three requests", async (t) => {
  const page = await open(t, "topics");
  await edit(page, "topics?sizes=true", (list) => {
    const { topics } = list;
    list.topics = Array.from({ length: 1000 }, (_, i) => ({ ...topics[i % topics.length], name: `t${i}`, id: `${i}` }));
  });
  await page.goto("about:blank");
  await page.clock.pauseAt(Date.now() + DAY_MS); // neither a refresh nor the fallback for slow sizes may start
  const requests = [];
  page.on("request", (r) => r.url().includes("/v1/") && requests.push(r.url().slice(server.url.length)));
  await show(page, server, "topics");
  await see(page, "1,000 topics");
  await button(page, "Records").click();
  await page.getByLabel("Filter topics").fill("lookup@1");
  await see(page, "retention: lookup@1");
  assert.deepEqual(requests, ["v1/identity", "v1/topics?sizes=true", "v1/policies"]);
});

test("a topic's groups show their lag in that topic", async (t) => {
  await commit("both", ["plain", "state"], 0);
  await commit("one", ["plain/1"], 2);
  await commit("other", ["state"], 0);
  const page = await open(t, "topic?topic=plain");
  await link(page, "Consumers").click();
  const card = region(page, "Consumer groups");
  await card.waitFor();
  assert.deepEqual(await card.getByRole("link").allInnerTexts(), ["both", "one"]);
  await settles(() => row(card, "both"), ["both", "Empty", "0", "2 of 2", "6"]);
  await settles(() => row(card, "one"), ["one", "Empty", "0", "1 of 2", "1"]);

  await edit(page, "topics/plain/consumers?lag=true", ({ consumers }) => (consumers[0].lag = -1));
  await page.route("**/v1/groups", (route) => route.fulfill(unavailable));
  await seeAfterRefresh(page, "The states of the groups are unavailable");
  await settles(() => row(card, "both"), ["both", "unknown", "unknown", "2 of 2", "unknown"]);
  await link(card, "one").click();
  await region(page, "Offsets").waitFor();
});

test("data sets are listed beside the modules, and chosen in the dialogs", async (t) => {
  const page = await open(t, "policies", "admin");
  const first = await row(region(page, "Data sets"), "listed 1");
  assert.deepEqual([...first.slice(0, 4), first.at(-1)], ["listed", "1", "keys", "1", "custom"]);

  await show(page, server, "topic?topic=custom&tab=policy");
  const card = region(page, "Retention policy");
  await button(card, "Activate").click();
  assert.equal(await control(page, "Data set").inputValue(), "listed@1");
  const options = ["None", "listed@2 (2 keys)", "listed@1 (1 key)"];
  assert.deepEqual(await control(page, "Data set").locator("option").allInnerTexts(), options);
  await control(page, "Data set").selectOption("listed@2");
  await press(page, "Preview");
  await finish(page, "Activate", "custom");
  await see(card, "listed@2");

  await show(page, server, "topic?topic=state&tab=policy");
  await button(region(page, "Compaction policy"), "Activate").click();
  await control(page, "Data set").selectOption("listed@2");
  await press(page, "Cancel");
  await button(page, "Edit rules").click();
  await dialog(page).getByRole("textbox", { name: "Rules" }).fill("- drop: listed(key) && key == 'b'");
  await control(page, "Data set").selectOption("listed@2");
  await press(page, "Dry run");
  await see(dialog(page), "1 record that the policy drops");
  await press(page, "Cancel");

  await page.route("**/v1/datasets", (route) => route.fulfill(unavailable));
  await show(page, server, "topic?topic=custom&tab=policy");
  await button(card, "Activate").click();
  await see(dialog(page), "The data sets cannot be listed");
  assert.equal(await control(page, "Data set").inputValue(), "listed@2");
});

test("the tier map tells restorable trash from other inactive segments", async (t) => {
  const url = "topics/aged/partitions/0";
  await server.call("topics", { name: "aged", configs: { "retention.ms": "-1" } });
  for (const days of [9, 9, 9, 0]) {
    await produce("aged", 0, "ab", Date.now() - days * DAY_MS);
    await server.call(`${url}/roll`, {});
  }
  await server.call(`${url}/copy`, { wait: true });
  const page = await open(t, "topic?topic=aged");
  await button(page, "Remote segment, 0 to 1").waitFor();
  await trim("aged", 1);
  await trim("aged", 2);
  const settings = { [`${RETENTION}.config`]: `{"expire_ms": ${DAY_MS}}`, [`${RETENTION}.max.percent`]: "100" };
  await server.call("topics/aged/configs", { [RETENTION]: "tiered-age", ...settings }, "PATCH");
  await until(async () => {
    await server.call(`${url}/retain`, { wait: true });
    return (await server.call(`${url}/map`)).log_start === 6;
  });
  await seeAfterRefresh(page, "start 6");
  const lane = (name) => page.getByRole("group", { name, exact: true }).getByRole("button");
  await button(page, "Restorable trash, 0 to 1").click();
  await see(region(page, "Selection"), "A trim removed these records");
  await button(page, "Restorable trash, 2 to 5").click();
  await see(region(page, "Selection"), "The retention policy expired these records");
  await settles(async () => [await lane("Trash").count(), await lane("Inactive").count()], [2, 0]);
  assert.deepEqual(await violations(page), []);
  await link(page, "Open the trash").click();
  await see(region(page, "Removed records"), "policy");

  // Below format level 4, a policy's segments have their grace period, but no entry in the trash.
  const seeRestorable = async (answer) => {
    await show(page, server, "topic?topic=aged");
    await button(page, "Inactive remote segment, 2 to 3").click();
    await settles(() => page.locator("dt:text-is('Restorable') + dd").innerText(), answer);
  };
  await edit(page, "trash?topic=aged", (trash) => trash.ranges.pop());
  await seeRestorable("No");
  await edit(page, "trash?topic=aged", (trash) => delete trash.ranges);
  await seeRestorable("Unknown");
  await page.route(/trash\?topic/, (route) => route.fulfill(unavailable));
  await button(page, "Reload").click();
  await see(page, "The map lacks the trash: it is down");

  await run(server, "topic", "purge", "aged", "--yes");
  assert.equal((await server.call("trash?topic=aged")).ranges, undefined);
});

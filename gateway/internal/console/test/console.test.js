// Uses the console in Chromium, against the real program with admin tokens.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { DAY_MS, seed } from "./fixture.js";
import { button, cells, link, opener, region, see, seeAfterRefresh, violations } from "./page.js";
import { launchBrowser, Server, show, signIn, token, until } from "./server.js";

const MARKUP = `<img src=x onerror="document.title='x'"><b>&amp;?#%</b>`;

const server = await new Server().start();
const [browser] = await Promise.all([launchBrowser(), seed(server, 1, () => 10)]);
after(() => Promise.all([browser.close(), server.stop()]));

const open = opener(browser, server);

test("the declared types match the OpenAPI document", async () => {
  const { schemas } = (await server.call("openapi.json")).components;
  const typeOf = (s) => {
    if (s.$ref || s.allOf) return (s.allOf?.[0] ?? s).$ref.split("/").at(-1);
    if (s.items) return `${typeOf(s.items)}[]`;
    return s.additionalProperties
      ? `{ [name: string]: ${typeOf(s.additionalProperties)} }`
      : s.type.replace("integer", "number");
  };
  const source = readFileSync(new URL("../web/types.d.ts", import.meta.url), "utf8");
  const declarations = source.split("export interface ").slice(1);
  assert(declarations.length > 0);
  for (const declaration of declarations) {
    const [name] = declaration.split(" ");
    for (const [, field, optional, type] of declaration.matchAll(/^ {2}(\w+)(\??): (.+?)(?: \| null)?;/gm)) {
      const property = schemas[name]?.properties[field];
      assert.equal(property && typeOf(property), type, `${name}.${field}`);
      assert(optional || schemas[name].required.includes(field), `${name}.${field} is optional`);
    }
  }
});

test("signing in, scopes and signing out", async (t) => {
  const page = await open(t, "topic?topic=orders&tab=records", null);
  await page.getByLabel("Token").fill("wrong");
  await button(page, "Sign in").click();
  await see(page, "The token is invalid");
  await signIn(page, "read");
  await page.reload();
  await see(page, "requires a token with the data scope");
  const exposed = page.url() + (await page.content()) + JSON.stringify(await page.context().storageState());
  assert(!exposed.includes(token("read")));
  await button(page, "Sign out").click();
  await page.reload();
  await page.getByLabel("Token").waitFor();
});

test("the overview shows nodes, unprotected bytes, cost and warnings", async (t) => {
  const page = await open(t, "");
  await see(region(page, "Nodes"), (await server.call("cluster")).kafka[0]);
  const [{ disk_only_bytes }] = (await server.call("topics/payments")).partition_detail;
  await see(page.locator(".stat", { hasText: "Unprotected" }), `${(disk_only_bytes / 1024).toFixed(1)} KiB`);
  await see(region(page, "Bucket cost"), "orders");
  await page.route(/sizes=true/, () => {}); // An unresponsive leader must not hide the warnings.
  const next = [{ text: "repair them", command: "strandline verify orders/0", accepts_loss: false }];
  const conditions = [{ code: "records-unreadable", severity: "error", node: 2, cause: MARKUP, next }];
  const status = { ...(await server.call("status")), conditions };
  await page.route("**/v1/status", (route) => route.fulfill({ json: status }));
  await seeAfterRefresh(page, "1 error");
  await see(page, "records-unreadable on node 2");
  await see(page, "strandline verify orders/0");
  await page.route("**/readyz", (route) => route.fulfill({ status: 503, json: { reasons: ["draining"] } }));
  await seeAfterRefresh(page, "Not ready");
  await see(page, MARKUP);
});

test("the tier map draws everything at its offset", async (t) => {
  const page = await open(t, "topics");
  await link(page, "orders").click();
  const axis = await page.locator(".axis").boundingBox();
  const range = async (locator) => {
    const { x, width } = await locator.boundingBox();
    return [x, x + width].map((edge) => Math.abs(Math.round((150 * (edge - axis.x)) / axis.width)));
  };
  const ranges = async (name) => Promise.all((await button(page, name).all()).map(range));
  const segments = (from, to) =>
    Array.from({ length: (to - from) / 10 }, (_, i) => [from + 10 * i, from + 10 * i + 10]);
  assert.deepEqual(await ranges("Remote segment"), segments(0, 140));
  assert.deepEqual(await ranges("Local segment"), segments(80, 150));
  assert.deepEqual(await ranges("Write-ahead log"), [[140, 150]]);
  assert.deepEqual((await ranges("Leader epoch")).flat(), [0, 40, 40, 100, 100, 150]);
  assert.deepEqual(await range(page.locator(".marker.seal")), [100, 100]);
  assert.deepEqual(await range(page.locator(".marker.start")), [0, 0]);
  const [[left, right]] = await ranges("Group warehouse");
  assert(left <= 60 && 60 <= right);

  await button(page, "Remote segment, 20 to 29").click();
  const { key } = (await server.call("topics/orders/partitions/0/segments")).segments[2];
  await see(region(page, "Selection"), key);
  await see(page.locator(".why"), "retention.ms");
  await link(page, "Zoom in").click();
  await link(page, "Show all").waitFor();
  assert.equal(await button(page, "segment").count(), 1);
  await show(page, server, "topic?topic=payments");
  await button(page, "Unprotected segment, 30 to 39").waitFor();
});

test("the keyboard operates the map, and a refresh keeps focus and input", async (t) => {
  const page = await open(t, "topic?topic=orders");
  await page.getByLabel("Settings").fill("unfinished");
  for (const [keys, want] of [
    ["Tab Tab Enter", "Remote segment, 0"],
    ["ArrowUp", "Local segment, 80"],
    ["ArrowDown ArrowLeft", "Remote segment, 70"],
    ["End ArrowDown", "Write-ahead log"],
    ["ArrowUp Home", "Remote segment, 0"],
  ]) {
    for (const key of keys.split(" ")) await page.keyboard.press(key);
    await button(page, want).and(page.locator(":focus[aria-pressed=true]")).waitFor();
  }
  await server.call("groups/newcomer/reset", { topics: ["orders"], to: 20, confirm: true });
  await seeAfterRefresh(page, "newcomer");
  assert.equal(await page.getByLabel("Settings").inputValue(), "unfinished");
  await page.keyboard.press("Escape");
  await see(page, "Select a segment");
});

test("a dry run appears on the map, and decisions in the journal", async (t) => {
  const page = await open(t, "topic?topic=orders");
  await page.getByRole("combobox").selectOption("builtin:tiered-age");
  await page.getByLabel("Settings").fill("{");
  await page.keyboard.press("Enter");
  await region(page, "Partition 0").getByRole("alert").waitFor();
  await page.getByLabel("Settings").fill(`{"expire_ms": ${11.5 * DAY_MS}}`);
  await page.keyboard.press("Enter");
  await button(page, "Dry run: expire, 0 to").waitFor();
  await button(page, /Dry run: expire \(delayed\), .* to 29/).click();
  await see(region(page, "Selection"), "A safety limit delays");
  await show(page, server, "topic?topic=payments&tab=policy");
  await see(region(page, "Journal"), /evicted [1-3] from disk/);
  await link(page, "Dry run on the tier map").click();
  await button(page, "Dry run: keep").first().waitFor();
});

test("the journal does not report a pass on probation as a removal", async (t) => {
  const page = await open(t, "policies");
  const pass = { kept: 1, superseded: 3, policy_dropped: 2002, policy_replaced: 5, shadow_differences: 7 };
  const entry = { at: new Date().toISOString(), topic: "orders", partition: 0, policy: "erase@1", cuts: [], error: "" };
  const decisions = [
    { ...entry, compaction: { ...pass, probation: true } },
    { ...entry, partition: 1, compaction: pass, shadow: true },
  ];
  await page.route("**/policies/journal*", (route) => route.fulfill({ json: { decisions } }));
  await show(page, server, "topic?topic=payments&tab=policy");
  await see(region(page, "Journal"), "nothing was removed; the pass would remove 3 superseded and 2002 by policy");
  await see(region(page, "Journal"), "by policy, and replace 5 records");
  await see(region(page, "Journal"), "not applied: decided 7 records differently");
});

test("a transaction that holds readers back shows on the map, and can be aborted", async (t) => {
  const page = await open(t, "topics", "admin");
  const map = await server.call("topics/orders/partitions/0/map");
  const ongoing = {
    transactional_id: "a/b",
    state: "Ongoing",
    started_at: "2026-01-31T14:00:00Z",
    partitions: ["orders-0"],
  };
  await page.route("**/map", (route) => route.fulfill({ json: { ...map, last_stable: 145 } }));
  await page.route("**/transactions", (route) => route.fulfill({ json: { transactions: [ongoing] } }));
  await link(page, "orders").click();
  await see(page, "a transaction holds readers at 145");
  await link(page, "Groups").click();
  await button(region(page, "Transactions"), "Abort").click();
  await see(page.getByRole("dialog"), "orders-0");
  await button(page.getByRole("dialog"), "Abort").click();
  await see(page.getByRole("alert"), "a/b"); // the node has no such transaction
  ongoing.started_at = "2026-01-31T14:01:00Z";
  await button(page.getByRole("dialog"), "Abort").click();
  await see(page.getByRole("dialog"), "orders-0");
  await button(page.getByRole("dialog"), "Abort").click();
  await see(page.getByRole("alert"), "This transaction has ended");
});

test("switch progress", async (t) => {
  const page = await open(t, "topic?topic=orders&tab=switch");
  assert.deepEqual((await cells(page, "orders/0")).slice(1, 6), ["phase-2", "0", "100", "150", "100%"]);
  const [real] = (await server.call("topics/orders/switch")).partitions;
  const partitions = [{ ...real, phase: "phase-1", log_start: 20, remote_end: 40, cause: "cause", remedy: "remedy" }];
  await page.route("**/switch", (route) => route.fulfill({ json: { done: false, partitions } }));
  await button(page, "Reload").click();
  await see(page, "blocked in 1 partition");
  assert.deepEqual((await cells(page, "orders/0")).slice(5), ["25%", "cause; remedy"]);
});

test("groups show their lag, and markup in a name stays text", async (t) => {
  await server.call(`groups/${encodeURIComponent(`${MARKUP}\u202e`)}/reset`, {
    topics: ["payments"],
    to: 7,
    confirm: true,
  });
  const name = `${MARKUP}\\u{202e}`;
  const page = await open(t, "groups");
  assert.equal((await cells(page, "warehouse")).at(-1), "90");
  await link(page, name).click();
  await region(page, "Offsets").waitFor();
  assert.deepEqual((await cells(page, "payments/0")).slice(1, 4), ["7", "40", "33"]);
  await link(page, "payments/0").click();
  await button(page, `Group ${MARKUP}`).click();
  await link(page, name).waitFor();
  assert.equal(await page.locator("main img, main b").count(), 0);
  await assert.rejects(
    page.locator("main").evaluate((main) => (main.innerHTML = "<b>")),
    /TrustedHTML/,
  );
});

test("a wide topic is loaded one page at a time", async (t) => {
  await server.call("topics", { name: "wide", partitions: 30 });
  const page = await open(t, "topics");
  const requested = new Set();
  page.on("request", (request) => request.url().endsWith("/map") && requested.add(request.url()));
  await button(page, "Partitions").click();
  await link(page.locator("tbody tr:first-child"), "wide").click();
  await button(page, "Next").click();
  await region(page, "Partition 15").waitFor();
  assert.equal(requested.size, 16);
  await link(page, "Switch").click();
  await page.getByLabel("Filter partitions").pressSequentially("29");
  await until(async () => (await page.locator("tbody a").allInnerTexts()).join() === "wide/29");
});

test("both themes pass the accessibility checks and fit a phone", async (t) => {
  const page = await open(t, "", "data");
  const background = () => page.evaluate("getComputedStyle(document.documentElement).backgroundColor");
  await page.setViewportSize({ width: 390, height: 800 });
  for (const view of [
    "",
    "topic?topic=payments&policy=active&select=0.Local.30",
    "topic?topic=orders&tab=records&start=149",
    "policies",
    "topic?topic=orders&tab=groups",
    "topic?topic=orders&tab=settings&settings.filter=retention.ms",
  ]) {
    await show(page, server, view);
    const light = await background();
    for (const theme of ["dark", "light"]) {
      await button(page, "Theme").click();
      assert.equal((await background()) === light, theme === "light");
      assert.deepEqual(await violations(page), [], `${view} ${theme}`);
    }
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 390, view);
  }
  const value = await page.getByText("30 days", { exact: true }).boundingBox();
  assert(value.x + value.width <= 390, "the value of a setting is visible");
  assert((await page.locator("header").boundingBox()).height < 90, "the header has two rows");
});

test("a node without tokens, bucket or topics, and a lost connection", async (t) => {
  const bare = await new Server([]).start();
  t.after(() => bare.stop());
  const page = await open(t, "topic?topic=missing", null, bare);
  await see(page, 'The topic "missing" does not exist');
  await link(page, "Overview").click();
  await see(page, "This node has no bucket");
  await page.context().setOffline(true);
  await seeAfterRefresh(page, "The node is unreachable");
  await page.context().setOffline(false);
  await seeAfterRefresh(page, "There are no topics");
});

test("a revoked token returns to the sign-in form", async (t) => {
  const page = await open(t, "topics", "data");
  server.setTokens(["read", "admin"]);
  await seeAfterRefresh(page, "was revoked");
});

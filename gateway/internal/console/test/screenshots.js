// Writes screenshots of every page, light, dark and at phone width, to the directory given as the argument.

import path from "node:path";
import { DAY_MS, seed } from "./fixture.js";
import { launchBrowser, Server, show, signIn } from "./server.js";

const DESKTOP = { width: 1440, height: 920 };
const VIEWS = {
  overview: "",
  topics: "topics",
  map: "topic?topic=orders",
  classic: "topic?topic=payments",
  "dry-run": `topic?topic=orders&policy=builtin:tiered-age&settings={"expire_ms":${11.5 * DAY_MS}}`,
  records: "topic?topic=orders&tab=records",
  groups: "topic?topic=orders&tab=groups",
  switch: "topic?topic=orders&tab=switch",
  policy: "topic?topic=payments&tab=policy",
  rules: "topic?topic=orders&tab=policy",
  settings: "topic?topic=orders&tab=settings",
  group: "group?group=warehouse",
  policies: "policies",
  access: "access",
  quotas: "quotas",
  trash: "trash",
};
/** The views that are also captured with a dialog, and the button that opens it. */
const DIALOGS = {
  settings: "Edit",
  policy: "Dry run",
  group: "Reset offsets",
  access: "Create ACL",
  quotas: "Set quotas",
  switch: "Delete topic",
  trash: "Restore",
};

const server = await new Server().start();
await seed(server, 3, (p, i) => 1500 + (((i + 3) * (p + 5) * 7919) % 1700));
await server.call("topics", { name: "drafts" });
await server.call("topics/drafts/produce", { records: [{ value: "draft" }] });
await server.call("topics/drafts", undefined, "DELETE");
const browser = await launchBrowser();
const page = await browser.newPage({ viewport: DESKTOP });
const capture = (name) => page.screenshot({ path: path.join(process.argv[2] ?? "../../../tmp", `${name}.png`) });
async function tryRules() {
  await page.getByRole("button", { name: "Edit rules" }).click();
  const dialog = page.getByRole("dialog");
  const rules = `- drop: value.order % 1000 == 0\n- redact: [cents, currency]\n  when: age > duration("168h")\n`;
  await dialog.getByRole("textbox", { name: "Rules" }).fill(rules);
  await dialog.getByRole("button", { name: "Dry run" }).click();
  await dialog.getByLabel("to confirm").waitFor();
}
await show(page, server, "");
await signIn(page, "admin");
for (const [name, view] of Object.entries(VIEWS)) {
  await show(page, server, view);
  await page.waitForLoadState("networkidle");
  if (name === "map") {
    await page.getByRole("button", { name: "Remote segment" }).nth(8).click();
    await page.getByText("Zoom in").waitFor();
  }
  if (name === "records") await page.locator("article button").nth(2).click();
  if (name === "rules") await tryRules();
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    await capture(`${name}-${colorScheme}`);
  }
  await page.setViewportSize({ width: 390, height: 800 });
  await capture(`${name}-phone`);
  if (DIALOGS[name]) {
    await page.getByRole("button", { name: DIALOGS[name] }).first().click();
    await page.locator("dialog form:not([aria-busy])").waitFor();
    await capture(`${name}-dialog`);
  }
  await page.setViewportSize(DESKTOP);
}
await browser.close();
await server.stop();

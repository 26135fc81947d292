// Operates the console's pages as a user does.

import assert from "node:assert/strict";
import axe from "axe-core";
import { show, signIn, TIMEOUT_MS, until } from "./server.js";

/** Returns a function that opens a view in a new tab. Script errors and policy violations fail the test. */
export const opener =
  (browser, server) =>
  async (t, view, scope = "read", node = server) => {
    const page = await browser.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.clock.install();
    const errors = [];
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (message) => /Content Security Policy/.test(message.text()) && errors.push(message.text()));
    t.after(async () => {
      await page.close();
      assert.deepEqual(errors, []);
    });
    await show(page, node, view);
    if (scope) await signIn(page, scope);
    return page;
  };

export const see = (scope, text) => scope.getByText(text).first().waitFor();
export const button = (scope, name) => scope.getByRole("button", { name });
export const link = (scope, name) => scope.getByRole("link", { name, exact: true });
export const region = (page, name) => page.getByRole("region", { name, exact: true });
export const cells = (scope, name) => scope.getByRole("row", { name }).getByRole("cell").allInnerTexts();

/** Advances the page's clock until an automatic refresh shows the text. */
export const seeAfterRefresh = (page, text) =>
  until(async () => {
    if (await page.locator("#app:not([aria-busy])").count()) await page.clock.fastForward(5000);
    return page.getByText(text).count();
  });

export async function violations(page) {
  await page.evaluate(axe.source);
  const result = await page.evaluate("axe.run({preload: false, resultTypes: ['violations']})");
  return result.violations.map((v) => `${v.help}: ${v.nodes[0].html}`);
}

export const dialog = (page) => page.getByRole("dialog");
export const control = (page, label) => dialog(page).getByLabel(label).first();
export const press = (page, name) => dialog(page).getByRole("button", { name, exact: true }).click();

/** Presses the last button of a dialog, and waits until the action has succeeded. */
export async function finish(page, verb, name) {
  if (name) await control(page, "to confirm").fill(name);
  await press(page, verb);
  await until(async () => {
    assert.deepEqual(await dialog(page).getByRole("alert").allInnerTexts(), []);
    return (await dialog(page).count()) === 0;
  });
}

// The dialogs of all actions. A dialog is outside the page, so a refresh never changes it.

import { h } from "./dom.js";
import { failure, notice } from "./widgets.js";

/** @import { Child, Props } from "./dom.js" */
/**
 * What an action would do with the values of its fields.
 * @typedef {object} Plan
 * @property {Child} [preview] shown first; without it, the plan is applied at once
 * @property {string | false} [confirm] a name that the user must type, because records would be deleted
 * @property {string} [verb] replaces that of the action
 * @property {() => Promise<string>} [apply] returns the message for the user; a dry run has none
 *
 * @typedef {object} Action
 * @property {string} title
 * @property {string} verb the label of the button
 * @property {string} [first] the label of the button before the preview
 * @property {Child} [fields]
 * @property {boolean} [beside] shows the preview beside the fields, where it stays while they are edited
 * @property {(values: Values, signal: AbortSignal) => Promise<Plan>} plan must change nothing
 */

const SCOPES = ["public", "read", "data", "admin"];
const TOAST_MS = 8000;

let granted = "public";
let toastTimer = 0;

/** @param {string} scope of the current token */
export function setScope(scope) {
  granted = scope;
}

/** A button that is disabled without the scope. @param {string} label @param {() => unknown} start */
export function action(label, start, scope = "admin") {
  const denied = SCOPES.indexOf(granted) < SCOPES.indexOf(scope);
  const onclick = () => Promise.resolve(start()).catch((error) => toast(failure(error)));
  const title = denied ? `Requires a token with the ${scope} scope` : undefined;
  return h("button", { type: "button", disabled: denied, title, onclick }, label);
}

/** @param {HTMLElement} message */
export function toast(message) {
  const place = /** @type {HTMLElement} */ (document.getElementById("toast"));
  place.replaceChildren(message);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => place.replaceChildren(), TOAST_MS);
}

/** The values of a dialog's fields. */
export class Values extends FormData {
  /** @param {string} name */
  raw = (name) => String(this.get(name) ?? "");
  /** @param {string} name */
  text = (name) => this.raw(name).trim();
  /** @param {string} name */
  number = (name) => (this.text(name) ? Number(this.text(name)) : undefined);
  /** Returns undefined if no file was chosen. @param {string} name */
  file(name) {
    const file = this.get(name);
    return file instanceof File && file.name ? file : undefined;
  }
}

/** @param {Action} subject */
export function openDialog({ title, verb, first = verb, fields, beside, plan }) {
  const closing = new AbortController();
  const inputs = /** @type {HTMLFieldSetElement} */ (h("fieldset", {}, ...(fields ? [fields] : [])));
  const outcome = h("div.outcome", { "aria-live": "polite", tabindex: beside && 0 });
  const confirmation = h("div.confirmation");
  const submit = /** @type {HTMLButtonElement} */ (h("button.primary", {}, first));
  const cancel = h("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
  const form = /** @type {HTMLFormElement} */ (h("form", {}, h("h2", {}, title), inputs, outcome, confirmation));
  form.append(h("div.row.pager", {}, cancel, submit));
  const dialog = /** @type {HTMLDialogElement} */ (
    h(beside ? "dialog.editor" : "dialog", { "aria-label": title }, form)
  );

  /** @type {Plan | undefined} */
  let shown;
  /** @param {Plan | undefined} next @param {Child} [content] */
  const show = (next, content = next?.preview) => {
    shown = next;
    outcome.replaceChildren(...(content ? h("div", {}, content).childNodes : []));
    outcome.classList.remove("stale");
    confirmation.replaceChildren(...(next?.confirm ? [nameField(next.confirm)] : []));
    submit.textContent = next?.apply ? (next.verb ?? verb) : first;
    submit.className = next?.confirm ? "danger" : "primary";
  };
  const advance = async () => {
    if (!shown?.apply) {
      const values = new Values(form);
      inputs.disabled = true;
      const next = await plan(values, closing.signal);
      if (next.preview || closing.signal.aborted) return show(next);
      shown = next;
    }
    cancel.textContent = "Close"; // the request can no longer be taken back
    toast(notice((await shown.apply?.()) ?? "", "good"));
    dialog.close();
    dispatchEvent(new Event("console:reload"));
  };
  const run = async () => {
    if (form.ariaBusy) return;
    [form.ariaBusy, submit.disabled, submit.textContent] = ["true", true, "Working…"];
    await advance().catch((error) => {
      if (dialog.open) show(undefined, failure(error));
      else if (shown) toast(failure(error));
    });
    [form.ariaBusy, submit.disabled, inputs.disabled, cancel.textContent] = [null, false, false, "Cancel"];
    (confirmation.querySelector("input") ?? submit).focus({ preventScroll: true });
    outcome.scrollTo(0, 0);
    outcome.scrollIntoView({ block: beside ? "nearest" : "start" }); // a long result starts with its verdict
  };

  form.onsubmit = (event) => (event.preventDefault(), run());
  // A preview holds only for the values that it was made of.
  inputs.oninput = () => {
    if (form.ariaBusy) return;
    show(undefined, beside && [...outcome.childNodes]);
    outcome.classList.add("stale");
  };
  dialog.onclose = () => (closing.abort(), dialog.remove());
  addEventListener("hashchange", () => dialog.close(), { signal: closing.signal });
  document.body.append(dialog);
  dialog.showModal();
  if (!fields) run();
}

/** @param {string} name */
function nameField(name) {
  const pattern = name.replace(/[^A-Za-z0-9]/gu, (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`);
  return field(`Type ${name} to confirm`, "confirmation", { required: true, pattern, title: name });
}

/** @param {string} label @param {string} name @param {Props} props */
export const field = (label, name, props = {}) =>
  h("label", {}, label, h("input", { name, autocomplete: "off", spellcheck: "false", ...props }));

/** @param {string} label @param {string} name @param {Props} props */
export const textArea = (label, name, props = {}, text = "") =>
  h("label", {}, label, Object.assign(h("textarea", { name, spellcheck: "false", ...props }), { value: text }));

/** @param {string} label @param {string} name */
export const checkbox = (label, name) => h("label.check", {}, h("input", { type: "checkbox", name }), label);

/** @param {string} label @param {string} name @param {(string | string[])[]} options texts, or pairs of value and text */
export const choice = (label, name, options, selected = "") =>
  h(
    "label",
    {},
    label,
    h(
      "select",
      { name },
      options
        .map((option) => (Array.isArray(option) ? option : [option, option]))
        .map(([value, text]) => h("option", { value, selected: value === selected }, text)),
    ),
  );

/** A list that scrolls. @param {string[]} lines */
export const list = (lines) =>
  h(
    "ul",
    { tabindex: 0 },
    lines.map((line) => h("li", {}, line)),
  );

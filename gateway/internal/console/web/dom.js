// Builds and updates the DOM. Strings only ever become text nodes or attribute values.

/** @typedef {Node | string | false | undefined | Children} Child */
/** @typedef {Child[]} Children */
/** @typedef {Partial<Pick<HTMLElement, (typeof HANDLERS)[number]>> & {[attribute: string]: unknown}} Props */

const HANDLERS = /** @type {const} */ (["onchange", "onclick", "oninput", "onkeydown", "onsubmit"]);

/**
 * Escapes control and formatting characters, which could hide or reorder the text around them.
 * @param {string} text
 */
function printable(text) {
  return text.replace(
    /(?![\n\t\u200c]|\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`,
  );
}

/**
 * Creates an element. Properties and children that are false or undefined are omitted.
 * @param {string} selector a tag and optional classes, such as "p.muted"
 * @param {Props} props
 * @param {Children} children
 */
export function h(selector, props = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length > 0) element.className = classes.join(" ");
  for (const [name, value] of Object.entries(props)) {
    if (typeof value === "function") Object.assign(element, { [name]: value });
    else if (name === "title" || name === "aria-label") element.setAttribute(name, printable(String(value)));
    else if (value !== false && value !== undefined) setAttribute(element, name, String(value));
  }
  append(element, children);
  return element;
}

/** @param {HTMLElement} parent @param {Child} child */
function append(parent, child) {
  if (Array.isArray(child)) child.forEach((c) => append(parent, c));
  // An omitted child leaves an empty node, so that its siblings keep their positions for patch.
  else parent.append(child instanceof Node ? child : printable(child || ""));
}

/** @param {HTMLElement} element @param {string} name @param {string} value */
function setAttribute(element, name, value) {
  // The content security policy blocks the style attribute, but not the CSS object model.
  if (name === "style") element.style.cssText = value;
  else element.setAttribute(name, value);
}

/**
 * Makes current equal to next. Reusing nodes preserves focus, text selection and unsubmitted input
 * across a refresh. An element whose data-key differs is replaced.
 * @param {ChildNode} current
 * @param {ChildNode} next
 */
export function patch(current, next) {
  if (current instanceof Text && next instanceof Text) {
    if (current.data !== next.data) current.data = next.data;
  } else if (
    current instanceof HTMLElement &&
    next instanceof HTMLElement &&
    current.tagName === next.tagName &&
    current.dataset.key === next.dataset.key
  ) {
    patchAttributes(current, next);
    const [have, want] = [[...current.childNodes], [...next.childNodes]];
    want.forEach((node, i) => (i < have.length ? patch(have[i], node) : current.append(node)));
    have.slice(want.length).forEach((node) => node.remove());
  } else {
    current.replaceWith(next);
  }
}

/** @param {HTMLElement} current @param {HTMLElement} next */
function patchAttributes(current, next) {
  for (const name of current.getAttributeNames()) {
    if (!next.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) === value) continue;
    setAttribute(current, name, value);
    // After user input, these attributes no longer determine the state of a control.
    if (name === "value" && current instanceof HTMLInputElement) current.value = value;
    if (name === "selected" && current instanceof HTMLOptionElement) current.selected = true;
  }
  for (const name of HANDLERS) Object.assign(current, { [name]: next[name] });
}

/** Offers a file for download. @param {string} name @param {Blob} content */
export function saveFile(name, content) {
  const url = URL.createObjectURL(content);
  h("a", { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

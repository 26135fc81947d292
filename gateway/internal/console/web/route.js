// All view state is in the URL fragment, so every view can be bookmarked and shared.

/** @typedef {{[name: string]: string | number | undefined}} Params */

/** Returns the page name and the parameters of the current URL. */
export function current() {
  const [page, ...rest] = location.hash.replace(/^#\/?/, "").split("?");
  return { page, params: new URLSearchParams(rest.join("?")) };
}

/** @param {string} name */
export const param = (name) => current().params.get(name) ?? "";

/** Returns a parameter if it is a non-negative integer. @param {string} name */
export const integerParam = (name) => (/^\d+$/.test(param(name)) ? Number(param(name)) : undefined);

/** Encodes the parameters that are not empty. @param {Params} params */
export function query(params) {
  const pairs = Object.entries(params).map(([name, value]) => [name, String(value ?? "")]);
  const text = new URLSearchParams(pairs.filter(([, value]) => value)).toString();
  return text && `?${text}`;
}

/** @param {string} page @param {Params} params */
export const href = (page, params = {}) => `#/${page}${query(params)}`;

/** Returns the current URL with some parameters changed. @param {Params} changes */
export const changed = (changes) => href(current().page, { ...Object.fromEntries(current().params), ...changes });

/** Changes parameters without adding a history entry. @param {Params} changes */
export function replace(changes) {
  history.replaceState(null, "", changed(changes));
  dispatchEvent(new Event("hashchange"));
}

/** Changes parameters and reloads the page's data. @param {Params} changes */
export function submit(changes) {
  history.pushState(null, "", changed(changes));
  dispatchEvent(new Event("console:reload"));
}

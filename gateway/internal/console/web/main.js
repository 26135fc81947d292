// The application shell. A page is an async function from the URL and the API to elements. The
// shell calls it again after every change and patches the result into the document.

import { accessPage } from "./access.js";
import * as api from "./api.js";
import { setScope } from "./dialog.js";
import { h, patch } from "./dom.js";
import { groupPage, groupsPage } from "./groups.js";
import { overviewPage } from "./overview.js";
import { policiesPage } from "./policies.js";
import { quotasPage } from "./quotas.js";
import { stopSearch } from "./records.js";
import { current, href, param } from "./route.js";
import { topicsPage } from "./topic-list.js";
import { topicPage } from "./topics.js";
import { trashPage } from "./trash.js";
import { failure, heading, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Identity } from "./types.js" */

const REFRESH_MS = 5000;
const THEME_KEY = "strandline.theme";

/** @type {{name: string, section: string, view: () => Promise<Child>, nested?: boolean}[]} */
const PAGES = [
  { name: "", section: "Overview", view: overviewPage },
  { name: "topics", section: "Topics", view: topicsPage },
  { name: "topic", section: "Topics", view: topicPage, nested: true },
  { name: "groups", section: "Groups", view: groupsPage },
  { name: "group", section: "Groups", view: groupPage, nested: true },
  { name: "policies", section: "Policies", view: policiesPage },
  { name: "access", section: "Access", view: accessPage },
  { name: "quotas", section: "Quotas", view: quotasPage },
  { name: "trash", section: "Topics", view: trashPage, nested: true },
];

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
let latestRender = 0;
let timer = 0;
let paused = false;
let currentView = "";

async function render() {
  const [id, started] = [++latestRender, performance.now()];
  clearTimeout(timer);
  app.setAttribute("aria-busy", "true");
  const page = PAGES.find(({ name }) => name === current().page);
  const identity = await api.identity();
  const content = await pageContent(identity, page?.view).catch((error) => [
    heading("This page is unavailable"),
    failure(error),
  ]);
  if (id !== latestRender) return;

  const focused = document.activeElement;
  const main = h("main", { tabindex: -1, "data-key": currentView }, content);
  patch(app, h("div", { id: "app" }, header(identity, page?.section), main));
  document.title = `${app.querySelector("h1")?.textContent} · Strandline`;
  if (main.isConnected) scrollTo(0, 0);
  if (!focused?.isConnected) app.querySelector("main")?.focus({ preventScroll: true });
  // A slow node is polled less often.
  timer = setTimeout(refresh, REFRESH_MS + Math.min(60_000, 5 * (performance.now() - started)));
}

/** @param {Identity | Error} identity @param {(() => Promise<Child>) | undefined} view */
async function pageContent(identity, view) {
  if (identity instanceof Error) throw identity;
  setScope(identity.scope);
  if (identity.scope === "public") return signIn();
  return view ? view() : heading("Page not found");
}

function refresh() {
  if (paused || document.hidden) return;
  api.live.clear();
  render();
}

function reload() {
  api.live.clear();
  api.onDemand.clear();
  stopSearch();
  render();
}

function navigate() {
  const previous = currentView;
  currentView = href(current().page, { topic: param("topic"), group: param("group"), tab: param("tab") });
  if (currentView === previous) render();
  else reload();
}

/** @param {string} value */
function useToken(value) {
  api.token.set(value);
  reload();
}

function togglePause() {
  paused = !paused;
  render();
}

function toggleTheme() {
  const { dataset } = document.documentElement;
  const dark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = dark ? "light" : "dark";
  localStorage.setItem(THEME_KEY, dataset.theme);
}

/** @param {Identity | Error} identity @param {string | undefined} section */
function header(identity, section) {
  const links = PAGES.filter((page) => !page.nested).map((page) =>
    h("a", { href: href(page.name), "aria-current": page.section === section && "page" }, page.section),
  );
  const signedIn = !(identity instanceof Error) && identity.token_required && identity.scope !== "public";
  return h(
    "header.top",
    {},
    h("span.brand", {}, h("img", { src: "console/icon.svg", alt: "" }), h("span", {}, "Strandline")),
    h("nav.tabs", { "aria-label": "Sections" }, links),
    h(
      "div.row",
      {},
      h("button.live", { "aria-pressed": String(!paused), onclick: togglePause }, "Auto-refresh"),
      h("button", { onclick: reload }, "Reload"),
      h("button", { onclick: toggleTheme, title: "Switch between light and dark" }, "Theme"),
      signedIn &&
        h(
          "button",
          { onclick: () => useToken(""), title: `${identity.principal}, ${identity.scope} scope` },
          "Sign out",
        ),
    ),
  );
}

function signIn() {
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    useToken(String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("token")).trim());
  };
  const field = h("input", {
    name: "token",
    type: "password",
    required: true,
    autofocus: true,
    pattern: "[ -~]+",
    title: "ASCII characters only",
  });
  return h(
    "form.card.sign-in",
    { onsubmit },
    h("h1", {}, "Sign in"),
    h("p.muted", {}, "Enter a token from the node's token file. The browser keeps it until you close this tab."),
    !isSecureContext && notice("This connection is not encrypted. Set admin.tls to protect the token", "warn"),
    api.token.get() && notice("The token is invalid or was revoked", "bad"),
    h("label", {}, "Token", field),
    h("button.primary", {}, "Sign in"),
  );
}

document.documentElement.dataset.theme = localStorage.getItem(THEME_KEY) ?? "";
addEventListener("hashchange", navigate);
addEventListener("console:reload", reload);
addEventListener("console:loaded", render);
document.addEventListener("visibilitychange", refresh);
navigate();

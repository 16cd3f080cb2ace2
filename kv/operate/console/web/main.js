// Fetches the page that the address names, again and again, and hands its widgets to their views.

/** @import {Page} from "./types.js" */
import { newCard } from "./card.js";
import { byId, el, fill, link } from "./dom.js";

const root = document.documentElement;
const links = [...document.querySelectorAll("nav a")];
/** @type {Map<string, ReturnType<typeof newCard>>} */
const cards = new Map();
/** @type {Page|undefined} */
let shown;
let request = new AbortController();
let timer = 0;
let paused = false;

/** route returns the page and the parameters of an address such as #/nodes?window=1h. */
function route() {
  const [path, search] = location.hash.split("?");
  return { name: /^#\/[a-z]+$/.test(path) ? path.slice(2) : "home", params: new URLSearchParams(search) };
}

/** @param {(title: string) => boolean} keep */
function removeCards(keep) {
  for (const [title, card] of cards) {
    if (keep(title)) continue;
    card.close();
    card.element.remove();
    cards.delete(title);
  }
}

/** @param {Page} page */
function show(page) {
  shown = page;
  const { params } = route();
  const { name } = page;
  const { tone, word, problems, sentence } = page.verdict;
  document.title = `${problems ? `(${problems}) ` : ""}${page.title} · VIPKV`;
  byId("title").textContent = page.title;
  byId("intro").textContent = page.intro;
  const entry = links.find((a) => a.getAttribute("href") === `#/${page.menu}`);
  for (const a of links) a.ariaCurrent = a === entry ? "page" : null;
  fill(byId("parent"), page.menu === name ? [] : [link(`#/${page.menu}`, "", entry?.textContent ?? ""), el("span", "", "/")]);
  for (const e of document.querySelectorAll("nav .of-cluster")) e.toggleAttribute("hidden", !page.operator);
  byId("data").hidden = !page.tenant;
  byId("tenant").textContent = page.tenant ?? "";
  fill(byId("notices"), (page.notices ?? []).map((text) => el("p", "notice", text)));
  byId("cluster").textContent = page.cluster && `cluster ${page.cluster.slice(0, 12)}`;
  byId("version").textContent = page.version && `version ${page.version}`;
  Object.assign(byId("state"), { className: `badge ${tone}`, textContent: word, title: sentence });
  const windows = (page.windows ?? []).map((w) => {
    params.set("window", w);
    return link(`#/${name}?${params}`, w === page.window ? "chosen" : "", w);
  });
  fill(byId("windows"), windows);
  const moved = root.dataset.address !== location.hash;
  const kept = !moved && page.widgets.length === 1 && page.widgets[0].keep; // stands in for all the page's widgets
  removeCards((title) => root.dataset.page === name && (kept || page.widgets.some((w) => w.title === title)));
  const list = byId("widgets");
  page.widgets.forEach((widget, i) => {
    const card = cards.get(widget.title) ?? newCard(widget);
    cards.set(widget.title, card);
    if (!(kept && card.element.isConnected) && list.children[i] !== card.element) list.insertBefore(card.element, list.children[i] ?? null);
    card.update(widget, moved);
  });
  Object.assign(root.dataset, { page: name, address: location.hash });
}

/** @param {Response} response */
function decode(response) {
  if (response.status === 404) location.replace("#/home");
  return response.json();
}

/** refresh fetches and shows the page. It repeats that unless the tab is hidden or paused. */
async function refresh() {
  clearTimeout(timer);
  request.abort();
  request = new AbortController();
  const { signal } = request;
  const { name, params } = route();
  const address = location.hash; // it changes before the event that aborts this request
  /** @type {Page|undefined} */
  const page = await fetch(`pages/${name}?${params}`, { signal }).then(decode).catch(() => undefined);
  if (signal.aborted || address !== location.hash) return;
  if (!paused && !document.hidden) timer = setTimeout(refresh, page?.refreshMs ?? 2000);
  byId("offline").hidden = Boolean(page);
  if (page) return show(page);
  byId("offline").textContent = "The console's program does not answer, so this page is out of date. " +
    "If it was started again, open the new link that it has printed.";
  Object.assign(byId("state"), { className: "badge", textContent: "Offline" });
}

function navigate() {
  shown = undefined;
  scrollTo(0, 0);
  refresh();
}

/** @param {string} theme */
function setTheme(theme) {
  root.dataset.theme = theme;
  byId("theme").textContent = theme === "dark" ? "Light" : "Dark";
  if (shown) show(shown);
}

byId("theme").onclick = () => {
  const theme = root.dataset.theme === "dark" ? "light" : "dark";
  localStorage.setItem("theme", theme);
  setTheme(theme);
};
byId("pause").onclick = () => {
  paused = !paused;
  byId("pause").textContent = paused ? "Resume" : "Pause";
  refresh();
};
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", () => {
  if (!document.hidden && !paused) refresh();
});
setTheme(localStorage.getItem("theme") ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light"));
navigate();

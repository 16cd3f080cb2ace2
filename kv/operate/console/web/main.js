// Fetches the page that the address names, again and again, and hands its widgets to their views.

/** @import {Page, View, Widget} from "./types.js" */
import { drawGroups, drawTiles, drawVerdict } from "./cards.js";
import { chartView } from "./chart.js";
import { byId, el, fill, link } from "./dom.js";
import { heatView } from "./heat.js";
import { tableView } from "./table.js";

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
  const known = links.some((a) => a.getAttribute("href") === path);
  return { name: known ? path.slice(2) : "overview", params: new URLSearchParams(search) };
}

/**
 * @param {Widget} widget
 * @param {HTMLElement} body
 * @param {HTMLElement} tools
 * @returns {View}
 */
function newView(widget, body, tools) {
  if (widget.chart) return chartView(body);
  if (widget.table) return tableView(body, tools);
  if (widget.heat) return heatView(body);
  const draw = widget.verdict ? drawVerdict : widget.tiles ? drawTiles : drawGroups;
  return {
    update(next) {
      fill(body, draw(next));
      return body.hasChildNodes();
    },
  };
}

/** @param {Widget} first */
function newCard(first) {
  const kind = ["verdict", "tiles", "chart", "table", "heat", "groups"].find((k) => k in first);
  const [note, notice, empty, body] = [el("p"), el("p", "notice"), el("p", "empty"), el("div", "body")];
  const header = el("header", "", el("div", "", el("h2", "", first.title), note));
  const element = el("section", `card of-${kind} width-${first.width ?? 12}`, header, notice, body, empty);
  if (first.verdict || first.tiles) header.remove();
  const view = newView(first, body, header);
  /** @param {Widget} widget */
  function update(widget) {
    note.textContent = widget.note ?? "";
    notice.textContent = widget.error ?? "";
    notice.hidden = !widget.error;
    empty.textContent = widget.error?.startsWith("Not up") ? "Nothing to show." : (widget.empty ?? "");
    empty.hidden = view.update(widget);
    body.hidden = !empty.hidden;
  }
  return { element, update, close: () => view.close?.() };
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
  const { name, params } = route();
  const { tone, word, problems, sentence } = page.verdict;
  document.title = `${problems ? `(${problems}) ` : ""}${page.title} · VIPKV`;
  byId("title").textContent = page.title;
  byId("intro").textContent = page.intro;
  byId("cluster").textContent = page.cluster && `cluster ${page.cluster.slice(0, 12)}`;
  byId("version").textContent = page.version && `version ${page.version}`;
  Object.assign(byId("state"), { className: `badge ${tone}`, textContent: word, title: sentence });
  const windows = (page.windows ?? []).map((w) => {
    params.set("window", w);
    return link(`#/${name}?${params}`, w === page.window ? "chosen" : "", w);
  });
  fill(byId("windows"), windows);
  removeCards((title) => page.widgets.some((w) => w.title === title));
  const list = byId("widgets");
  page.widgets.forEach((widget, i) => {
    const card = cards.get(widget.title) ?? newCard(widget);
    cards.set(widget.title, card);
    if (list.children[i] !== card.element) list.insertBefore(card.element, list.children[i] ?? null);
    card.update(widget);
  });
  root.dataset.page = name;
}

/** refresh fetches and shows the page. It repeats that unless the tab is hidden or paused. */
async function refresh() {
  clearTimeout(timer);
  request.abort();
  request = new AbortController();
  const { signal } = request;
  const { name, params } = route();
  /** @type {Page|undefined} */
  const page = await fetch(`pages/${name}?${params}`, { signal }).then((r) => r.json()).catch(() => undefined);
  if (signal.aborted) return;
  if (!paused && !document.hidden) timer = setTimeout(refresh, page?.refreshMs ?? 2000);
  byId("offline").hidden = Boolean(page);
  if (page) return show(page);
  byId("offline").textContent = "The console's program does not answer, so this page is out of date. " +
    "If it was started again, open the new link that it has printed.";
  Object.assign(byId("state"), { className: "badge", textContent: "Offline" });
}

function navigate() {
  const { name } = route();
  for (const a of links) a.ariaCurrent = a.getAttribute("href") === `#/${name}` ? "page" : null;
  if (name !== root.dataset.page) {
    removeCards(() => false);
    shown = undefined;
  }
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

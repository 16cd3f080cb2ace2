// A card is the frame of a widget: its title, its links and its notice, around the view of its content.

/** @import {Search, View, Widget} from "./types.js" */
import { drawCode, drawCommands, drawFacts, drawGroups, drawTiles, drawVerdict } from "./cards.js";
import { chartView } from "./chart.js";
import { choices, el, fill } from "./dom.js";
import { heatView } from "./heat.js";
import { messagesView } from "./messages.js";
import { tableView } from "./table.js";

/**
 * plain returns the view of content that has no state of its own.
 * @param {(widget: Widget) => Node[]} draw
 * @returns {(body: HTMLElement) => View}
 */
function plain(draw) {
  return (body) => ({
    update(widget) {
      fill(body, draw(widget));
      return body.hasChildNodes();
    },
  });
}

/** @type {Record<string, (body: HTMLElement, tools: HTMLElement) => View>} */
const views = {
  verdict: plain(drawVerdict), tiles: plain(drawTiles), chart: chartView, table: tableView, heat: heatView, groups: plain(drawGroups),
  facts: plain(drawFacts), commands: plain(drawCommands), code: plain(drawCode), messages: messagesView,
};

/**
 * newSearch returns a field that opens its link when the typing pauses.
 * @param {Search} search
 */
function newSearch(search) {
  const field = Object.assign(el("input", "prefix"), { type: "search", placeholder: search.label, ariaLabel: search.label, spellcheck: false });
  let timer = 0;
  field.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => field.isConnected && location.replace(field.dataset.link + encodeURIComponent(field.value)), 300);
  };
  return field;
}

/** @param {Widget} first */
export function newCard(first) {
  const kind = Object.keys(views).find((k) => k in first) ?? "facts";
  const [note, notice, empty, body] = [el("p"), el("p", "notice"), el("p", "empty"), el("div", "body")];
  const [tabs, chips, turn, legend] = [el("span", "tabs"), el("div", "chips"), el("div", "turn"), el("div", "legend")];
  const field = first.search && newSearch(first.search);
  const header = el("header", "", el("div", "", el("h2", "", first.title), note), tabs, ...(field ? [field] : []));
  const element = el("section", "", header, notice, chips, legend, body, empty, turn);
  if (first.verdict || first.tiles) header.remove();
  const view = views[kind](body, header);
  /**
   * @param {Widget} widget
   * @param {boolean} moved the address has changed since the last update
   */
  function update(widget, moved) {
    element.className = `card of-${kind} width-${widget.width ?? 12}${widget.stale ? " stale" : ""}`;
    notice.textContent = widget.error ?? "";
    notice.hidden = !widget.error;
    note.className = widget.note === "Live" && !widget.stale ? "badge good" : "";
    note.textContent = widget.stale ? "not up to date" : (widget.note ?? "");
    if (widget.keep && !moved && empty.hidden) return;
    if (field && widget.search) field.dataset.link = widget.search.link;
    if (field && moved && document.activeElement !== field) field.value = widget.search?.value ?? "";
    fill(tabs, choices(widget.tabs));
    fill(chips, choices(widget.chips));
    fill(turn, choices(widget.turn));
    fill(legend, (widget.legend ?? []).map((entry) => {
      const mark = el("i");
      mark.style.background = `var(--${entry.colour})`;
      return el("span", "", mark, entry.name);
    }));
    empty.textContent = widget.stale ? "Not known now." : (widget.empty ?? "");
    empty.hidden = view.update(widget);
    body.hidden = !empty.hidden;
  }
  return { element, update, close: () => view.close?.() };
}

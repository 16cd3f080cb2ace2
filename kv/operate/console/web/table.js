/** @import {Cell, Table, View} from "./types.js" */
import { button, el, fill, link } from "./dom.js";
import { formatTime } from "./format.js";

const pageRows = 50;
const collator = new Intl.Collator("en", { numeric: true });

/** @param {Cell} cell */
function textOf(cell) {
  return cell.style === "time" ? formatTime(cell.value ?? 0) : (cell.text ?? cell.parts?.map((p) => p.text).join(" ") ?? "");
}

/**
 * @param {string} className
 * @param {number} share
 */
function segment(className, share) {
  const e = el("i", className);
  e.style.width = `${(100 * share).toFixed(1)}%`;
  return e;
}

/**
 * drawCell returns the content of a cell.
 * @param {Cell} cell
 * @returns {HTMLElement[]}
 */
export function drawCell(cell) {
  if (cell.parts) {
    const parts = cell.parts.map((p) => (p.link ? link(p.link, p.tone ?? "", textOf(p)) : el("span", "", textOf(p))));
    return [el("div", "parts", ...parts), el("small", "", cell.sub ?? "")];
  }
  const text = textOf(cell) || (cell.sub ? "" : "–");
  const tone = cell.tone ?? "";
  /** @type {HTMLElement[]} */
  const parts = [cell.link ? link(cell.link, cell.style ?? "", text) : el("span", `${cell.style ?? ""} ${text === "–" ? "none" : tone}`, text)];
  if (cell.style === "bar") parts.push(el("div", "track", segment(tone, cell.share ?? 0)));
  if (cell.phases) {
    const segments = cell.phases.map((p) => {
      const part = Object.assign(segment("", p.share), { title: p.text });
      part.style.background = `var(--phase-${p.name}, var(--muted))`;
      return part;
    });
    parts.push(el("div", "track phases", ...segments));
  }
  if (cell.sub) parts.push(el("small", "", cell.sub));
  return parts;
}

/**
 * @param {Cell} a
 * @param {Cell} b
 */
function compareCells(a, b) {
  if (a.value === undefined && b.value === undefined) return collator.compare(textOf(a) || (a.sub ?? ""), textOf(b) || (b.sub ?? ""));
  return (a.value ?? -Infinity) - (b.value ?? -Infinity);
}

/**
 * tableView draws a table that can be searched and sorted. The search, the order and the page outlast updates.
 * @param {HTMLElement} root
 * @param {HTMLElement} tools receives the field for the search
 * @returns {View}
 */
export function tableView(root, tools) {
  const search = Object.assign(el("input"), { type: "search", placeholder: "Search", ariaLabel: "Search the table" });
  const [head, body, pager] = [el("tr"), el("tbody"), el("div", "pager")];
  tools.append(search);
  root.append(el("div", "scroll", el("table", "", el("thead", "", head), body)), pager);
  /** @type {Table} */
  let table;
  let [sortBy, direction, page] = [-1, 1, 0];

  /** @param {number} column */
  const alignment = (column) => (table.columns[column].startsWith(">") ? "number" : "");

  /** @param {number} column */
  function sort(column) {
    direction = column === sortBy ? -direction : alignment(column) ? -1 : 1;
    sortBy = column;
    turn(-page);
  }

  /** @param {number} pages */
  function turn(pages) {
    page += pages;
    draw();
  }

  function draw() {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const rows = (table.rows ?? []).filter((row) => {
      const text = words.length ? row.map((c) => `${textOf(c)} ${c.sub ?? ""}`.toLowerCase()).join(" ") : "";
      return words.every((word) => text.includes(word));
    });
    if (sortBy >= 0) rows.sort((a, b) => direction * compareCells(a[sortBy], b[sortBy]));
    page = Math.max(0, Math.min(page, Math.ceil(rows.length / pageRows) - 1));
    const [first, end] = [page * pageRows, Math.min(rows.length, (page + 1) * pageRows)];

    const headers = table.columns.map((name, i) => {
      const th = el("th", alignment(i), button(name.replace(/^>/, ""), () => sort(i)));
      if (i === sortBy) th.ariaSort = direction > 0 ? "ascending" : "descending";
      return th;
    });
    fill(head, headers);
    /** @type {(cell: Cell, column: number) => HTMLElement} */
    const td = (cell, column) => {
      const e = el("td", `${alignment(column)} of-${cell.style ?? "text"}`, ...drawCell(cell));
      e.dataset.column = table.columns[column].replace(/^>/, ""); // a narrow screen shows it beside the cell
      return e;
    };
    fill(body, rows.slice(first, end).map((row) => el("tr", "", ...row.map(td))));
    pager.hidden = rows.length > 0 && rows.length <= pageRows;
    fill(pager, [
      el("span", "", rows.length ? `${first + 1} to ${end} of ${rows.length.toLocaleString("en")}` : "No row matches."),
      Object.assign(button("Previous", () => turn(-1)), { disabled: first === 0 }),
      Object.assign(button("Next", () => turn(1)), { disabled: end === rows.length }),
    ]);
  }

  search.oninput = () => turn(-page);
  return {
    update(widget) {
      table = /** @type {Table} */ (widget.table);
      search.hidden = table.brief || !table.rows;
      draw();
      return Boolean(table.rows);
    },
  };
}

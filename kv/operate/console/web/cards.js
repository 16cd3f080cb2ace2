/** @import {Cell, NodeCard, Problem, Widget} from "./types.js" */
import { button, choices, el, link } from "./dom.js";
import { drawCell } from "./table.js";

/**
 * drawVerdict returns the sentence about the cluster's health, and its problems.
 * @param {Widget} widget
 */
export function drawVerdict({ verdict, problems = [] }) {
  const mark = el("span", "mark", verdict?.tone === "good" ? "✓" : "!");
  return [el("div", `verdict ${verdict?.tone}`, mark, el("h2", "", verdict?.sentence ?? "")), ...problems.map(drawProblem)];
}

/** @param {string} command */
function drawCommand(command) {
  const copy = button("Copy", async () => {
    const code = /** @type {Element} */ (copy.previousElementSibling);
    getSelection()?.selectAllChildren(code);
    copy.textContent = await navigator.clipboard.writeText(code.textContent ?? "").then(() => "Copied", () => "Selected");
  });
  return el("div", "command", el("code", "", command), copy);
}

/** @param {Widget} widget */
export function drawCommands({ commands = [] }) {
  return commands.map((c) => el("div", "", el("small", "", c.text), drawCommand(c.command)));
}

/** @param {Widget} widget */
export function drawFacts({ facts = [] }) {
  return facts.map((f) => el("div", "fact", el("small", "", f.label), ...drawCell(f.value)));
}

/** @param {Widget} widget */
export function drawCode({ code = [] }) {
  return code.length ? [el("pre", "", code.join("\n"))] : [];
}

/** @param {Problem} p */
function drawProblem(p) {
  const remedy = p.remedy.split("`").map((part, i) => (i % 2 ? el("kbd", "", part) : part));
  return el("div", "problem",
    el("span", `badge ${p.tone}`, p.age ? `for ${p.age}` : "warning"),
    el("div", "", el("h3", "", p.text), el("p", "", p.reason), el("div", "parts", ...choices(p.links))),
    el("div", "", el("p", "", ...remedy), drawCommand(p.command)));
}

/** @param {Widget} widget */
export function drawTiles({ tiles = [] }) {
  return tiles.map((t) => {
    const content = [el("span", "", t.label), el("b", "", t.value), el("small", t.tone, t.sub)];
    return t.link ? link(t.link, "tile", ...content) : el("div", "tile", ...content);
  });
}

/** @param {Widget} widget */
export function drawGroups({ groups = [] }) {
  return groups.map((g) => {
    const title = el("h3", "", g.zone, el("span", "", `pool: ${g.pool}`));
    const group = el("div", "group", title, el("div", "nodes", ...g.nodes.map(drawNode)));
    group.style.flex = `${g.nodes.length} 1 ${g.nodes.length * 290}px`;
    return group;
  });
}

/** @param {NodeCard} n */
function drawNode(n) {
  /** @type {(label: string, cell: Cell) => HTMLElement} */
  const meter = (label, cell) => el("div", "", el("small", "", label), ...drawCell(cell));
  return el("div", `node ${n.state.tone ?? ""}`,
    el("div", "name", link(n.link, "", n.name), ...drawCell(n.state)),
    el("small", "", n.address),
    el("small", "", n.facts),
    el("div", "meters", meter("Load", n.load), meter("Stored", n.disk)));
}

/** @import {Heat, HeatRow, View} from "./types.js" */
import { colour, el, fill, link } from "./dom.js";
import { formatTick, formatTime, formatValue, tickSteps } from "./format.js";

/**
 * shade returns the colour for a share of the highest load. The square root keeps light loads visible.
 * @param {string[]} ramp the colours from no load to the highest
 * @param {number} share
 */
function shade(ramp, share) {
  const at = Math.sqrt(share) * (ramp.length - 1);
  const low = Math.min(Math.floor(at), ramp.length - 2);
  return `color-mix(in srgb, ${ramp[low]}, ${ramp[low + 1]} ${Math.round(100 * (at - low))}%)`;
}

/**
 * drawLabel names a row, and in its first row the tenant.
 * @param {HeatRow} row
 * @param {number} i
 * @param {HeatRow[]} rows
 */
function drawLabel(row, i, rows) {
  /** @type {(href: string|undefined, text: string) => HTMLElement} */
  const name = (href, text) => Object.assign(href ? link(href, "", text) : el("span", "", text), { title: text });
  const first = rows[i - 1]?.group.text !== row.group.text;
  return el("div", first ? "first" : "", el("b", "", first ? name(row.group.link, row.group.text) : ""), name(row.link, row.label));
}

/**
 * drawTicks puts round times of the browser's zone at their places.
 * @param {number} startMs
 * @param {number} spanMs
 * @param {number} most how many fit
 */
function drawTicks(startMs, spanMs, most) {
  const step = tickSteps.find((ms) => spanMs / ms <= most) ?? spanMs;
  const zoneMs = new Date(startMs).getTimezoneOffset() * 60_000;
  const ticks = [];
  for (let ms = Math.ceil((startMs - zoneMs) / step) * step + zoneMs; ms < startMs + spanMs; ms += step) {
    const tick = el("span", "", formatTick(ms));
    tick.style.left = `${(100 * (ms - startMs)) / spanMs}%`;
    ticks.push(tick);
  }
  return ticks;
}

/**
 * heatView draws the key map: a row for some keys, and a column for each step of time.
 * @param {HTMLElement} root
 * @returns {View}
 */
export function heatView(root) {
  const [labels, canvas, times] = [el("div", "labels"), el("canvas"), el("div", "times")];
  const [reading, most] = [el("span", "reading"), el("span")];
  canvas.role = "img";
  canvas.ariaLabel = "The load by keys and time. The table below has the figures.";
  root.append(el("div", "heat", labels, canvas, el("div"), times), el("div", "scale", reading, el("span", "blank"), "nothing recorded", el("span"), "0", el("i"), most));
  /** @type {Heat} */
  let heat;

  canvas.onmousemove = (e) => {
    const rows = heat.rows ?? [];
    const row = rows[Math.floor((e.offsetY / canvas.clientHeight) * rows.length)];
    if (!row) return;
    const column = Math.floor((e.offsetX / canvas.clientWidth) * row.values.length);
    const when = formatTime(heat.startMs + column * heat.stepMs);
    reading.textContent = `${row.group.text} · ${row.label} · ${when} · ${formatValue(row.values[column], heat.unit)}`;
  };
  canvas.onmouseleave = () => reading.replaceChildren();

  return {
    update(widget) {
      heat = /** @type {Heat} */ (widget.heat);
      const pen = canvas.getContext("2d");
      if (!heat.rows || !pen) return false;
      const columns = heat.rows[0].values.length;
      const highest = Math.max(...heat.rows.flatMap((row) => row.values.map((v) => v ?? 0)));
      const [width, height] = [20, 40];
      [canvas.width, canvas.height] = [columns * width, heat.rows.length * height];
      canvas.style.height = `${heat.rows.length * Math.max(19, Math.min(40, 440 / heat.rows.length))}px`;
      const ramp = [0, 1, 2, 3, 4].map((i) => colour(`heat${i}`));
      heat.rows.forEach((row, y, rows) => {
        const top = y > 0 && rows[y - 1].group.text !== row.group.text ? 8 : 0; // between two tenants
        row.values.forEach((v, x) => {
          if (v === null) return;
          pen.fillStyle = shade(ramp, v / highest || 0);
          pen.fillRect(x * width, y * height + top, width, height - top - 2);
        });
      });
      fill(labels, heat.rows.map(drawLabel));
      fill(times, drawTicks(heat.startMs, columns * heat.stepMs, canvas.clientWidth / 70 || 6));
      most.textContent = formatValue(highest, heat.unit);
      return true;
    },
  };
}

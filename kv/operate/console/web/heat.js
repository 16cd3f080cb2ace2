/** @import {Heat, View} from "./types.js" */
import { colour, el, fill } from "./dom.js";
import { formatMinute, formatTime, formatValue } from "./format.js";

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
 * heatView draws the key map: a row for some keys, and a column for each step of time.
 * @param {HTMLElement} root
 * @returns {View}
 */
export function heatView(root) {
  const [labels, canvas, times] = [el("div", "labels"), el("canvas"), el("div", "times")];
  const [reading, most] = [el("span", "reading"), el("span")];
  canvas.role = "img";
  canvas.ariaLabel = "The load by keys and time. The table below has the figures.";
  root.append(el("div", "heat", labels, canvas, el("div"), times), el("div", "scale", reading, "0", el("i"), most));
  /** @type {Heat} */
  let heat;

  canvas.onmousemove = (e) => {
    const rows = heat.rows ?? [];
    const row = rows[Math.floor((e.offsetY / canvas.clientHeight) * rows.length)];
    if (!row) return;
    const column = Math.floor((e.offsetX / canvas.clientWidth) * row.values.length);
    const when = formatTime(heat.startMs + column * heat.stepMs);
    reading.textContent = `${row.label} · ${when} · load ${formatValue(row.values[column], "")}`;
  };
  canvas.onmouseleave = () => reading.replaceChildren();

  return {
    update(widget) {
      heat = /** @type {Heat} */ (widget.heat);
      const pen = canvas.getContext("2d");
      if (!heat.rows || !pen) return false;
      const columns = heat.rows[0].values.length;
      const highest = Math.max(...heat.rows.flatMap((row) => row.values));
      const [width, height] = [20, 40];
      [canvas.width, canvas.height] = [columns * width, heat.rows.length * height];
      canvas.style.height = `${heat.rows.length * Math.max(19, Math.min(40, 440 / heat.rows.length))}px`;
      const ramp = [0, 1, 2, 3, 4].map((i) => colour(`heat${i}`));
      heat.rows.forEach((row, y) => {
        row.values.forEach((v, x) => {
          pen.fillStyle = shade(ramp, v / highest || 0);
          pen.fillRect(x * width, y * height, width, height - 2);
        });
      });
      fill(labels, heat.rows.map((row) => Object.assign(el("span", "", row.label), { title: row.label })));
      fill(times, [0, 1, 2, 3, 4, 5].map((i) => el("span", "", formatMinute(heat.startMs + (i / 5) * columns * heat.stepMs))));
      most.textContent = formatValue(highest, "");
      return true;
    },
  };
}

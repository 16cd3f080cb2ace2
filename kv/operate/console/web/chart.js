/** @import {Chart, Line, View} from "./types.js" */
import { colour, el, fill } from "./dom.js";
import { formatTick, formatTime, formatValue, tickSteps } from "./format.js";

const height = 170;

/**
 * chartView draws lines over time. The legend shows the newest values, or those under the pointer.
 * @param {HTMLElement} root
 * @returns {View}
 */
export function chartView(root) {
  const area = el("div", "plot");
  const legend = el("div", "legend");
  root.append(area, legend);
  /** @type {uPlot|undefined} */
  let plot;
  /** @type {Chart} */
  let chart;
  let shape = "";
  const resizing = new ResizeObserver(() => plot?.setSize({ width: area.clientWidth, height }));
  resizing.observe(area);

  /** @param {number} i */
  const colourOf = (i) => colour(chart.lines[i].colour ?? "") || colour(`line${i % 10}`);

  function drawLegend() {
    const at = plot?.cursor.idx ?? undefined;
    const items = chart.lines.map((line, i) => {
      const mark = el("i");
      mark.style.background = colourOf(i);
      const value = at === undefined ? line.values.slice(-3).findLast((v) => v !== null) : line.values[at];
      return el("span", "", mark, chart.style === "bars" && at !== undefined ? "in the hour" : line.name, el("b", "", formatValue(value, chart.unit)));
    });
    for (const text of new Set(chart.gaps?.map((gap) => gap.text))) items.push(el("span", "gap", el("i"), text));
    if (at !== undefined) items.push(el("span", "when", formatTime(chart.startMs + at * chart.stepMs)));
    fill(legend, items);
  }

  /** @param {uPlot} u */
  function drawGaps(u) {
    u.ctx.save();
    u.ctx.fillStyle = `${colour("bad")}17`;
    for (const gap of chart.gaps ?? []) {
      const [from, to] = [gap.fromMs, gap.toMs].map((ms) => Math.min(Math.max(u.valToPos(ms, "x", true), u.bbox.left), u.bbox.left + u.bbox.width));
      u.ctx.fillRect(from, u.bbox.top, to - from, u.bbox.height);
    }
    u.ctx.restore();
  }

  /** @returns {uPlot.Options} */
  function options() {
    const axis = { stroke: colour("muted"), font: `11px ${colour("font")}`, ticks: { show: false } };
    const logarithmic = chart.unit === "ms" && !chart.style; // or one spike would flatten the rest
    const [stacked, bars] = [chart.style === "stacked", chart.style === "bars"];
    const binary = Array.from({ length: 56 }, (_, i) => 2 ** i);
    return {
      width: area.clientWidth,
      height,
      ms: 1,
      padding: [10, 14, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: "page" } },
      scales: {
        x: { range: (_u, min, max) => [min, bars ? max + chart.stepMs : max] },
        y: logarithmic ? { distr: 3, range: decades } : { range: (_u, _min, max) => [0, chart.unit === "%" ? 105 : max > 0 ? max * 1.15 : 1] },
      },
      bands: stacked ? chart.lines.slice(1).map((_, i) => ({ series: [i + 2, i + 1] })) : [],
      axes: [
        { ...axis, size: 26, space: 56, incrs: tickSteps, grid: { show: false }, values: (_, times) => times.map(formatTick) },
        {
          ...axis,
          size: chart.unit === "bytes/s" ? 74 : 60,
          grid: { stroke: colour("border"), width: 1 },
          values: (_, values) => values.map((v) => formatValue(v, chart.unit)),
          ...(chart.unit.startsWith("bytes") && { incrs: binary }),
          ...(logarithmic && { splits: (_u, _axis, min, max) => powersOfTen(min, max), filter: (_, splits) => splits }),
        },
      ],
      series: [
        {},
        ...chart.lines.map((_, i) => ({
          stroke: colourOf(i),
          width: chart.style ? 0 : 1.75,
          fill: chart.style ? `${colourOf(i)}d0` : logarithmic || chart.lines.length > 4 ? undefined : `${colourOf(i)}0d`,
          points: { show: false, size: 4, fill: colourOf(i), filter: lonePoints },
          ...(bars && { paths: uPlot.paths.bars?.({ size: [0.8], align: 1 }) }),
        })),
      ],
      hooks: { setCursor: [drawLegend], drawClear: [drawGaps] },
    };
  }

  return {
    update(widget) {
      chart = /** @type {Chart} */ (widget.chart);
      if (!chart.lines.some((line) => line.values.some((v) => v !== null))) return false;
      const times = chart.lines[0].values.map((_, i) => chart.startMs + i * chart.stepMs);
      /** @type {uPlot.AlignedData} */
      const data = [times, ...(chart.style === "stacked" ? stack(chart.lines) : chart.lines.map((line) => drawn(line, chart.unit)))];
      const next = [colour("border"), ...chart.lines.map((line) => line.name)].join();
      if (next !== shape) {
        plot?.destroy();
        plot = new uPlot(options(), data, area);
        shape = next;
      } else {
        plot?.setData(data);
      }
      drawLegend();
      return true;
    },
    close() {
      resizing.disconnect();
      plot?.destroy();
    },
  };
}

/**
 * drawn returns the values to draw. A line of failures that is all zero appears only in the legend, and a logarithmic
 * scale has no zero.
 * @param {Line} line
 * @param {string} unit
 */
function drawn(line, unit) {
  const quiet = (line.colour === "bad" || line.colour === "warn") && !line.values.some(Boolean);
  return quiet || unit === "ms" ? line.values.map((v) => v || null) : line.values;
}

/**
 * stack returns the upper edge of each line's area.
 * @param {Line[]} lines
 */
function stack(lines) {
  /** @type {(number|null)[]} */
  let below = [];
  return lines.map((line) => {
    below = line.values.map((v, i) => (v === null ? null : v + (below[i] ?? 0)));
    return below;
  });
}

/** @type {uPlot.Range.Function} */
function decades(_plot, min, max) {
  return [10 ** Math.floor(Math.log10(min || 1)), 10 ** (Math.floor(Math.log10(max || 1)) + 1)];
}

/**
 * @param {number} min
 * @param {number} max
 */
function powersOfTen(min, max) {
  const [low, high] = [min, max].map((v) => Math.round(Math.log10(v)));
  return Array.from({ length: high - low + 1 }, (_, i) => 10 ** (low + i));
}

/**
 * lonePoints returns the points between two gaps, which no line would show.
 * @param {uPlot} plot
 * @param {number} series
 */
function lonePoints(plot, series) {
  const values = Array.from(plot.data[series], (v) => v ?? null);
  return values.flatMap((v, i) => (v !== null && (values[i - 1] ?? values[i + 1] ?? null) === null ? [i] : []));
}

// Sparklines and time-series charts. Lines are drawn in a stretched 100 x 100 SVG; labels are HTML, so they keep their size.

import { h, redraw } from "./dom.js";
import { clock, date, dateTime, duration, preciseClock, ratio } from "./format.js";
import { DAY } from "./ranges.js";
import { panel } from "./widgets.js";

/** @import { Series, Span } from "./api.js" */
/** @import { Range } from "./ranges.js" */

export const GPU_FIGURES = ["gpus_busy_percent", "gpu_utilization_percent"];

const CANVAS = { viewBox: "0 0 100 100", preserveAspectRatio: "none" };

/**
 * How each figure of the history is shown.
 * @type {Record<string, {title: string, unit: string, tone: string, divisor?: number}>}
 */
const FIGURES = {
  load1_tenths: { title: "Load", unit: "", tone: "info", divisor: 10 },
  load1_percent: { title: "Load per core", unit: "%", tone: "info" },
  load_percent: { title: "Running tasks per core", unit: "%", tone: "info" },
  memory_used_percent: { title: "Memory used", unit: "%", tone: "info" },
  gpus_busy_percent: { title: "GPUs taken", unit: "%", tone: "gpu" },
  gpu_utilization_percent: { title: "GPU utilisation", unit: "%", tone: "good" },
  users: { title: "Users", unit: "", tone: "info" },
};

/**
 * The position of the cursor that all charts share, from 0 (left) to 1.
 * @type {number | null}
 */
let cursor = null;

/** @param {number | null} position */
function moveCursor(position) {
  cursor = position === null ? null : Math.min(Math.max(position, 0), 1);
  redraw();
}

/** A cursor that stayed would hide the means of the next view's charts. */
export function clearCursor() {
  cursor = null;
}

/**
 * Builds path data with a separate piece for each run of known values, so that gaps stay gaps.
 * @param {(number | null)[]} values Evenly spaced over the whole width.
 * @param {number} top
 */
function paths(values, top) {
  let [line, area] = ["", ""];
  values.forEach((value, index) => {
    if (value === null) return;
    const x = ((100 * index) / (values.length - 1)).toFixed(2);
    const y = (100 - (100 * value) / top).toFixed(1);
    const [starts, ends] = [values[index - 1] == null, values[index + 1] == null];
    // The zero-length segment makes a single sample visible.
    line += starts ? `M${x} ${y}h0` : `L${x} ${y}`;
    area += `${starts ? `M${x} 100` : ""}L${x} ${y}${ends ? "V100Z" : ""}`;
  });
  return { line, area };
}

/** @param {(number | null)[]} percentages */
export function sparkline(percentages) {
  const peak = Math.max(...percentages.map(Number));
  const { line, area } = paths(percentages, Math.max(peak, 100));
  return h(
    "svg",
    { ...CANVAS, class: "sparkline", role: "img", "aria-label": `peak ${peak}%` },
    h("path", { class: "area", d: area }),
    h("path", { class: "line info", d: line }),
  );
}

/**
 * Labels round local times.
 * @param {Range} range
 * @param {number} end
 */
function timeAxis(range, end) {
  const [width, step] = [range.seconds * 1000, range.tickSeconds * 1000];
  const local = end - new Date(end).getTimezoneOffset() * 60_000;
  const labels = [];
  for (let ago = local % step; ago <= width; ago += step) {
    // Noon has the right date even across a daylight saving change.
    const label = range.seconds > DAY ? date(end - ago + (DAY * 1000) / 2) : clock(end - ago);
    labels.push(h("span", { style: `left: ${100 - (100 * ago) / width}%` }, label));
  }
  return h("div", { class: "x-axis", "aria-hidden": "true" }, labels);
}

/**
 * The attributes that let the pointer and the keyboard move the cursor.
 * @param {number} index The sample under the cursor.
 * @param {number} steps
 */
function cursorControls(index, steps) {
  /** @type {Record<string, number>} */
  const targets = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: steps };
  /** @param {PointerEvent & {currentTarget: Element}} event */
  const follow = (event) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    moveCursor((event.clientX - left) / width);
  };
  return {
    role: "slider",
    tabindex: 0,
    "aria-valuemax": steps,
    "aria-valuenow": index,
    onpointerdown: follow,
    onpointermove: follow,
    onmouseleave: () => moveCursor(null),
    // The browser cancels a touch when it turns into scrolling.
    onpointercancel: () => moveCursor(null),
    /** @param {{relatedTarget: Element | null}} event */
    onblur: ({ relatedTarget }) => {
      // A tap on another chart has just set the cursor. A blur can also occur during a redraw, which must finish first.
      if (!relatedTarget?.matches(".plot")) queueMicrotask(() => moveCursor(null));
    },
    /** @param {KeyboardEvent} event */
    onkeydown: (event) => {
      if (event.key === "Escape") moveCursor(null);
      if (!(event.key in targets) || event.altKey) return;
      event.preventDefault();
      moveCursor(targets[event.key] / steps);
    },
  };
}

/**
 * The last `steps + 1` samples of a series, in the unit that is shown.
 * @param {Series} series
 * @param {number} steps
 * @param {number} stepSeconds
 */
function toCurve(series, steps, stepSeconds) {
  const { title, unit, tone, divisor = 1 } = FIGURES[series.figure];
  const [means, peaks] = [series.mean, series.max].map((values) =>
    Array.from({ length: steps + 1 }, (_, index) => ratio(values.at(index - steps - 1) ?? null, divisor)),
  );
  const known = means.filter((value) => value !== null);
  const mean = known.reduce((total, sample) => total + sample, 0) / known.length;
  const peak = Math.max(...known, ...peaks.map(Number));

  /** @param {number} value */
  const format = (value) => `${value.toFixed(Math.log10(divisor))}${unit}`;
  /** @param {number} index */
  const reading = (index) => {
    if (means[index] === null) return "no data";
    return `${format(means[index])}${peaks[index] === null ? "" : ` · peak ${format(peaks[index])}`}`;
  };
  // Without maxima, only the highest mean of a step is known.
  const peakName = series.max.length || stepSeconds < 60 ? "peak" : `busiest ${duration(stepSeconds)}:`;
  const overall = known.length ? `mean ${format(mean)} · ${peakName} ${format(peak)}` : "no data in this range";
  return { title, unit, tone, means, peaks, peak, reading, overall };
}

/**
 * The figure that stands for the load. Converted history has only the running tasks.
 * @param {Span} span
 * @param {string} loadAverage
 */
export function loadFigure(span, loadAverage) {
  /** @param {string} name */
  const sampleCount = (name) =>
    span.figures.find(({ figure }) => figure === name)?.mean.filter((value) => value !== null).length ?? 0;
  return 2 * sampleCount(loadAverage) >= sampleCount("load_percent") ? loadAverage : "load_percent";
}

/**
 * Draws those of the figures that the span has. They must have the same unit.
 * @param {string[]} figures
 * @param {Span} span
 * @param {Range} range
 * @param {number} fetched The time from which the span's age counts.
 */
export function chart(figures, span, range, fetched, title = FIGURES[figures[0]].title) {
  const steps = Math.round(range.seconds / span.step_seconds);
  const end = fetched - span.ended_seconds * 1000;
  const curves = figures
    .flatMap((name) => span.figures.filter(({ figure }) => figure === name))
    .map((series) => toCurve(series, steps, span.step_seconds));
  if (curves.length === 0) return null;

  const { unit } = curves[0];
  const round = unit ? 100 : 2;
  const top = Math.max(...curves.map(({ peak }) => Math.ceil(peak / round)), 1) * round;
  const ticks = [top, top / 2, 0].map((tick) => h("span", {}, `${tick}${unit}`));

  const index = Math.round((cursor ?? 1) * steps);
  const timeOfDay = range.span === "recent" ? preciseClock : clock;
  const time = (range.seconds > DAY ? dateTime : timeOfDay)(end - (steps - index) * span.step_seconds * 1000);
  const reading = [time, ...curves.map((curve) => `${curve.title} ${curve.reading(index)}`)].join(", ");
  const legend = curves.map((curve) =>
    h(
      "p",
      { class: `reading ${curve.tone}` },
      figures.length > 1 && h("b", {}, curve.title, " "),
      cursor === null ? curve.overall : `${time} · ${curve.reading(index)}`,
    ),
  );

  const drawing = h(
    "svg",
    { ...CANVAS, "aria-hidden": "true" },
    h("path", { class: "rule", d: "M0 0H100M0 50H100M0 100H100" }),
    curves.length === 1 && h("path", { class: "area", d: paths(curves[0].peaks, top).area }),
    curves.length === 1 && h("path", { class: "area", d: paths(curves[0].means, top).area }),
    curves.map(({ tone, means }) => h("path", { class: `line ${tone}`, d: paths(means, top).line })),
    cursor !== null && h("path", { class: "cursor", d: `M${(100 * index) / steps} 0V100` }),
  );
  return panel(
    title,
    h("div", { class: "readings" }, legend),
    h(
      "div",
      { class: "chart" },
      h("div", { class: "y-axis", "aria-hidden": "true" }, ticks),
      h(
        "div",
        { class: "plot", "aria-label": title, "aria-valuetext": reading, ...cursorControls(index, steps) },
        drawing,
      ),
      timeAxis(range, end),
    ),
  );
}

// Sparklines and time-series charts. Lines are drawn in a stretched 100 x 100 SVG; labels are HTML, so they keep their size.

import { h, redraw } from "./dom.js";
import { clock, date, dateTime, preciseClock } from "./format.js";
import { DAY } from "./ranges.js";
import { panel } from "./widgets.js";

/** @import { Series, Span } from "./api.js" */
/** @import { Range } from "./ranges.js" */

const CANVAS = { viewBox: "0 0 100 100", preserveAspectRatio: "none" };

/** @type {Record<string, string>} */
const TITLES = {
  load_percent: "Load per core",
  memory_used_percent: "Memory used",
  gpus_busy_percent: "GPUs busy",
  users: "Users",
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
    h("path", { class: "line", d: line }),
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
    /** @param {KeyboardEvent} event */
    onkeydown: (event) => {
      if (!(event.key in targets) || event.altKey) return;
      event.preventDefault();
      moveCursor(targets[event.key] / steps);
    },
  };
}

/**
 * @param {Series} series
 * @param {Span} span
 * @param {Range} range
 * @param {number} fetched The time from which the span's age counts.
 */
export function chart(series, span, range, fetched) {
  const title = TITLES[series.figure] ?? series.figure;
  const unit = series.figure.endsWith("_percent") ? "%" : "";
  const steps = Math.round(range.seconds / span.step_seconds);
  const end = fetched - span.ended_seconds * 1000;
  const [means, peaks] = [series.mean, series.max].map((values) =>
    Array.from({ length: steps + 1 }, (_, index) => values.at(index - steps - 1) ?? null),
  );
  const known = means.filter((value) => value !== null);
  const peak = Math.max(...known, ...peaks.map(Number));
  const round = unit ? 100 : 2;
  const top = Math.max(Math.ceil(peak / round), 1) * round;

  const index = Math.round((cursor ?? 1) * steps);
  const timeOfDay = range.span === "recent" ? preciseClock : clock;
  const time = (range.seconds > DAY ? dateTime : timeOfDay)(end - (steps - index) * span.step_seconds * 1000);
  const value = means[index] === null ? "no data" : `${means[index]}${unit}`;
  const reading = `${time} · ${value}${peaks[index] === null ? "" : ` · peak ${peaks[index]}${unit}`}`;
  const mean = Math.round(known.reduce((total, sample) => total + sample, 0) / known.length);
  const overall = known.length ? `mean ${mean}${unit} · peak ${peak}${unit}` : "no data in this range";

  const { line, area } = paths(means, top);
  const drawing = h(
    "svg",
    { ...CANVAS, "aria-hidden": "true" },
    h("path", { class: "rule", d: "M0 0H100M0 50H100M0 100H100" }),
    h("path", { class: "area", d: paths(peaks, top).area }),
    h("path", { class: "area", d: area }),
    h("path", { class: "line", d: line }),
    cursor !== null && h("path", { class: "cursor", d: `M${(100 * index) / steps} 0V100` }),
  );
  const ticks = [top, top / 2, 0].map((tick) => h("span", {}, `${tick}${unit}`));
  return panel(
    title,
    h("p", { class: "reading" }, cursor === null ? overall : reading),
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

// The periods that charts and the event log can show.

import { h } from "./dom.js";
import { route, setOptions } from "./route.js";

/** @import { Host } from "./api.js" */
/** @typedef {{title: string, seconds: number, tickSeconds: number, span: "recent" | "day"}} Range */

export const DAY = 86400;

/** @type {Record<string, Range>} */
const RANGES = {
  "10m": { title: "10 minutes", seconds: 600, tickSeconds: 120, span: "recent" },
  "1h": { title: "1 hour", seconds: 3600, tickSeconds: 900, span: "day" },
  "24h": { title: "24 hours", seconds: DAY, tickSeconds: DAY / 4, span: "day" },
  "7d": { title: "7 days", seconds: 7 * DAY, tickSeconds: 2 * DAY, span: "day" },
  "30d": { title: "30 days", seconds: 30 * DAY, tickSeconds: 7 * DAY, span: "day" },
};

/** The range that the URL names. */
export function selectedRange(fallback = "24h") {
  return RANGES[Object.hasOwn(RANGES, route.range) ? route.range : fallback];
}

/**
 * By default, a range that includes the host's last samples.
 * @param {Host | undefined} host Undefined if it is no longer listed.
 */
export function hostRange(host) {
  if (!host) return selectedRange("30d");
  return selectedRange(host.status === "down" ? rangeCovering(Math.max(host.age_seconds, DAY / 2)) : "10m");
}

/**
 * The name of the shortest range that includes an event and the minute before it.
 * @param {number} ageSeconds
 */
export function rangeCovering(ageSeconds) {
  return Object.keys(RANGES).find((id) => RANGES[id].seconds > ageSeconds + 60) ?? "30d";
}

/**
 * The period to request. One reply serves all ranges up to a day.
 * @param {Range} range
 */
export function requestedSeconds(range) {
  return String(Math.max(range.seconds, DAY));
}

/** @param {Range} selected */
export function rangeButtons(selected, shortestSeconds = 0) {
  /** @param {string} range */
  const choose = (range) => {
    setOptions({ range });
    window.dispatchEvent(new Event("refresh"));
  };
  const buttons = Object.entries(RANGES)
    .filter(([, range]) => range.seconds >= shortestSeconds)
    .map(([id, range]) =>
      h("button", { "aria-pressed": String(range === selected), onclick: () => choose(id) }, range.title),
    );
  return h("div", { key: "ranges", class: "ranges", role: "group", "aria-label": "Time range" }, buttons);
}

// The log of state changes and problems.

import { h } from "./dom.js";
import { clock, date, dateTime, duration, plural } from "./format.js";
import { rangeCovering } from "./ranges.js";
import { table } from "./table.js";
import { badge, hostLink } from "./widgets.js";

/** @import { Gap, HostEvent } from "./api.js" */
/** @import { Column } from "./table.js" */

const GAPS_SHOWN = 5;

/**
 * Names the latest periods whose events are unknown.
 * @param {Gap[]} gaps Oldest first.
 * @param {number} fetched The time from which their ages count.
 */
export function gapNotice(gaps, fetched) {
  /** @type {Map<string, string[]>} */
  const periods = new Map();
  for (const { name, from_seconds, until_seconds } of gaps) {
    const period = [from_seconds, until_seconds].map((age) => dateTime(fetched - age * 1000)).join(" to ");
    periods.set(period, [...(periods.get(period) ?? []), name]);
  }
  if (periods.size === 0) return null;

  const lines = [...periods]
    .slice(-GAPS_SHOWN)
    .map(
      ([period, names]) =>
        `Nothing is known about ${names.length > 1 ? plural(names.length, "host") : names[0]} from ${period}.`,
    );
  if (periods.size > GAPS_SHOWN)
    lines.push(`The same applies to ${plural(periods.size - GAPS_SHOWN, "earlier period")}.`);
  return h(
    "div",
    { class: "notice neutral" },
    lines.map((line) => h("p", {}, line)),
  );
}

/**
 * Omits the year, which a phone has no room for.
 * @param {number} time
 */
const dayAndClock = (time) => `${date(time)}, ${clock(time)}`;

/**
 * @param {HostEvent[]} events Oldest first.
 * @param {number} fetched The time from which their ages count.
 */
export function eventTable(events, fetched) {
  /** @type {Column<HostEvent>[]} */
  const columns = [
    {
      id: "age",
      title: "When",
      value: (event) => event.ago_seconds,
      cell: (event) => `${duration(event.ago_seconds)} ago`,
    },
    { id: "time", title: "Time", cell: (event) => dayAndClock(fetched - event.ago_seconds * 1000) },
    {
      id: "name",
      title: "Host",
      value: (event) => event.name,
      cell: (event) => hostLink(event.name, rangeCovering(event.ago_seconds)),
    },
    { id: "event", title: "Event", value: (event) => event.what, cell: (event) => badge(event.what) },
    { id: "note", title: "Reason", cell: (event) => event.reason },
  ];
  return table(
    "Events",
    columns,
    [{ name: "", summary: "", rows: [...events].reverse() }],
    (event) => `${event.name} ${event.what} ${event.reason}`,
  );
}

// The log of state changes and problems.

import { dateTime, duration } from "./format.js";
import { table } from "./table.js";
import { badge, hostLink } from "./widgets.js";

/** @import { HostEvent } from "./api.js" */
/** @import { Column } from "./table.js" */

/**
 * The event of a host that went down carries its seat label in place of a reason.
 * @param {HostEvent} event
 */
function reason(event) {
  if (event.what === "left") return "Shut down";
  return ["suspected", "dead"].includes(event.what) ? "Stopped responding" : event.reason;
}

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
    { id: "time", title: "Time", cell: (event) => dateTime(fetched - event.ago_seconds * 1000) },
    { id: "name", title: "Host", value: (event) => event.name, cell: (event) => hostLink(event.name) },
    { id: "event", title: "Event", value: (event) => event.what, cell: (event) => badge(event.what) },
    { id: "note", title: "Reason", cell: reason },
  ];
  return table(
    "Events",
    columns,
    [{ name: "", summary: "", rows: [...events].reverse() }],
    (event) => `${event.name} ${event.what} ${event.reason}`,
  );
}

// The heaviest consumers of one host.

import { h } from "./dom.js";
import { bytes } from "./format.js";
import { table } from "./table.js";

/** @import { Consumer, Details, Fields } from "./api.js" */
/** @import { Column } from "./table.js" */

const HIDDEN_NAME = "(hidden)";

/** @type {Column<Consumer>[]} */
const COLUMNS = [
  { id: "consumer-user", title: "User", cell: ({ user }) => user ?? HIDDEN_NAME },
  { id: "consumer-program", title: "Program", cell: ({ program }) => program ?? HIDDEN_NAME },
  { id: "consumer-cpus", title: "CPUs", cell: ({ cpus }) => cpus.toFixed(2) },
  { id: "consumer-memory", title: "Memory", cell: ({ memory_bytes }) => bytes(memory_bytes) },
];

/** @param {string} text */
const notice = (text) => h("p", { class: "notice neutral" }, text);

/**
 * @param {string} title
 * @param {Consumer[]} rows
 */
function titledTable(title, rows) {
  return [h("h2", {}, title), table(title, COLUMNS, [{ name: "", summary: "", rows }])];
}

/**
 * The table of a host's consumers, and the reasons for anything that it lacks.
 * @param {string} title
 * @param {Fields | null} fields
 */
export function consumerTable(title, fields) {
  if (!fields?.consumers) return [];
  const { consumers, other_cpus, other_memory_bytes, processes_hidden } = fields;
  const remainder = { user: "(other)", program: "", cpus: other_cpus ?? 0, memory_bytes: other_memory_bytes ?? 0 };
  return [
    ...titledTable(title, [...consumers, remainder]),
    consumers.some(({ user, program }) => user === null || program === null) &&
      notice("Names need host.share_users and host.share_programs, and a server that may show users (--people)."),
    processes_hidden && notice("Other users' processes are hidden (hidepid, or peermon-sense is stopped)."),
  ];
}

/** @param {Details} details */
export function consumerSection({ fields, own_consumers, consumers_error }) {
  return [
    ...consumerTable("Heaviest consumers", fields),
    ...(own_consumers ? titledTable("Your processes", own_consumers) : []),
    consumers_error && notice(`The server ${consumers_error}.`),
  ];
}

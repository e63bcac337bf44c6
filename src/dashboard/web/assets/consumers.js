// The heaviest consumers of one host.

import { h } from "./dom.js";
import { bytes } from "./format.js";
import { table } from "./table.js";

/** @import { Consumer, Details } from "./api.js" */
/** @import { Column } from "./table.js" */

const HIDDEN_NAME = "(hidden)";

/** @type {Column<Consumer>[]} */
const COLUMNS = [
  { id: "consumer-user", title: "User", cell: ({ user }) => user ?? HIDDEN_NAME },
  { id: "consumer-program", title: "Program", cell: ({ program }) => program ?? HIDDEN_NAME },
  { id: "consumer-cpus", title: "CPUs", cell: ({ cpus }) => cpus.toFixed(2) },
  { id: "consumer-memory", title: "Memory", cell: ({ memory_bytes }) => bytes(memory_bytes) },
];

/**
 * @param {string} title
 * @param {Consumer[]} rows
 */
function titledTable(title, rows) {
  return [h("h2", {}, title), table(title, COLUMNS, [{ name: "", summary: "", rows }])];
}

/** @param {Details} details */
export function consumerSection({ fields, own_consumers, consumers_error }) {
  if (!fields?.consumers) return [];
  const { consumers, other_cpus, other_memory_bytes, processes_hidden } = fields;
  const remainder = { user: "(other)", program: "", cpus: other_cpus ?? 0, memory_bytes: other_memory_bytes ?? 0 };
  const notes = [
    consumers_error && `The server ${consumers_error}.`,
    consumers.some(({ user, program }) => user === null || program === null) &&
      "Names need host.share_users and host.share_programs, and a server that may show users (--people).",
    processes_hidden && "Other users' processes are hidden (hidepid, or peermon-sense is stopped).",
  ];
  return [
    ...titledTable("Heaviest consumers", [...consumers, remainder]),
    ...(own_consumers ? titledTable("Your processes", own_consumers) : []),
    ...notes.map((text) => text && h("p", { class: "notice neutral" }, text)),
  ];
}

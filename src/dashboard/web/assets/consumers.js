// The heaviest consumers of one host.

import { h } from "./dom.js";
import { bytes } from "./format.js";
import { table } from "./table.js";

/** @import { Consumer, Fields } from "./api.js" */
/** @import { Column } from "./table.js" */

const HIDDEN_NAME = "(hidden)";

/** @type {Column<Consumer>[]} */
const COLUMNS = [
  { id: "consumer-user", title: "User", cell: ({ user }) => user ?? HIDDEN_NAME },
  { id: "consumer-program", title: "Program", cell: ({ program }) => program ?? HIDDEN_NAME },
  { id: "consumer-cpus", title: "CPUs", cell: ({ cpus }) => cpus.toFixed(2) },
  { id: "consumer-memory", title: "Memory", cell: ({ memory_bytes }) => bytes(memory_bytes) },
];

/** @param {Fields} fields */
export function consumerSection({ consumers, other_cpus, other_memory_bytes, processes_hidden }) {
  if (!consumers) return [];
  const remainder = { user: "(other)", program: "", cpus: other_cpus ?? 0, memory_bytes: other_memory_bytes ?? 0 };
  const notes = [
    consumers.some(({ user, program }) => user === null || program === null) &&
      "Names need host.share_users and host.share_programs, and a server that may show users (--people).",
    processes_hidden && "Other users' processes are hidden (hidepid, or peermon-sense is stopped).",
  ];
  return [
    h("h2", {}, "Heaviest consumers"),
    table("Heaviest consumers", COLUMNS, [{ name: "", summary: "", rows: [...consumers, remainder] }]),
    ...notes.map((text) => text && h("p", { class: "notice neutral" }, text)),
  ];
}

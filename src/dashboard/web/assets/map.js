// Views with one tile per host: the grid and the room map.

import { h } from "./dom.js";
import { UNKNOWN, bytes, naturalOrder, percent, plural } from "./format.js";
import { loadShare, note } from "./hosts.js";
import { link } from "./route.js";
import { freeGpus, groupBy, labelGroups, workingGpus } from "./summary.js";
import { bar, hostLink, panel, placeholder, usageTone } from "./widgets.js";

/** @import { Host, Overview } from "./api.js" */

/** With more hosts than this, tiles shrink to a name and a bar. */
const LARGE_TILES_MAX = 48;

/** If more hosts have no seat, they are only counted. */
const UNSEATED_NAMES_MAX = 10;

const HIDDEN_SEATS_NOTICE =
  "Note: this server hides the use of seats, so a seat with low load may be taken (see peermon serve --people).";

const LEGEND = {
  good: "free: load below 50%",
  quiet: "low load: below 50%",
  info: "busy: 50–90%",
  warn: "busy: 90% or more",
  taken: "console in use or locked",
  drained: "drained",
  attention: "needs attention",
  "down attention": "down",
  down: "shut down",
};

/** @param {Host} host */
const shortName = (host) => host.name.split(".")[0];

/** @param {Host} host */
function details(host) {
  const share = loadShare(host);
  return [
    share === null ? host.availability : `${host.availability} · load ${percent(share * 100)}`,
    host.memory_free === null ? "" : `${bytes(host.memory_free)} free`,
    host.gpus.length ? `${freeGpus(host.gpus) ?? UNKNOWN} of ${workingGpus(host.gpus).length} GPUs free` : "",
    note(host),
  ].filter(Boolean);
}

/**
 * Only a host that is free is green.
 * @param {Host} host
 */
function tileTone(host) {
  if (!host.rank) return host.status;
  const tone = usageTone(loadShare(host));
  if (tone !== "good" || host.availability === "free") return tone;
  return host.availability === "low load" ? "quiet" : "neutral";
}

/**
 * @param {Host} host
 * @param {string} text
 * @param {string[]} lines
 */
function tile(host, text, lines) {
  const marks = [host.console && "taken", host.needs_attention && "attention", !host.matches && "excluded"];
  const classes = ["tile", tileTone(host), ...marks].filter(Boolean).join(" ");
  const href = link("host", { host: host.name });
  return h(
    "a",
    { key: host.name, class: classes, href, title: [host.name, ...details(host)].join("\n") },
    h("b", {}, text),
    lines.map((line) => h("span", {}, line)),
    bar(loadShare(host), ""),
  );
}

/** @param {Overview} overview */
function legend({ hosts, shows_users }) {
  const unused = shows_users ? [] : ["good", "taken"];
  if (shows_users && !hosts.some((host) => host.availability === "low load")) unused.push("quiet");
  const entries = Object.entries(LEGEND).filter(([tone]) => !unused.includes(tone));
  const samples = entries.map(([tone, text]) => h("span", { class: `tile ${tone}` }, h("b", {}, text)));
  return h("p", { class: "legend" }, samples, h("small", {}, "Bars show the load per core."));
}

/**
 * @param {Overview} overview
 * @param {Host[]} hosts Those that match the filter.
 */
export function grid(overview, hosts) {
  const isLarge = hosts.length <= LARGE_TILES_MAX;
  const style = `--letters: ${Math.max(...hosts.map((host) => shortName(host).length))}`;
  const groups = labelGroups(hosts).map(({ name, summary, rows }) => {
    const tiles = rows.map((host) => tile(host, shortName(host), isLarge ? details(host) : []));
    return h(
      "section",
      { key: name },
      name && h("h2", {}, name, " ", h("small", {}, summary)),
      h("div", { class: "tiles" }, tiles),
    );
  });
  return [h("div", { class: `panel grid ${isLarge ? "large" : "compact"}`, style }, groups), legend(overview)];
}

/** @param {Overview} overview */
function plannedRooms({ rooms, hosts }) {
  // Of two hosts with one name, the one that reported last wins.
  const oldestFirst = [...hosts].sort((a, b) => b.age_seconds - a.age_seconds);
  const named = new Map(oldestFirst.map((host) => [shortName(host).toLowerCase(), host]));
  oldestFirst.forEach((host) => named.set(host.name.toLowerCase(), host));
  /** @param {string | null | undefined} name */
  const seat = (name) => {
    if (!name) return h("span");
    const host = named.get(name.toLowerCase());
    const [text] = name.split(".");
    return host
      ? tile(host, text, [host.availability])
      : h("span", { class: "tile excluded" }, h("b", {}, text), h("span", {}, "unknown"));
  };
  return rooms.map(({ name, rows }) => {
    const length = Math.max(...rows.map((row) => row.length));
    const seats = rows.flatMap((row) => Array.from({ length }, (_, column) => seat(row[column])));
    return panel(name || "Seats", h("div", { class: "tiles plan", style: `--columns: ${length}` }, seats));
  });
}

/**
 * The label seat=B12-07 means seat 07 of room B12.
 * @param {Host[]} hosts
 */
function labelledRooms(hosts) {
  const seated = hosts.filter((host) => host.labels.seat).sort((a, b) => naturalOrder(a.labels.seat, b.labels.seat));
  const rooms = groupBy(seated, (host) => host.labels.seat.replace(/[-_.]?\d+$/, "")).map(([name, members]) => {
    const seats = members.map((host) =>
      tile(host, /\d+$/.exec(host.labels.seat)?.[0] ?? host.name, [host.availability]),
    );
    return panel(name || "Seats", h("div", { class: "tiles" }, seats));
  });
  // A host that died before this daemon saw its label has no known seat.
  const lost = hosts.filter((host) => host.status === "down" && !host.labels.seat);
  const tiles = lost.map((host) => tile(host, shortName(host), details(host)));
  return [...rooms, lost.length > 0 && panel("Down, seat unknown", h("div", { class: "tiles large" }, tiles))];
}

/** @param {Overview} overview */
export const hasRooms = ({ rooms, hosts }) => rooms.length > 0 || hosts.some((host) => host.labels.seat);

/**
 * Names the matching hosts that the map does not show.
 * @param {Overview} overview
 */
function unseatedNotice({ rooms, hosts }) {
  const planned = new Set(rooms.flatMap((room) => room.rows.flat()).map((name) => name?.toLowerCase()));
  /** @param {Host} host */
  const isShown = (host) =>
    rooms.length
      ? planned.has(host.name.toLowerCase()) || planned.has(shortName(host).toLowerCase())
      : host.labels.seat || host.status === "down";
  const unseated = hosts.filter((host) => host.matches && !isShown(host));
  if (unseated.length === 0) return null;

  const links = unseated.flatMap((host, index) => [index ? ", " : ": ", hostLink(host.name)]);
  const text = `${plural(unseated.length, "host")} without a seat`;
  return h("p", { class: "notice neutral" }, text, unseated.length <= UNSEATED_NAMES_MAX && links);
}

/**
 * Hosts that the filter excludes keep their places.
 * @param {Overview} overview
 */
export function roomMap(overview) {
  if (!hasRooms(overview))
    return [placeholder("No rooms are defined. Add labels such as seat=B12-07, or use --seats.")];
  return [
    !overview.shows_users && h("p", { class: "notice neutral" }, HIDDEN_SEATS_NOTICE),
    h("div", { class: "rooms" }, overview.rooms.length ? plannedRooms(overview) : labelledRooms(overview.hosts)),
    unseatedNotice(overview),
    legend(overview),
  ];
}

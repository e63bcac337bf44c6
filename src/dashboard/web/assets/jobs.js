// The running and waiting jobs, and each user's totals.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, duration, nounFor, plural } from "./format.js";
import { table } from "./table.js";
import { badge, card, hostLink, placeholder } from "./widgets.js";

/** @import { Host, Job, Jobs, Resource, UserTotals } from "./api.js" */
/** @import { Column } from "./table.js" */

const HIDDEN_USER = "(hidden)";

/** @param {{user: string | null}} row */
const userName = ({ user }) => user ?? HIDDEN_USER;

/** @param {Job} job */
function resources({ gpus, gpu_share_bytes, cpus, memory_bytes }) {
  const gpuPart = gpu_share_bytes ? `${bytes(gpu_share_bytes)} of a GPU` : gpus && plural(gpus, "GPU");
  const parts = [gpuPart, cpus && plural(cpus, "CPU"), memory_bytes && bytes(memory_bytes)];
  return parts.filter(Boolean).join(", ") || UNKNOWN;
}

/** @param {Job} job */
function hosts(job) {
  if (job.hosts.length === 0) return job.host_count > 1 ? `(${job.host_count} hosts)` : UNKNOWN;
  return h("span", {}, job.hosts.flatMap((name) => [", ", hostLink(name)]).slice(1));
}

/**
 * The first column is the order in which the jobs were listed, with the waiting ones numbered.
 * @param {Job[]} jobs
 * @returns {Column<Job>[]}
 */
function jobColumns(jobs) {
  const positions = new Map(jobs.filter((job) => job.state === "waiting").map((job, index) => [job, index + 1]));
  return [
    {
      id: "position",
      title: "Queue",
      value: (job) => positions.get(job) ?? 0,
      cell: (job) => positions.get(job) ?? UNKNOWN,
    },
    { id: "id", title: "Job", value: (job) => job.id, cell: (job) => h("code", {}, job.id) },
    { id: "job-name", title: "Name", shownIf: (job) => job.name, value: (job) => job.name, cell: (job) => job.name },
    { id: "user", title: "User", value: (job) => job.user, cell: userName },
    { id: "state", title: "State", value: (job) => job.state, cell: (job) => badge(job.state) },
    { id: "hosts", title: "Hosts", value: (job) => job.hosts[0] ?? null, cell: hosts },
    { id: "resources", title: "Resources per host", largestFirst: true, value: (job) => job.gpus, cell: resources },
    {
      id: "age",
      title: "Age",
      largestFirst: true,
      value: (job) => job.age_seconds,
      cell: (job) => duration(job.age_seconds),
    },
    {
      id: "limit",
      title: "Time limit",
      shownIf: (job) => job.time_limit_seconds,
      value: (job) => job.time_limit_seconds,
      cell: (job) => job.time_limit_seconds !== null && duration(job.time_limit_seconds),
    },
    {
      id: "idle",
      title: "GPUs idle",
      largestFirst: true,
      shownIf: (job) => job.gpu_idle_seconds,
      value: (job) => job.gpu_idle_seconds,
      cell: (job) => (job.gpu_idle_seconds ? duration(job.gpu_idle_seconds) : ""),
    },
    { id: "note", title: "Reason", shownIf: (job) => job.reason, cell: (job) => job.reason },
  ];
}

/**
 * @param {Exclude<keyof UserTotals, "user">} id
 * @param {string} title
 * @param {(value: number) => string} format
 * @returns {Column<UserTotals>}
 */
function totalsColumn(id, title, format = count) {
  return {
    id: `total-${id}`,
    title,
    largestFirst: true,
    value: (user) => user[id],
    cell: (user) => (user[id] ? format(user[id]) : "0"),
  };
}

/** @type {Column<UserTotals>[]} */
const TOTALS_COLUMNS = [
  { id: "total-user", title: "User", value: (user) => user.user, cell: userName },
  totalsColumn("running", "Running"),
  totalsColumn("gpus", "GPUs"),
  { ...totalsColumn("gpu_share_bytes", "GPU shares", bytes), shownIf: (user) => user.gpu_share_bytes },
  { ...totalsColumn("cpus", "CPUs"), shownIf: (user) => user.cpus },
  { ...totalsColumn("memory_bytes", "Memory", bytes), shownIf: (user) => user.memory_bytes },
  totalsColumn("waiting", "Waiting"),
  totalsColumn("gpus_waiting", "GPUs requested"),
];

/**
 * The matching jobs that have or want a share of a GPU.
 * @param {Jobs} data
 * @param {Job["state"]} state
 */
function shareJobs({ jobs, matches }, state) {
  return jobs.filter((job, index) => matches[index] && job.state === state && job.gpu_share_bytes);
}

/**
 * The number of GPUs that the running `shares` occupy on `host`. The job list does not name a job's GPU, so these are
 * the host's shared GPUs, except those that are known to have only other users.
 * @param {Host} host
 * @param {Job[]} shares
 */
function sharedGpuCount(host, shares) {
  const users = shares.filter((job) => job.hosts.includes(host.name)).map((job) => job.user);
  if (users.length === 0) return 0;

  /** @param {string[]} names */
  const mayIncludeUser = (names) => names.length === 0 || users.some((user) => user === null || names.includes(user));
  const gpus = host.gpus.filter((gpu) => gpu.share_left_bytes !== null && mayIncludeUser(gpu.user_names));
  // The host's report can be older than the job list.
  return Math.min(Math.max(gpus.length, 1), users.length);
}

/**
 * A shared GPU counts once, and a waiting share requests one GPU.
 * @param {Jobs} data
 * @param {Host[]} labHosts
 */
export function jobCards(data, labHosts) {
  /** @param {Exclude<keyof UserTotals, "user">} key */
  const total = (key) => data.users.reduce((sum, user) => sum + user[key], 0);
  const runningShares = shareJobs(data, "running");
  const sharedGpus = labHosts.reduce((sum, host) => sum + sharedGpuCount(host, runningShares), 0);
  const waitingShares = shareJobs(data, "waiting").length;

  const sharedNote = sharedGpus > 0 && h("small", { class: "remark" }, `including ${plural(sharedGpus, "shared GPU")}`);
  const waitingNote =
    waitingShares > 0 && h("small", { class: "remark" }, `including ${plural(waitingShares, "share")}`);
  return h(
    "div",
    { class: "cards" },
    card("Running", count(total("running")), nounFor(total("running"), "job")),
    card("GPUs reserved", count(total("gpus") + sharedGpus), "by running jobs", sharedNote),
    card("Waiting", count(total("waiting")), nounFor(total("waiting"), "job")),
    card("GPUs requested", count(total("gpus_waiting") + waitingShares), "by waiting jobs", waitingNote),
  );
}

/**
 * @param {Jobs} data
 * @returns {Column<UserTotals>}
 */
function waitingSharesColumn(data) {
  const shares = shareJobs(data, "waiting");
  /** @param {UserTotals} totals */
  const value = ({ user }) => shares.filter((job) => job.user === user).length;
  return {
    id: "total-shares-waiting",
    title: "Shares requested",
    largestFirst: true,
    shownIf: value,
    value,
    cell: (totals) => count(value(totals)),
  };
}

/** @param {Jobs} data */
export function userTotals(data) {
  const { users, notices } = data;
  const columns = [...TOTALS_COLUMNS, waitingSharesColumn(data)];
  return [
    ...notices.map((text) => h("p", { class: "notice neutral" }, `Note: ${text}.`)),
    users.length > 0 && table("Totals by user", columns, [{ name: "", summary: "", rows: users }], userName),
  ];
}

/**
 * @param {Job[]} all
 * @param {Job[]} rows Those that match the filter.
 */
export function jobTable(all, rows) {
  if (rows.length === 0)
    return placeholder(all.length ? "No job matches the filter." : "No job is running or waiting.");
  return table("Jobs", jobColumns(all), [{ name: "", summary: "", rows }], (job) => job.id);
}

/**
 * The jobs that run on one host.
 * @param {string} name
 * @param {Resource<Jobs>} jobs
 */
export function hostJobSection(name, { value, error }) {
  if (error) return [h("p", { class: "notice neutral" }, `Cannot list jobs: ${error}.`)];
  const rows = value?.jobs.filter((job) => job.state === "running" && job.hosts.includes(name)) ?? [];
  if (rows.length === 0) return [];
  const columns = jobColumns(rows).filter(({ id }) => !["position", "state", "hosts"].includes(id));
  return [h("h2", {}, "Running jobs"), table("Jobs", columns, [{ name: "", summary: "", rows }], (job) => job.id)];
}

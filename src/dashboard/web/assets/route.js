// The page's state is kept in the URL fragment, so links can be shared and work below any path:
// #/hosts?q=gpus_free>0&sort=-load&group=room, #/hosts?only=down, #/host/node5?range=1h

import { redraw } from "./dom.js";

/** @typedef {Record<"view" | "host" | "q" | "only" | "sort" | "group" | "rows" | "range" | "theme", string>} Route */

/** @returns {Route} */
function parse() {
  const [path, ...query] = location.hash.replace(/^#\/?/, "").split("?");
  const [view, host = ""] = path.split("/");
  const parameters = Object.fromEntries(new URLSearchParams(query.join("?")));
  const { q = "", only = "", sort = "", group = "", rows = "", range = "", theme = "" } = parameters;
  return { view: view || "hosts", host, q, only, sort, group, rows, range, theme };
}

export let route = parse();

/** Reads the URL again after a navigation. */
export function reloadRoute() {
  route = parse();
}

/** @param {Route} target */
function fragment({ view, host, ...parameters }) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return `#/${view}${host && `/${host}`}${query && `?${query}`}`;
}

/**
 * The URL of another view with the same grouping and theme. The filter is kept unless it is one of jobs or events, or
 * the other view lists jobs.
 * @param {string} view
 * @param {Partial<Route>} options
 */
export function link(view, options = {}) {
  const keepsFilter = view === route.view || !(view === "jobs" || ["jobs", "events"].includes(route.view));
  const q = keepsFilter ? route.q : "";
  return fragment({ ...route, view, host: "", q, only: "", sort: "", rows: "", range: "", ...options });
}

/**
 * Changes options of this view without adding to the browser's history.
 * @param {Partial<Route>} changes
 */
export function setOptions(changes) {
  route = { ...route, ...changes };
  history.replaceState(history.state, "", fragment(route));
  redraw();
}

// Small elements that several views share.

import { h, redraw } from "./dom.js";
import { link } from "./route.js";

/** @import { Child, View } from "./dom.js" */

const COPIED_MS = 2000;

/** @type {Record<string, string[]>} */
const TONES = {
  good: ["up", "free", "joined", "back", "undrained", "recovered", "running"],
  info: ["reserved", "busy"],
  warn: ["drained", "late", "suspected", "warning", "set aside", "waiting"],
  bad: ["down", "dead", "failed", "failing"],
};

/**
 * @param {string} state
 * @param {string} [href]
 */
export function badge(state, href) {
  const tone = Object.keys(TONES).find((name) => TONES[name].includes(state)) ?? "neutral";
  return h(href ? "a" : "span", { class: `badge ${tone}`, href }, state);
}

/**
 * The tone for a resource of which this share is in use.
 * @param {number | null} used
 */
export function usageTone(used) {
  if (used === null) return "neutral";
  if (used >= 0.9) return "warn";
  return used >= 0.5 ? "info" : "good";
}

/** @param {number | null} share */
export function bar(share, tone = usageTone(share)) {
  const width = Math.round(Math.min(share ?? 0, 1) * 100);
  return h("span", { class: `bar ${tone}` }, h("span", { style: `width: ${width}%` }));
}

/**
 * A bar with its value as text.
 * @param {number | null} share
 * @param {string} value
 */
export function meter(share, value, total = "", tone = usageTone(share)) {
  return h(
    "span",
    { class: "meter" },
    share !== null && bar(share, tone),
    h("span", {}, value, share !== null && total && h("small", {}, ` / ${total}`)),
  );
}

/** @param {string} name */
export function hostLink(name, range = "") {
  return h("a", { class: "host", href: link("host", { host: name, range }) }, name);
}

/**
 * @param {string} title
 * @param {...(Child | Child[])} content
 */
export function panel(title, ...content) {
  return h("section", { class: "panel", key: title }, h("h2", {}, title), ...content);
}

/**
 * A headline number.
 * @param {string} title
 * @param {Child} value
 * @param {string} suffix
 * @param {Child} [detail]
 */
export function card(title, value, suffix, detail) {
  return panel(title, h("p", { class: "figure" }, h("strong", {}, value), " ", h("small", {}, suffix)), detail);
}

/**
 * Makes a card lead to the list of what it counts.
 * @param {string} href
 * @param {View} view
 */
export function linkedCard(href, view) {
  return h("a", { ...view.attributes, href }, view.children);
}

/** @param {string} message */
export function placeholder(message) {
  return h("p", { class: "panel placeholder" }, message);
}

/**
 * @param {string} label
 * @param {string} value
 * @param {string[][]} options Pairs of a value and its text.
 * @param {(value: string) => void} choose
 */
export function select(label, value, options, choose) {
  /** @param {{target: HTMLSelectElement}} event */
  const onchange = (event) => choose(event.target.value);
  return h(
    "select",
    { "aria-label": label, value, onchange },
    options.map(([key, text]) => h("option", { key, value: key }, text)),
  );
}

let copied = "";

/** @param {string} host */
export function sshCommand(host) {
  const command = `ssh ${host}`;
  /** @param {{target: HTMLElement}} event */
  const onclick = ({ target }) => {
    // navigator.clipboard does not exist on plain HTTP. If copying fails, the command stays selected.
    window.getSelection()?.selectAllChildren(/** @type {Element} */ (target.previousElementSibling));
    if (document.execCommand("copy")) copied = command;
    redraw();
    setTimeout(() => {
      copied = "";
      redraw();
    }, COPIED_MS);
  };
  return h(
    "p",
    { class: "command" },
    h("code", {}, command),
    h("button", { onclick, "aria-live": "polite" }, copied === command ? "Copied" : "Copy"),
  );
}

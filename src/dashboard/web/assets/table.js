// A sortable table with optional groups.

import { h } from "./dom.js";
import { count, naturalOrder } from "./format.js";
import { route, setOptions } from "./route.js";

/** @import { Child } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} id The column's name in the URL and its CSS class.
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {(row: Row) => string | number | null} [value] The sort key. Null sorts last.
 * @property {(row: Row) => unknown} [shownIf] Hides the column unless this holds for some row.
 * @property {boolean} [largestFirst]
 */

/**
 * @template Row
 * @typedef {{name: string, summary: string, rows: Row[]}} Group
 */

/** Drawing thousands of rows on every refresh would make the page sluggish. */
const INITIAL_ROWS = 100;

/**
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>["value"]} value
 * @param {boolean} isDescending
 */
function sorted(rows, value, isDescending) {
  if (!value) return rows;
  return [...rows].sort((first, second) => {
    const [a, b] = [value(first), value(second)];
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    const order = typeof a === "string" ? naturalOrder(a, String(b)) : a - Number(b);
    return isDescending ? -order : order;
  });
}

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {"ascending" | "descending" | false} order
 */
function heading({ id, title, value, largestFirst }, order) {
  const descendsNext = order ? order === "ascending" : largestFirst;
  const onclick = () => setOptions({ sort: descendsNext ? `-${id}` : id });
  return h(
    "th",
    { key: id, class: id, scope: "col", "aria-sort": order },
    value ? h("button", { onclick }, title) : title,
  );
}

/**
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} allColumns The first one is the default sort key.
 * @param {Group<Row>[]} groups A group without a name has no heading.
 * @param {(row: Row) => string} [key]
 */
export function table(label, allColumns, groups, key) {
  const all = groups.flatMap((group) => group.rows);
  const columns = allColumns.filter(({ shownIf }) => !shownIf || all.some(shownIf));
  const sortColumn = columns.find(({ id }) => id === route.sort.replace(/^-/, "")) ?? columns[0];
  const isDescending = route.sort === `-${sortColumn.id}`;
  const headings = columns.map((column) =>
    heading(column, column === sortColumn && (isDescending ? "descending" : "ascending")),
  );
  /** @param {Row} row */
  const line = (row) =>
    h(
      "tr",
      { key: key?.(row) },
      columns.map(({ id, cell }) => h("td", { key: id, class: id }, cell(row))),
    );

  const limit = Math.max(Number(route.rows) || 0, INITIAL_ROWS);
  const bodies = [];
  let room = limit;
  for (const { name, summary, rows } of groups) {
    if (room <= 0) break;
    const title = h("th", { colspan: columns.length, scope: "rowgroup" }, name, " ", h("small", {}, summary));
    const shown = sorted(rows, sortColumn.value, isDescending).slice(0, room);
    bodies.push(h("tbody", { key: name }, name && h("tr", {}, title), shown.map(line)));
    room -= shown.length;
  }
  const more = h("button", { onclick: () => setOptions({ rows: String(limit * 4) }) }, "Show more");
  return h(
    "div",
    { key: label, class: "panel table", role: "region", "aria-label": label, tabindex: 0 },
    h("table", {}, h("thead", {}, h("tr", {}, headings)), bodies),
    all.length > limit && h("p", { class: "more" }, `Showing ${count(limit)} of ${count(all.length)} `, more),
  );
}

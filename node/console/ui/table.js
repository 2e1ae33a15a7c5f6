// Tables, and lists that the API gives a page at a time.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { remember } from "../lib/router.js";
import { button, orDash } from "./parts.js";
import { view } from "./view.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Query } from "../lib/router.js" */

/**
 * A heading, what a row has below it, and its kind: `number` is aligned right, `wide` is left out on a phone, and
 * `actions` and `box` have buttons or a checkbox, and no visible heading. A column that is `false` is left out.
 * @template Row
 * @typedef {[heading: string, cell: (row: Row) => Content, kind?: "number" | "wide" | "number wide" | "actions" | "box"] | false} Column
 */

/**
 * @template Row
 * @param {string} label
 * @param {readonly Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {{ tall?: boolean }} [options] A tall table scrolls by itself.
 */
export function table(label, rows, columns, { tall } = {}) {
  const shown = columns.filter((column) => column !== false);
  const headings = shown.map(([heading, , kind]) =>
    h(
      "th",
      { scope: "col", class: kind },
      kind === "actions" || kind === "box" ? h("span", { class: "unseen" }, heading) : heading,
    ),
  );
  const cells = (/** @type {Row} */ row) =>
    shown.map(([, cell, kind]) =>
      h("td", { class: kind }, kind === "actions" ? h("div", { class: "row" }, cell(row)) : orDash(cell(row))),
    );
  return h(
    "div",
    { class: tall ? "scrolls tall" : "scrolls", role: "group", "aria-label": label, tabindex: 0 },
    h(
      "table",
      { "aria-label": label },
      h("thead", {}, h("tr", {}, headings)),
      h(
        "tbody",
        {},
        rows.map((row) => h("tr", {}, cells(row))),
      ),
    ),
  );
}

/** The most rows of one page. */
const LIMIT = 50;

/** The order in which `pump-9` comes before `pump-10`. */
const NATURAL = new Intl.Collator("en", { numeric: true });

/**
 * A list with buttons for the next and the previous page.
 * @template Row
 * @param {AbortSignal} lifetime
 * @param {object} list
 * @param {string} list.label
 * @param {(page: { cursor?: string, limit: number }, signal: AbortSignal) => Promise<{ items: Row[], next?: string | null, progress?: number }>} list.load
 * @param {Column<Row>[]} list.columns
 * @param {() => Content} list.empty
 * @param {(row: Row) => string} [list.orderBy] Sorts each page of a list that the API gives in no order.
 * @param {number} [list.every] Milliseconds between two readings of the page.
 */
export function pagedTable(lifetime, { label, load, columns, empty, orderBy, every = Infinity }) {
  /** @typedef {{ path: typeof trail, items: Row[], next?: string, progress?: number }} Filled */

  /** Where each page up to the shown one begins, and how many rows lie before it. @type {{ cursor?: string, before: number }[]} */
  let trail = [{ before: 0 }];

  /**
   * A search reads a bounded number of rows for each request, so a page may need many. What is found is drawn at once.
   * @param {AbortSignal} signal
   * @param {(part: Filled) => void} draw
   * @returns {Promise<Filled>}
   */
  async function fill(signal, draw) {
    const path = trail;
    /** @type {Row[]} */
    const items = [];
    for (let cursor = path[path.length - 1].cursor; ;) {
      const { items: more, next, progress } = await load({ cursor, limit: LIMIT - items.length }, signal);
      items.push(...more);
      if (orderBy) items.sort((one, other) => NATURAL.compare(orderBy(one), orderBy(other)));
      if (!next || items.length >= LIMIT) return { path, items, next: next ?? undefined };
      if (progress !== undefined) draw({ path, items, progress });
      cursor = next;
    }
  }

  /** @param {typeof trail} path */
  function turn(path) {
    trail = path;
    shown.refresh();
  }

  const shown = view(lifetime, every, fill, ({ path, items, next, progress }) => {
    const { before } = path[path.length - 1];
    const rows = items.length > 0 && table(label, items, columns);
    if (progress !== undefined) return [rows, h("progress", { value: progress, "aria-label": "Searching" })];
    if (items.length === 0 && path.length === 1) return empty();
    return [
      rows,
      (next || path.length > 1) &&
        h(
          "div",
          { class: "row pager" },
          h(
            "span",
            { class: "muted small", role: "status" },
            rows ? `${count(before + 1)}–${count(before + items.length)}` : "There are no more.",
          ),
          h(
            "div",
            { class: "row" },
            button("Previous", () => turn(path.slice(0, -1)), { disabled: path.length === 1 }),
            button("Next", () => turn([...path, { cursor: next, before: before + items.length }]), { disabled: !next }),
          ),
        ),
    ];
  });

  return {
    ...shown,
    /**
     * Changes what is searched for, in the page's query and address, and returns to the first page.
     * @param {Query} query
     * @param {Query} changes
     */
    filter(query, changes) {
      remember(Object.assign(query, changes));
      turn([{ before: 0 }]);
    },
  };
}

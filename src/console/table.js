// SPDX-License-Identifier: Apache-2.0
// A table with a filter, sorting and pages. Only the rows of the current page are in the document,
// so its cost barely depends on the number of rows.
import { button, empty, fill, h, patch } from "./dom.js";
import { integer } from "./format.js";

const PAGE_ROWS = 50;
const collator = new Intl.Collator("en", { numeric: true });
const compare = (a, b) =>
  typeof a === "string" ? collator.compare(a, b) : Number(a ?? -1) - Number(b ?? -1);

/** A column that sorts and filters by value(row), and displays show(value, row). */
export const column = (title, value, show = (text) => text) => ({ title, value, show });

/** A right-aligned column of numbers. */
export const numeric = (title, value, show = integer) => ({ title, value, show, kind: "numeric" });

export class Table {
  #rows = null;
  #visible = [];
  #page = 0;
  #sort = { column: null, sign: 1 };

  /**
   * Options: `title`; `filter`, the filter's placeholder; `tools`, further controls; `open(row)`,
   * called on a click or Enter; and `none`, the title and advice to show if there are no rows.
   */
  constructor(columns, options) {
    this.columns = columns;
    this.options = options;
    this.filter = h("input.filter", {
      type: "search", placeholder: options.filter, ariaLabel: options.filter,
      oninput: () => this.#turnTo(0),
    });
    this.headings = columns.map((column) => h("th", { className: column.kind ?? "" },
      button(column.title, () => this.#sortBy(column))));
    this.body = h("tbody", { onkeydown: (event) => this.#onKey(event) });
    this.notice = h("", h(".empty.loading", "Loading"));
    this.range = h("span");
    this.previous = button("Previous", () => this.#turnTo(this.#page - 1));
    this.next = button("Next", () => this.#turnTo(this.#page + 1));
    this.pager = h("footer", { hidden: true }, this.range, this.previous, this.next);
    this.element = h("section.card.table",
      h("header", options.title && h("h2", options.title), options.filter && this.filter,
        options.tools),
      h(".scroll", h("table", h("thead", h("tr", this.headings)), this.body)),
      this.notice, this.pager);
  }

  /** Show `rows`, keeping the filter, order and focus, and by default the page. */
  update(rows, page = this.#page) {
    this.#rows = rows;
    this.#turnTo(page);
  }

  #sortBy(column) {
    this.#sort = { column, sign: this.#sort.column === column ? -this.#sort.sign : 1 };
    const order = this.#sort.sign > 0 ? "ascending" : "descending";
    this.headings.forEach((th, n) => (th.ariaSort = this.columns[n] === column ? order : null));
    this.#turnTo(0);
  }

  #turnTo(page) {
    if (!this.#rows) return;
    const wanted = this.filter.value.trim().toLowerCase();
    const rows = this.#rows.filter((row) => !wanted ||
      this.columns.some(({ value }) => String(value(row) ?? "").toLowerCase().includes(wanted)));
    const { column, sign } = this.#sort;
    if (column) rows.sort((a, b) => sign * compare(column.value(a), column.value(b)));
    this.#page = Math.max(0, Math.min(page, Math.ceil(rows.length / PAGE_ROWS) - 1));
    const first = this.#page * PAGE_ROWS;
    this.#visible = rows.slice(first, first + PAGE_ROWS);
    this.#visible.forEach((row, index) => patch(this.body.rows[index] ?? this.#addRow(index),
      this.columns.map(({ value, show, kind = "" }) =>
        h("td", { className: kind }, show(value(row), row)))));
    while (this.body.rows.length > this.#visible.length) this.body.lastChild.remove();

    const end = first + this.#visible.length;
    fill(this.range, `${integer(first + 1)}–${integer(end)} of ${integer(rows.length)}`);
    this.previous.ariaDisabled = first === 0;
    this.next.ariaDisabled = end === rows.length;
    this.pager.hidden = rows.length <= PAGE_ROWS;
    const none = wanted ? ["Nothing matches the filter"] : this.options.none ?? ["None"];
    patch(this.notice, rows.length === 0 && empty(...none));
  }

  #addRow(index) {
    const onclick = (event) => {
      const isSelecting = event.detail > 0 && !getSelection().isCollapsed;
      if (!event.target.closest("a") && !isSelecting) this.options.open?.(this.#visible[index]);
    };
    const properties = { tabIndex: index === 0 ? 0 : -1, onclick };
    return this.body.appendChild(h(this.options.open ? "tr.opens" : "tr", properties));
  }

  #onKey(event) {
    const row = event.target.closest("tr");
    const action = {
      ArrowDown: () => row.nextSibling?.focus(),
      ArrowUp: () => row.previousSibling?.focus(),
      ArrowRight: () => this.next.click(),
      ArrowLeft: () => this.previous.click(),
      Enter: () => event.target.click(),
    }[event.key];
    if (!action || event.altKey) return;
    event.preventDefault();
    action();
    if (!row.isConnected) this.body.lastChild.focus();
  }
}

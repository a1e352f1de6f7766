// SPDX-License-Identifier: Apache-2.0
// Runs SQL statements. Also lists the slow ones, for the page of the slow log.
import { query } from "./api.js";
import { badge, button, card, dialog, facts, fill, h } from "./dom.js";
import { integer, nanoseconds, plural, time } from "./format.js";
import { preview } from "./payload.js";
import { column, numeric, Table } from "./table.js";

const CATALOG_ROWS = 200;
const totalOf = (profile) => profile.planning_ns + profile.execution_ns;
let draft = ""; // The statement survives a visit to another page.

const planOf = (profile) => [
  facts([["Planning", nanoseconds(profile.planning_ns)],
    ["Execution", nanoseconds(profile.execution_ns)], ["Rows read", integer(profile.rows_read)],
    ["Rows returned", integer(profile.rows_returned)]]),
  profile.plan && h("pre", profile.plan),
  profile.advice && [h("strong.warn", "An index would read fewer rows"), h("pre", profile.advice)]];

/** A text that a spreadsheet would run as a formula gets a leading apostrophe. */
const csvField = (value) => (typeof value !== "string" ? value
  : `"${value.replace(/^[=+\-@\t\r]/, "'$&").replaceAll('"', '""')}"`);

function exportCsv({ columns, rows }) {
  const lines = [columns, ...rows].map((row) => `${row.map(csvField).join(",")}\r\n`);
  const href = URL.createObjectURL(new Blob(lines, { type: "text/csv" }));
  h("a", { href, download: "result.csv" }).click();
  URL.revokeObjectURL(href);
}

function resultTable(result) {
  const show = (value) => preview({ value: value?.toString() }, "value");
  const table = new Table(result.columns.map((name, n) => {
    const hasText = result.rows.some((row) => typeof row[n] === "string");
    return (hasText ? column : numeric)(name, (row) => row[n], show);
  }), {
    title: plural(result.rows.length, "row"), filter: "Filter the rows", none: ["No rows"],
    tools: button("Export CSV", () => exportCsv(result)),
    open: (row) => dialog("drawer", "Row",
      h(".pairs", facts(row.map((value, n) => [result.columns[n], h("pre", String(value))])))),
  });
  table.update(result.rows);
  return table.element;
}

/** Any name may be a keyword of SQL, such as order. */
const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

/** The tables and topics, which unfold to their columns. A click passes a name to `insert`. */
function catalog(page, insert) {
  async function loadColumns(name, list) {
    const { columns, rows } = await query(`PRAGMA table_xinfo(${quoted(name)})`, [], page.signal);
    fill(list, rows.map((row) => row[columns.indexOf("name")])
      .map((field) => button(field, () => insert(quoted(field)), "quiet")));
  }
  function entry({ topic: name, table }) {
    const list = h("", h("span.muted", "Loading"));
    const ontoggle = ({ target }) => target.open && page.attempt(() => loadColumns(name, list));
    return h("details", { ontoggle, ariaLabel: name },
      h("summary", name, table && badge("table")),
      button("SELECT *", () => insert(`SELECT * FROM ${quoted(name)} LIMIT 100`), "quiet"), list);
  }
  const entries = h(".entries");
  let topics = [];
  const show = () => fill(entries, topics.length === 0 && h("span.muted", "No topics yet"),
    topics.filter(({ topic }) => topic.includes(filter.value)).slice(0, CATALOG_ROWS).map(entry));
  const filter =
    h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter tables", oninput: show });
  page.attempt(async () => {
    ({ topics } = await page.get("topics"));
    show();
  }, "catalog");
  return h("section.card.catalog", h("h2", "Tables and topics"), filter, entries);
}

function editor(page) {
  const output = h(".stack.result");
  const text = h("textarea", { name: "statement", ariaLabel: "Statement", rows: 5, value: draft,
    spellcheck: false, placeholder: "SELECT * FROM orders LIMIT 100",
    oninput: () => (draft = text.value),
    onkeydown: (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run("");
    } });
  let current = new AbortController();
  page.signal.addEventListener("abort", () => current.abort());

  const run = (prefix) => page.attempt(async () => {
    current.abort();
    current = new AbortController();
    const waiting = card(null, h("header", h("span", { role: "status" }, "Running…"),
      button("Cancel", () => current.abort())));
    fill(output, waiting);
    const result = await query(prefix + text.value, [], current.signal)
      .finally(() => waiting.remove());
    fill(output, result.note && card(null, h("strong.warn", `Note: ${result.note}`)),
      resultTable(result), card("Plan", planOf(result.profile)));
  });
  function insert(words) {
    text.setRangeText(words, text.selectionStart, text.selectionEnd, "end");
    draft = text.value;
    text.focus();
  }
  const form = card(null, text, h("footer",
    h("span.muted", "Tables and topics are SQL tables, and JSON fields are columns. ",
      h("kbd", "Ctrl Enter"), " runs the statement."),
    button("Explain", () => run("EXPLAIN ")), button("Run", () => run(""), "primary")));
  return h(".with-catalog", h(".stack", form, output), catalog(page, insert));
}

export function slowQueries(page) {
  const table = new Table([
    { ...column("Statement", (row) => row.statement, (text) => h("code", text)), kind: "wide" },
    numeric("Total time", totalOf, nanoseconds), numeric("Runs", (row) => row.runs),
    numeric("Failed or canceled", (row) => row.failures),
    numeric("Rows read", (row) => row.rows_read),
    column("Advice", (row) => row.advice, (text) => text && badge("Add an index", "warn")),
  ], {
    title: "Top ten by total time",
    none: ["No slow queries", "By default, a statement is slow if it takes 100 ms."],
    open: (row) => dialog("drawer", "Slow query", h("pre", row.statement),
      facts([["User", row.user || "–"], ["Runs", integer(row.runs)],
        ["Longest run", nanoseconds(row.max_ns)], ["Last run", time(row.last_ms)]]), planOf(row)),
  });
  page.poll(async () => {
    const { queries, nodes_missing: missing } = await page.get("sql/slow");
    table.update(queries);
    if (missing) throw new Error(`${plural(missing, "node")} did not report slow queries.`);
  }, 5000);
  return table.element;
}

export const sql = (page) => page.show({ title: "SQL" }, editor(page));

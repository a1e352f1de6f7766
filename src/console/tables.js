// SPDX-License-Identifier: Apache-2.0
// The list of key-value tables, and the browser and editor of a table's keys.
import { send } from "./api.js";
import { badge, button, card, dialog, facts, fill, h, link, patch, path, stat, toast }
  from "./dom.js";
import { ask, field, input, select, valuesOf } from "./form.js";
import { bytes, integer, plural } from "./format.js";
import { go } from "./page.js";
import { preview, viewer } from "./payload.js";
import { column, numeric, Table } from "./table.js";
import { healthOf } from "./topics.js";

const BATCH_KEYS = 50;

export const tables = (page, name) => (name ? showTable(page, name) : list(page));

const indexNames = ({ table }) => table.indexes.match(/(?<=^|,)[^:]+/g) ?? [];

function list(page) {
  const table = new Table([
    column("Table", (row) => row.topic, (name) => link(name, "tables", name)),
    column("Health", (row) => healthOf(row)[0], (text, row) => badge(...healthOf(row))),
    column("Indexes", (row) => indexNames(row).join(", ") || "–"),
    numeric("Partitions", (row) => row.partition_count),
    numeric("Replicas", (row) => row.replication_factor),
    numeric("Size on disk", (row) => row.bytes, bytes),
  ], {
    filter: "Filter tables", open: (row) => go("tables", row.topic),
    none: ["No tables yet", "A table is a compacted topic that you can read and write by key."],
  });
  page.show({ title: "Tables", actions: button("Create table", create, "primary") }, table.element);
  page.poll(async () => table.update((await page.get("topics")).topics.filter((row) => row.table)));
}

function create() {
  async function submit({ topic, partitions, indexes }) {
    await send("POST", "topics", { topic, partition_count: +partitions, table: { indexes } });
    go("tables", topic);
  }
  ask({ title: "Create table", action: "Create", submit },
    field("Name", input("topic", { required: true })),
    field("Partitions", input("partitions", { type: "number", min: 1, value: 1, required: true }),
      "Cannot change later."),
    field("Secondary indexes", input("indexes", { placeholder: "None" }),
      "Fields of JSON values, such as city:text,age:number."));
}

/** Apply `change` to the key of `entry`, unless someone else has written the key since. */
function write(name, { key, key_encoding, version }, change, schema = {}) {
  const condition = version == null ? { if: "absent" } : { if_version: version };
  return send("POST", path("tables", name, "batch"),
    { changes: [{ key, key_encoding, ...condition, ...change }], ...schema });
}

/** Show the form that changes `entry`, or adds a key if it is null. Then call `done`. */
function edit(name, entry, done) {
  const id = entry?.value_schema_id;
  async function submit({ key, value, value_encoding, message, ttl }) {
    const isEncoded = value_encoding === "schema";
    const receipt = await write(name, entry ?? { key },
      { value, value_encoding: isEncoded ? "utf8" : value_encoding, ttl_ms: 1000 * ttl },
      isEncoded ? { value_schema: id ?? "latest", value_message: message || undefined } : {});
    toast(`Saved as version ${receipt.offset} in partition ${receipt.partition}.`);
    done();
  }
  const encodings = [["utf8", "Text"], ["base64", "Binary, in Base64"],
    ["schema", `JSON, encoded with ${id ? `schema ${id}` : `${name}-value`}`]];
  const format = select("value_encoding", encodings, id ? "schema" : entry?.value_encoding);
  const message = field("Protobuf message", input("message", { placeholder: "The first" }));
  format.onchange = () => (message.hidden = format.value !== "schema");
  format.onchange();
  ask({ title: entry ? "Edit key" : `Add a key to ${name}`, action: "Save", submit },
    field("Key", input("key", { required: true, disabled: !!entry, value: entry?.key ?? "" })),
    field("Time to live", input("ttl", { type: "number", min: 1, placeholder: "Unlimited" }),
      "In seconds."),
    field("Value",
      h("textarea", { name: "value", rows: 7, spellcheck: false, value: entry?.value ?? "" })),
    field("Value format", format), message);
}

function showEntry(name, entry, changed) {
  const done = () => [drawer.close(), changed()];
  const submit = () => write(name, entry, { delete: true }).then(done);
  const remove = () => ask({ title: "Delete key", action: "Delete key", kind: "danger", submit },
    h("p", "The key ", preview(entry, "key"), " will be deleted. This cannot be undone."));
  const file = `${name}-${entry.version}`;
  const drawer = dialog("drawer", `Key of ${name}`, facts([["Version", integer(entry.version)]]),
    viewer("Key", entry, "key", file), viewer("Value", entry, "value", file),
    h("footer", button("Delete", remove, "danger"), button("Edit", () => edit(name, entry, done))));
}

function showTable(page, name) {
  const stats = h(".stats");
  const status = h("span.muted", { role: "status" });
  const more = button("Load more");
  const changed = () => [find(), page.refresh()];
  const table = new Table([
    column("Key", (row) => row.key, (text, row) => preview(row, "key")),
    numeric("Version", (row) => row.version),
    { ...column("Value", (row) => row.value, (text, row) => preview(row, "value")), kind: "wide" },
  ], { filter: "Filter the loaded keys", tools: [status, more], none: ["No keys"],
    open: (entry) => showEntry(name, entry, changed) });
  const index = select("index", []);
  const form = h("form.toolbar", field("Search by", index), field("Prefix", input("prefix")),
    field("From", input("first")), field("Before", input("end")),
    field("Order", select("backward", [[0, "Ascending"], [1, "Descending"]])),
    h("button", "Search"));
  const actions = [button("View topic", () => go("topics", name)),
    button("Add key", () => edit(name, null, changed), "primary")];
  page.show({ title: name, parent: ["Tables", "tables"], actions },
    stats, h(".stack", card(null, form), table.element));

  let latest = null;
  function find() {
    const query = (latest = { ...valuesOf(form), limit: BATCH_KEYS });
    const rows = [];
    const load = (after) => page.attempt(async () => {
      more.hidden = true;
      const { entries, next } = await page.get(path("tables", name, "keys"), { ...query, after });
      if (query !== latest) return;
      rows.push(...entries);
      table.update(rows, Infinity);
      fill(status, plural(rows.length, "key"));
      Object.assign(more, { hidden: next == null, onclick: () => load(next) });
    });
    load();
  }
  form.onsubmit = (event) => [event.preventDefault(), find()];
  find();

  page.poll(async () => {
    const topic = await page.get(path("topics", name));
    const [health, tone] = healthOf(topic);
    const usage = topic.online < topic.partition_count ? {} : await page.get(path("tables", name));
    patch(stats, stat("Health", health, null, tone), stat("Keys", integer(usage.keys)),
      stat("Memory", bytes(usage.memory_bytes), `of ${bytes(usage.memory_bytes_max)}`),
      stat("Size on disk", bytes(topic.bytes)), stat("Partitions", integer(topic.partition_count)));
    patch(index, h("option", { value: "" }, "Key"),
      topic.table && indexNames(topic).map((value) => h("option", { value }, `Index ${value}`)));
  });
}

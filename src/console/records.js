// SPDX-License-Identifier: Apache-2.0
// The record browser, and the form that produces a record.
import { events, get, send } from "./api.js";
import { badge, button, card, fill, h, patch, path, toast } from "./dom.js";
import { ask, field, input, select, showChosen, valuesOf } from "./form.js";
import { plural, time } from "./format.js";
import { preview, showRecord } from "./payload.js";
import { column, numeric, Table } from "./table.js";

const BATCH_RECORDS = 50;
const KEPT_RECORDS_MAX = 1000;
const PARTITIONS_MAX = 64; // Searched at once.
const HELD_MS = 2000; // The live tail mentions a transaction that has been open this long.
const TYPING_MS = 300; // The live tail follows a changed search after this pause in typing.
const KEY_ADVICE =
  "Type the whole key exactly as it is shown. In JSON, keep the order of the fields.";
const MODES =
  [["newest", "Newest records"], ["oldest", "Oldest records"], ["offset", "From an offset"],
  ["time", "From a time"], ["key", "With a key"], ["text", "With a text in the value"],
  ["header", "With a header"]];

export const partitionInput = (placeholder, value = "") =>
  input("partition", { type: "number", min: 0, placeholder, value });

/** Return a link to the records of a partition from `offset` on, which also opens the first. */
export const recordLink = (text, { topic, partition, offset }) => h("a", { href:
  `#/${path("topics", topic)}/records?${
    new URLSearchParams({ mode: "offset", offset, partition, open: 1 })}` }, text);

/** Put the search that the form's `values` describe into the URL, without loading the page again. */
function showInUrl(values) {
  const query = new URLSearchParams(Object.entries(values).filter(([, value]) => value !== ""));
  if (values.mode === "newest") query.delete("mode");
  // The URL may be opened in another time zone.
  if (values.time) query.set("time", new Date(values.time).toISOString());
  history.replaceState(null, "", `${location.hash.split("?")[0]}${query.size ? "?" : ""}${query}`);
}

/** The inverse of showInUrl. */
function fillFromUrl(form, query) {
  for (const name of ["offset", "key", "text", "header", "partition"]) {
    form.elements[name].value = query.get(name) ?? "";
  }
  const date = new Date(query.get("time") ?? NaN);
  form.elements.time.valueAsNumber = date - date.getTimezoneOffset() * 60000;
  const mode = query.get("mode");
  const isComplete = MODES.some(([name]) => name === mode) && form.elements[mode]?.value !== "";
  form.elements.mode.value = isComplete ? mode : "newest";
}

/** Return the parameters with which the node selects records, out of the form's values. */
const filterOf = ({ key, text, header }) => ({ key, text, header });

/** Yield the records of one partition, oldest first. `from` has the offset or the time. */
async function* readForward(read, from, filter) {
  for (let isEnd = false; !isEnd;) {
    const found = await read({ ...from, ...filter, limit: BATCH_RECORDS });
    yield* found.records;
    from = { offset: found.offset_next };
    isEnd = found.is_end;
  }
}

/** Yield the records of one partition, newest first. */
async function* readBackward(read, { start, committed }) {
  for (let end = committed, span = BATCH_RECORDS; end > start;) {
    const first = Math.max(start, end - span);
    const found = [];
    for await (const record of readForward(read, { offset: first })) {
      if (record.offset < end) found.push(record);
      if (record.offset >= end - 1) break;
    }
    yield* found.reverse();
    span = found.length > 0 ? BATCH_RECORDS : 2 * span; // Skip the gaps that compaction leaves.
    end = first;
  }
}

/** Merge `readers` by timestamp, in ascending order if `sign` is 1 and descending if it is -1. */
async function* merge(readers, sign) {
  const heads = await Promise.all(readers.map(async (reader) => (await reader.next()).value));
  while (heads.some(Boolean)) {
    const next = heads.filter(Boolean)
      .reduce((a, b) => (sign * (b.timestamp_ms - a.timestamp_ms) < 0 ? b : a));
    yield next;
    const index = heads.indexOf(next);
    heads[index] = (await readers[index].next()).value;
  }
}

const choose = (topic, partition) =>
  topic.partitions.filter((row) => !partition || row.partition === +partition);

/** Return a note if any of `partitions` has a transaction that has been open for over `ms`. */
function transactionNote(partitions, ms) {
  const count = partitions.filter((row) => row.open_transaction_ms > ms).length;
  if (count === 0) return "";
  return ` · an open transaction holds back later records of ${plural(count, "partition")}`;
}

/** Return a note if a search or a tail has skipped the `gaps` that the node reported. */
function gapNote(gaps) {
  const count = gaps.reduce((sum, gap) => sum + gap.offset_next - gap.offset, 0);
  const deleted = ` · skipped ${plural(count, "offset")} whose records were deleted`;
  const isLost = gaps.some((gap) => gap.reason === "lost");
  return (count > 0 ? deleted : "") + (isLost ? " · a partition has lost its last records" : "");
}

/** Start the search that the form's `values` describe. Return its records, a caveat, and a list
 * that collects its gaps. */
async function search(name, values, signal) {
  const topic = await get(path("topics", name), {}, signal);
  const chosen = choose(topic, values.partition);
  if (chosen.length === 0) throw new Error(`Topic ${name} has no partition ${values.partition}.`);
  const filled = chosen.filter((row) => row.committed > Math.max(row.start, values.offset ?? 0));
  const gaps = [];
  const readers = filled.slice(0, PARTITIONS_MAX).map((row) => {
    async function read(query) {
      const route = path("topics", name, "partitions", row.partition, "records");
      const found = await get(route, query, signal);
      gaps.push(...found.gaps);
      return found;
    }
    const from = values.time
      ? { time: +new Date(values.time) } : { offset: values.offset ?? row.start };
    return values.mode === "newest"
      ? readBackward(read, row) : readForward(read, from, filterOf(values));
  });
  const offline = chosen.filter((row) => row.committed == null).length;
  const omitted = filled.length - readers.length;
  const caveat = (offline > 0 ? ` · skipped ${plural(offline, "offline partition")}` : "") +
    (omitted > 0 ? ` · did not search ${plural(omitted, "more partition")}; choose one` : "") +
    transactionNote(chosen, 0);
  return { results: merge(readers, values.mode === "newest" ? -1 : 1), caveat, gaps };
}

/** Fill `content` with the browser for topic `name`. */
export function records(page, content, name) {
  const status = h("span.muted", { role: "status" });
  const more = button("Load more");
  const table = new Table([
    column("Timestamp", (row) => row.timestamp_ms, time),
    numeric("Partition", (row) => row.partition),
    numeric("Offset", (row) => row.offset),
    column("Key", (row) => row.key, (text, row) => preview(row, "key")),
    { ...column("Value", (row) => row.value, (text, row) => preview(row, "value")), kind: "wide" },
  ], { filter: "Filter the loaded records", tools: [status, more], open: showRecord,
    none: ["No records"] });
  const live = button("Live tail", () => (live.ariaPressed === "true" ? stop("Stopped") : tail()));
  const form = h("form.toolbar",
    field("Show", select("mode", MODES)),
    field("Offset", input("offset", { type: "number", min: 0, required: true })),
    field("Local time", input("time", { type: "datetime-local", step: 1, required: true })),
    field("Key", input("key", { required: true })),
    field("Text (case-sensitive)", input("text", { required: true })),
    field("Header", input("header", { required: true, placeholder: "name, or name=value" })),
    field("Partition", partitionInput("All")),
    h("button", "Search"), live);
  fillFromUrl(form, page.query);
  showChosen(form, "mode", ["offset", "time", "key", "text", "header"]);
  content.append(card(null, form), table.element);

  let current = new AbortController();
  page.signal.addEventListener("abort", () => current.abort());

  let tailed = null; // The form's values for the running live tail, as JSON.
  let typing = null;

  /** End the current search or tail, and return the signal for the next one. */
  function stop(message) {
    table.options.none = ["No records", valuesOf(form).key && KEY_ADVICE];
    current.abort();
    current = new AbortController();
    fill(status, message);
    fill(live, "Live tail").ariaPressed = "false";
    more.hidden = true;
    return current.signal;
  }

  /** Like page.attempt, but a failure also ends the search. */
  const attempt = (signal, task) => page.attempt(() => task().catch((error) => {
    if (!signal.aborted) stop("Failed");
    throw error;
  }));

  function find(opensFirst = false) {
    const signal = stop("Searching…");
    const rows = [];
    let found = null;
    const load = () => attempt(signal, async () => {
      more.onclick = null;
      found ??= await search(name, valuesOf(form), signal);
      const wanted = rows.length + BATCH_RECORDS;
      for (let next; rows.length < wanted && !(next = await found.results.next()).done;) {
        rows.push(next.value);
      }
      signal.throwIfAborted();
      table.update(rows, Infinity);
      fill(status, plural(rows.length, "record"), found.caveat, h("span.warn", gapNote(found.gaps)));
      if (opensFirst && rows.length > 0) showRecord(rows[0]);
      opensFirst = false;
      Object.assign(more, { hidden: rows.length < wanted, onclick: load });
    });
    load();
  }

  function tail() {
    const signal = stop("Connecting…");
    let rows = [];
    tailed = JSON.stringify(valuesOf(form));
    const { partition, ...values } = valuesOf(form);
    const filter = filterOf(values);
    const title = Object.values(filter).some(Boolean) ? "Live, matches only" : "Live";
    const note = h("span");
    const gaps = [];
    const skipped = h("span.warn");
    async function checkTopic() { // A failure is left to the tail itself to report.
      const topic = await get(path("topics", name), {}, signal).catch(() => null);
      if (!topic) return;
      patch(note, transactionNote(choose(topic, partition), HELD_MS));
      const starts = new Map(topic.partitions.map((row) => [row.partition, row.start]));
      rows = rows.filter((row) => row.offset >= (starts.get(row.partition) ?? 0));
    }
    content.addEventListener("changed", checkTopic, { signal });
    const timers = [setInterval(() => table.update(rows.toReversed()), 250),
      setInterval(checkTopic, HELD_MS)];
    signal.onabort = () => timers.forEach(clearInterval);
    fill(live, "Stop tail").ariaPressed = "true";
    attempt(signal, async () => {
      const route = path("topics", name, "tail");
      for await (const list of events(route, { partition, ...filter }, signal)) {
        if (!note.isConnected) fill(status, badge(title, "good"), note, skipped);
        for (const data of list) {
          if (data.error) throw new Error(data.error.message);
          ("value" in data ? rows : gaps).push(data);
        }
        patch(skipped, gapNote(gaps));
        rows.splice(0, rows.length - KEPT_RECORDS_MAX);
      }
      throw new Error("The live tail was disconnected. Start it again.");
    });
  }

  /** Restart a running live tail if the form no longer says what it shows. */
  function followForm() {
    const isLive = live.ariaPressed === "true" && !page.signal.aborted;
    if (isLive && JSON.stringify(valuesOf(form)) !== tailed) tail();
  }

  form.onsubmit = (event) => [event.preventDefault(), showInUrl(valuesOf(form)), find()];
  form.onchange = followForm;
  form.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(followForm, TYPING_MS);
  };
  content.addEventListener("changed", () => live.ariaPressed === "true" || find());
  find(page.query.has("open"));
  return () => {};
}

/** Show the form that produces a record to `topic`, and then call `done`. */
export function produce(topic, done) {
  async function submit({ key, partition, value, encoding, headers, keyFormat, schema, message }) {
    if (encoding === "json") JSON.parse(value);
    const record = {
      key: key || null, value: encoding === "null" ? null : value,
      value_encoding: encoding === "base64" ? encoding : undefined,
      headers: headers.split(/\r?\n/).filter(Boolean).map((line) => {
        const [name, ...rest] = line.split("=");
        return { key: name, value: rest.join("=") };
      }),
    };
    const receipt = await send("POST", path("topics", topic, "records"),
      { partition: partition ? +partition : undefined, records: [record],
        key_schema: keyFormat === "schema" ? "latest" : undefined,
        value_schema: encoding === "schema" ? schema || "latest" : undefined,
        value_message: message || undefined });
    toast(`Produced to partition ${receipt.partition} at offset ${receipt.offset}. ` +
      `It is on the disks of ${plural(receipt.replicas_durable, "replica")}.`);
    done();
  }
  const encodings = [["text", "Text"], ["json", "JSON"], ["schema", "JSON, encoded with a schema"],
    ["base64", "Binary, in Base64"], ["null", "Null (tombstone)"]];
  const format = select("encoding", encodings);
  const schemaFields = [
    field("Schema", input("schema", { placeholder: `Latest of ${topic}-value` }),
      "A subject or an id."),
    field("Protobuf message", input("message", { placeholder: "The first" }))];
  format.onchange = () => schemaFields.forEach((one) => (one.hidden = format.value !== "schema"));
  format.onchange();
  ask({ title: `Produce to ${topic}`, action: "Produce", submit },
    field("Key", input("key", { placeholder: "None" })),
    field("Key format",
      select("keyFormat", [["text", "Text"], ["schema", `JSON, encoded with ${topic}-key`]])),
    field("Partition", partitionInput("Automatic")),
    field("Value", h("textarea", { name: "value", rows: 7, spellcheck: false })),
    field("Value format", format), schemaFields,
    field("Headers", h("textarea", { name: "headers", rows: 2 }), "One name=value per line."));
}

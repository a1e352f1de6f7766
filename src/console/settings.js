// SPDX-License-Identifier: Apache-2.0
// A topic's settings: one table describes them for display and for the form that changes them.
import { send } from "./api.js";
import { h, path, toast } from "./dom.js";
import { ask, field, input, select } from "./form.js";

/** A kind of setting that is a whole number of one of `units`, largest first. 0 is `zero`. */
function quantity(units, example, zero = "0") {
  const show = (value) => {
    const [unit, size] = Object.entries(units).find(([, size]) => value % size === 0);
    return value === 0 ? zero : `${value / size} ${unit}`.trim();
  };
  const parse = (text, label) => {
    const [, number, unit] = text.match(/^(\d+(?:\.\d+)?) *([a-z]*)$/i) ?? [];
    const value = text === zero || text === "0" ? 0 : Math.round(number * units[unit]);
    if (!Number.isNaN(value)) return value;
    throw new Error(`${label}: cannot read "${text}". Write, for example, ${example}.`);
  };
  return { show, parse };
}

const choice = (...choices) => ({ choices, show: String, parse: String });
const number = quantity({ "": 1 }, "3");
const size = (zero) =>
  quantity({ TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 1024, B: 1 }, "512 MiB", zero);
const duration = (zero) =>
  quantity({ d: 864e5, h: 36e5, min: 6e4, s: 1e3, ms: 1 }, "7 d or 30 min", zero);

const GROUPS = Object.entries({
  "Partitions and replicas": [
    ["partition_count", "Partitions", number, "Can grow later, but not shrink."],
    ["replication_factor", "Replication factor", number, "Replicas of each partition."],
    ["write_quorum", "Write quorum", number, "Replicas that must have a record."],
    ["read_quorum", "Read quorum", number, "Replicas that a quorum read asks."],
  ],
  Storage: [
    ["sync", "Sync policy", choice("always", "batch", "os"),
      "Only always acknowledges after fsync."],
    ["sync_interval_ms", "Sync interval", duration(), "The longest delay for batch and os."],
    ["compression", "Compression", choice("none", "gzip", "snappy", "lz4", "zstd")],
    ["segment_bytes", "Segment size", size()],
  ],
  Retention: [
    ["retention_ms", "Retention time", duration("unlimited"), "Such as 7 d, or unlimited."],
    ["retention_bytes", "Retention size", size("unlimited"), "Per partition, such as 10 GiB."],
    ["cleanup_policy", "Cleanup policy", choice("delete", "compact", "compact,delete")],
  ],
  Compaction: [
    ["min_compaction_lag_ms", "Minimum compaction lag", duration()],
    ["max_compaction_lag_ms", "Maximum compaction lag", duration("unlimited")],
    ["tombstone_retention_ms", "Tombstone retention", duration()],
    ["dirty_percent", "Dirty percentage", number, "Uncompacted share that starts a compaction."],
  ],
});

/** Return the title and the [label, value] pairs of each group of settings. */
export const describeSettings = (topic) => GROUPS.map(([title, settings]) =>
  [title, settings.map(([key, label, kind]) => [label, kind.show(topic[key])])]);

/** Show the form that alters `topic`, or creates one if it is null. Then call `done(name)`. */
export function editSettings(topic, done) {
  const current = (key, kind) => (topic ? kind.show(topic[key]) : "");
  const control = (key, kind) => (kind.choices
    ? select(key, topic ? kind.choices : [["", "Default"], ...kind.choices], current(key, kind))
    : input(key, { value: current(key, kind), placeholder: "Default" }));
  const groups = GROUPS.map(([title, settings], index) =>
    h("details", { open: index === 0 }, h("summary", title), h(".fields",
      settings.map(([key, label, kind, help]) => field(label, control(key, kind), help)))));

  // Send only what the user changed, so that the cluster chooses the rest, such as the quorums.
  async function submit(values) {
    const changes = Object.fromEntries(GROUPS.flatMap(([, settings]) => settings)
      .filter(([key, , kind]) => ![current(key, kind), ""].includes(values[key].trim()))
      .map(([key, label, kind]) => [key, kind.parse(values[key].trim(), label)]));
    const name = topic?.topic ?? values.topic;
    if (topic) await send("PATCH", path("topics", name), changes);
    else await send("POST", "topics", { topic: name, ...changes });
    toast(topic ? `Saved the settings of ${name}.` : `Created topic ${name}.`);
    done(name);
  }
  ask({ title: topic ? `Edit ${topic.topic}` : "Create topic", action: topic ? "Save" : "Create",
    submit },
    !topic && h("p", field("Name", input("topic", { required: true }))), groups);
}

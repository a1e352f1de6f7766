// SPDX-License-Identifier: Apache-2.0
// A topic's settings, and the form that changes them. The OpenAPI document lists the settings.
import { get, send } from "./api.js";
import { facts, h, path, toast } from "./dom.js";
import { ask, field, input, select } from "./form.js";

/** The units of each kind of quantity, largest first, and an example. */
const UNITS = {
  bytes: [{ TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 1024, B: 1 }, "512 MiB"],
  ms: [{ d: 864e5, h: 36e5, min: 6e4, s: 1e3, ms: 1 }, "7 d or 30 min"],
};
const UNLIMITED = ["-1", "9223372036854775807"];
const DELETING_SETTINGS =
  ["cleanup.policy", "retention.ms", "retention.bytes", "remote.log.delete.on.disable"];
const COUNTS = [
  ["partition_count", "Partitions", "Can grow later, but not shrink."],
  ["replication_factor", "Replication factor", "Replicas of each partition."],
];

/** The title and the settings of each group. Those without an effect come last. */
let groups = null;

/** Fetch the list of settings, unless that is done. describeSettings needs it. */
export async function loadSettings() {
  if (groups) return;
  const { properties } = (await get("openapi.json")).components.schemas.TopicConfigs;
  const all = Object.entries(properties).map(([name, schema]) => ({ name, ...schema }));
  groups = [...new Set(all.map((setting) => setting["x-group"]))]
    .map((title) => [title, all.filter((setting) => setting["x-group"] === title)]);
}

/** Return the API's `text` for `setting` as people write it. */
function show(setting, text) {
  const [units] = UNITS[setting["x-unit"]] ?? [];
  if (units && UNLIMITED.includes(text)) return "unlimited";
  if (!units || !(text > 0) || !Number.isSafeInteger(Number(text))) return text;
  const [unit, size] = Object.entries(units).find(([, size]) => text % size === 0);
  return `${text / size} ${unit}`;
}

/** The inverse of show(). A number needs a unit, lest "7" or "0" delete records at once. */
function parse(setting, text) {
  const [units, example] = UNITS[setting["x-unit"]] ?? [];
  if (!units || text < 0) return text;
  if (text === "unlimited") return setting.default < 0 ? UNLIMITED[0] : UNLIMITED[1];
  const [, number, unit] = text.match(/^(\d+(?:\.\d+)?) *([a-z]*)$/i) ?? [];
  const value = Math.round(number * units[unit]);
  if (!Number.isNaN(value)) return String(value);
  throw new Error(`${setting.name}: cannot read "${text}". Write, for example, ${example}.`);
}

function describe(topic, setting) {
  const { name } = setting;
  if (!(name in topic.configs)) {
    return h("span.muted", `${show(setting, topic.default_configs[name]) || "none"} (default)`);
  }
  const note = topic.configs_without_effect.includes(name) ? " (no effect)" : "";
  return h("strong", show(setting, topic.configs[name]) + note);
}

/** Return the title and the [label, value] pairs of each group of settings. */
export const describeSettings = (topic) => [
  ["Partitions and replicas", COUNTS.map(([key, label]) => [label, String(topic[key])])],
  ...groups.map(([title, settings]) =>
    [title, settings.map((setting) => [setting.name, describe(topic, setting)])]),
];

/** Show the form that alters `topic`, or creates one if it is null. Then call `done(name)`. */
export async function editSettings(topic, done) {
  await loadSettings();
  const current = (setting) => show(setting, topic?.configs[setting.name] ?? "");
  function control(setting) {
    const inherited = topic?.default_configs[setting.name];
    const placeholder = inherited ? `Default (${show(setting, inherited)})` : "Default";
    return setting.enum
      ? select(setting.name, [["", placeholder], ...setting.enum.filter(Boolean)], current(setting))
      : input(setting.name, { value: current(setting), placeholder });
  }
  const counts = COUNTS.map(([key, label, help]) => field(label,
    input(key, { type: "number", value: topic?.[key] ?? "", placeholder: "Default" }), help));
  const sections = groups.map(([title, settings]) => h("details", h("summary", title), h(".fields",
    settings.map((setting) => field(setting.name, control(setting), setting.description)))));

  // Send only what the user changed. A field that was cleared returns to its default.
  function changesOf(values) {
    const changes = { configs: {} };
    for (const [key] of COUNTS) {
      if (values[key] && Number(values[key]) !== topic?.[key]) changes[key] = Number(values[key]);
    }
    for (const setting of groups.flatMap(([, settings]) => settings)) {
      const text = values[setting.name].trim();
      if (text === current(setting)) continue;
      changes.configs[setting.name] = text ? parse(setting, text) : null;
    }
    return changes;
  }

  function preview(values) {
    const { configs } = changesOf(values);
    const changed = groups.flatMap(([, settings]) => settings)
      .filter(({ name }) => topic && name in configs && DELETING_SETTINGS.includes(name));
    return changed.length > 0 && [
      facts(changed.map((setting) => [setting.name, `From ${current(setting) || "the default"} ` +
        `to ${values[setting.name].trim() || "the default"}`])),
      h("p", "If the new settings keep fewer records, the others are deleted, a whole segment at a time. " +
        "A partition can exceed a size limit by one segment, and existing segments keep their size. " +
        "Changing the settings back does not restore any records.")];
  }

  async function submit(values) {
    const changes = changesOf(values);
    const name = topic?.topic ?? values.topic;
    if (topic) await send("PATCH", path("topics", name), changes);
    else await send("POST", "topics", { topic: name, ...changes });
    toast(topic ? `Saved the settings of ${name}.` : `Created topic ${name}.`);
    done(name);
  }
  ask({ title: topic ? `Edit ${topic.topic}` : "Create topic", action: topic ? "Save" : "Create",
    preview, submit },
    !topic && h("p", field("Name", input("topic", { required: true }))), counts, sections);
}

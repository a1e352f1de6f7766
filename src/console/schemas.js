// SPDX-License-Identifier: Apache-2.0
// The subjects of the schema registry: their versions, what each version changed, and the topics
// that use them.
import { registry } from "./api.js";
import { badge, card, facts, fill, h, link, patch, path, stat } from "./dom.js";
import { field, select } from "./form.js";
import { integer } from "./format.js";
import { go } from "./page.js";
import { indentJson, printable } from "./payload.js";
import { column, numeric, Table } from "./table.js";

const DIFF_CELLS_MAX = 4_000_000; // Beyond this, a changed region is shown as wholly replaced.
const typeOf = (row) => ({ PROTOBUF: "Protobuf", JSON: "JSON Schema" })[row.schemaType] ?? "Avro";

export const schemas = (page, subject) => (subject ? showSubject(page, subject) : list(page));

/** Return the topic whose keys or values have the schemas of `subject`, by the usual naming. */
const topicOf = (subject, topics) =>
  topics.find(({ topic }) => subject === `${topic}-key` || subject === `${topic}-value`)?.topic;

const topicLink = (topic) => topic && link(topic, "topics", topic);

function list(page) {
  const table = new Table([
    column("Subject", (row) => row.subject, (subject) => link(subject, "schemas", subject)),
    column("Type", (row) => typeOf(row)),
    numeric("Latest version", (row) => row.version),
    numeric("Id", (row) => row.id, String),
    column("Topic", (row) => row.topic, topicLink),
  ], {
    filter: "Filter subjects", open: (row) => go("schemas", row.subject),
    none: ["No schemas", "Confluent's serializers add them, and so does pyralog schema register."],
  });
  page.show({ title: "Schemas" }, table.element);
  page.poll(async () => {
    const [latest, { topics }] = await Promise.all(
      [registry("schemas", { latestOnly: true }, page.signal), page.get("topics")]);
    table.update(latest.map((row) => ({ ...row, topic: topicOf(row.subject, topics) })));
  }, 10_000);
}

const linesOf = ({ schemaType, schema }) =>
  (schemaType === "PROTOBUF" ? schema.trimEnd() : indentJson(schema)).split("\n");

/** Return the lines of `after` and the removed ones of `before`, each as [" ", "+" or "-", text]. */
function diff(before, after) {
  const isSame = (a, b) => a.replace(/,$/, "") === b.replace(/,$/, "");
  let first = 0;
  while (first < before.length && first < after.length && isSame(before[first], after[first])) {
    first++;
  }
  const [old, now] = [before.slice(first), after.slice(first)];
  const lines = after.slice(0, first).map((text) => [" ", text]);
  if (old.length * now.length > DIFF_CELLS_MAX) {
    return [...lines, ...old.map((text) => ["-", text]), ...now.map((text) => ["+", text])];
  }
  // common[i][j] is the length of the longest common subsequence of old[i...] and now[j...].
  const common = Array.from({ length: old.length + 1 }, () => new Uint32Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) {
      common[i][j] = isSame(old[i], now[j])
        ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  for (let i = 0, j = 0; i < old.length || j < now.length;) {
    const isLeft = i < old.length && j < now.length;
    if (isLeft && isSame(old[i], now[j])) lines.push([" ", now[j++]]), i++;
    else if (isLeft ? common[i + 1][j] >= common[i][j + 1] : i < old.length) {
      lines.push(["-", old[i++]]);
    } else lines.push(["+", now[j++]]);
  }
  return lines;
}

function showDifference(before, after) {
  const tags = { " ": "span", "+": "ins", "-": "del" };
  return h("pre.diff", diff(linesOf(before ?? after), linesOf(after))
    .map(([sign, text]) => h(tags[sign], `${sign} ${printable(text)}\n`)));
}

async function showSubject(page, subject) {
  const read = (route, query) => registry(route, query, page.signal);
  const stats = h(".stats");
  const form = h("form.toolbar");
  const details = h("");
  page.show({ title: subject, parent: ["Schemas", "schemas"] }, stats, card(null, form, details));

  const [numbers, config, mode, { topics }] = await Promise.all([
    read(path("subjects", subject, "versions")),
    read(path("config", subject), { defaultToGlobal: true }),
    read(path("mode", subject), { defaultToGlobal: true }), page.get("topics")]);
  const choices = numbers.toReversed().map((number) => [`${number}`, `Version ${number}`]);
  const chosen = page.query.get("version") ?? choices[0][0];
  const previous = choices.find(([number]) => +number < +chosen)?.[0] ?? "";
  fill(form, field("Show", select("shown", choices, chosen)),
    field("Compare with", select("base", [["", "Nothing"], ...choices], previous)));
  patch(stats, stat("Versions", integer(numbers.length)),
    stat("Compatibility", config.compatibilityLevel), stat("Mode", mode.mode));

  async function show() {
    const version = (name) => form.elements[name].value &&
      read(path("subjects", subject, "versions", form.elements[name].value));
    const [shown, base] = await Promise.all([version("shown"), version("base")]);
    const owners = await read(path("schemas", "ids", shown.id, "subjects"));
    const users = [...new Set(owners.map((name) => topicOf(name, topics)).filter(Boolean))];
    const references = (shown.references ?? []).map((one) => h("",
      h("a", { href: `#/${path("schemas", one.subject)}?version=${one.version}` }, one.name)));
    fill(details, facts([["Id", `${shown.id}`], ["Type", badge(typeOf(shown))],
      ["Topics", users.length > 0 ? users.map((topic) => h("", topicLink(topic))) : "None"],
      ["Refers to", references.length > 0 ? references : "Nothing"]]),
    showDifference(base || null, shown));
  }
  form.onchange = () => page.attempt(show);
  await show();
}

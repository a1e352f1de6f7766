// SPDX-License-Identifier: Apache-2.0
// Shows a record's key, value and headers as JSON, text or hex. Their contents are untrusted.
import { badge, button, dialog, facts, fill, h } from "./dom.js";
import { bytes, integer, time } from "./format.js";

const PREVIEW_CHARACTERS = 200;
const SHOWN_BYTES_MAX = 64 * 1024;
const INDENT_MAX = 32;

const hex = (byte) => byte.toString(16).padStart(2, "0");
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
const isBinary = (record, part) => record[`${part}_encoding`] === "base64";

/** Escape control characters and those that reverse the direction of the text around them. */
export const printable = (text) => text.replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu,
  (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Return one line that shows the start of record[part], where `part` is "key" or "value". */
export function preview(record, part) {
  if (record[part] == null) return h("code.muted", "null");
  const start = record[part].slice(0, PREVIEW_CHARACTERS);
  if (!isBinary(record, part)) return h("code", printable(start));
  return [badge("binary"), h("code", [...fromBase64(start)].map(hex).join(" "))];
}

function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = [...data.subarray(at, at + 16)];
    const text = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "."));
    const address = at.toString(16).padStart(8, "0");
    lines.push(`${address}  ${row.map(hex).join(" ").padEnd(49)}${text.join("")}\n`);
  }
  return lines.join("");
}

/** Indent and color valid JSON. Works on the tokens, because parsing would round large numbers. */
function prettyJson(text) {
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[^\s"{}[\],:]+|\S/g);
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") return depth++, token + newline();
    if (token === "}" || token === "]") return depth--, newline() + token;
    if (token === "," || token === ":") return token + (token === "," ? newline() : " ");
    const kind = tokens[index + 1] === ":" ? "key" : token[0] === '"' ? "string" : "literal";
    return h(`span.json-${kind}`, printable(token));
  });
}

/** Return valid JSON as indented text. */
export const indentJson = (text) => h("", prettyJson(text)).textContent;

function isJson(text) {
  try {
    return JSON.parse(text) !== undefined;
  } catch {
    return false;
  }
}

/** Return the elements that show record[part]. A download is saved as `file`. */
export function viewer(title, record, part, file) {
  if (record[part] == null) return [h("h2", title), h("pre.muted", "null")];
  const data = isBinary(record, part)
    ? fromBase64(record[part]) : new TextEncoder().encode(record[part]);
  const shown = data.subarray(0, SHOWN_BYTES_MAX);
  const text = new TextDecoder().decode(shown);
  const formats =
    { JSON: () => prettyJson(text), Text: () => printable(text), Hex: () => hexDump(shown) };
  if (!isJson(text)) delete formats.JSON;

  const output = h("pre");
  const choose = (format) => {
    fill(output, formats[format]());
    choices.forEach((choice) => (choice.ariaPressed = choice.textContent === format));
  };
  const choices = Object.keys(formats).map((format) => button(format, () => choose(format)));
  const download = button("Download", () => {
    const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
    h("a", { href, download: `${file}.${part}` }).click();
    URL.revokeObjectURL(href);
  });
  choose(isBinary(record, part) ? "Hex" : Object.keys(formats)[0]);
  const size = shown.length < data.length
    ? `first ${bytes(shown.length)} of ${bytes(data.length)}` : bytes(data.length);
  const [schema, problem] = [record[`${part}_schema_id`], record[`${part}_error`]];
  const note = schema ? `${size} as JSON, decoded with schema ${schema}` : size;
  return [h("header", h("h2", title, " ", h("small", note)), h(".segments", choices, download)),
    problem && h("p.problem", `Cannot decode this ${part}: ${problem}.`), output];
}

export function showRecord(record) {
  const file = `${record.topic}-${record.partition}-${record.offset}`;
  dialog("drawer", `Record ${integer(record.offset)} of ${record.topic}-${record.partition}`,
    facts([["Partition", record.partition], ["Offset", integer(record.offset)],
      ["Timestamp", time(record.timestamp_ms)]]),
    viewer("Key", record, "key", file), viewer("Value", record, "value", file),
    record.headers?.length > 0 && [h("h2", "Headers"), h(".pairs",
      facts(record.headers.map((header) => [preview(header, "key"), preview(header, "value")])))]);
}

// SPDX-License-Identifier: Apache-2.0
// Formats numbers for display. A missing value is shown as a dash.

const orDash = (format) => (value) => (value == null || Number.isNaN(value) ? "–" : format(value));
const digits = (value) => String(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));

/** Format in the largest of `units`, which are [size, suffix] pairs, that the value reaches. */
const scaled = (units) => orDash((value) => {
  const [size, suffix] = units.findLast(([size]) => Math.abs(value) >= size) ?? units[0];
  return digits(value / size) + suffix;
});

const grouping = new Intl.NumberFormat("en-US");
export const integer = orDash(grouping.format);
export const count = scaled([[1, ""], [1e3, "k"], [1e6, "M"], [1e9, "G"]]);
export const bytes = scaled(["B", "KiB", "MiB", "GiB", "TiB"].map((u, n) => [1024 ** n, ` ${u}`]));
export const percent = orDash((share) => `${digits(Math.round(1000 * share) / 10)}%`);
export const nanoseconds = scaled([[1, " ns"], [1e3, " µs"], [1e6, " ms"], [1e9, " s"],
  [60e9, " min"], [3600e9, " h"], [86400e9, " d"]]);
export const milliseconds = orDash((value) => nanoseconds(value * 1e6));
export const perSecond = (format) => orDash((value) => `${format(value)}/s`);
export const plural = (number, noun) => `${integer(number)} ${noun}${number === 1 ? "" : "s"}`;

/** Format milliseconds since 1970 in local time, as "2026-12-28 09:30:00.250". */
export const time = orDash((ms) => {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60e3);
  return Number.isNaN(+local) ? String(ms) : local.toISOString().replace("T", " ").slice(0, -1);
});

/** Turn "write_quorum" into "Write quorum". */
export const label = (name) => name[0].toUpperCase() + name.slice(1).replaceAll("_", " ");

export const sum = (rows, pick) => rows.reduce((total, row) => total + (pick(row) ?? 0), 0);
/** Like `sum`, but the result is unknown if one of the values is. */
export const total = (rows, pick) =>
  (rows.some((row) => pick(row) == null) ? null : sum(rows, pick));
export const max = (rows, pick) => rows.reduce((most, row) => Math.max(most, pick(row) ?? 0), 0);

// SPDX-License-Identifier: Apache-2.0
// The charts of the last 15 minutes. Each node keeps its own samples, taken at the same wall-clock
// times. The console fetches the new ones and combines them over the nodes.
import { tryNode } from "./api.js";
import { Chart, WINDOW_MS } from "./chart.js";
import { h } from "./dom.js";
import { bytes, count, max, nanoseconds, percent, perSecond, sum } from "./format.js";

const histories = new Map(); // The samples of each node, oldest first.

// The nodes of `pyralog dev` share a process, whose CPU time and memory must be counted once.
const sumByProcess = (samples, pick) =>
  sum([...new Map(samples.map((sample) => [sample.process, sample])).values()], pick);

// Percentiles cannot be added up, so the latency charts show the slowest node.
const percentiles = (name) =>
  ({ p50: `${name}_p50_ns`, p99: `${name}_p99_ns`, "p99.9": `${name}_p999_ns` });

const CHARTS = [
  ["Throughput", perSecond(bytes), sum,
    { Produced: "written_bytes_per_s", Consumed: "read_bytes_per_s" }],
  ["Produce latency", nanoseconds, max, percentiles("write")],
  ["Consumer lag", count, sum, { Records: "group_lag_records" }],
  ["Records produced", perSecond(count), sum, { Records: "written_records_per_s" }],
  ["WAL fsync latency", nanoseconds, max, percentiles("fsync")],
  ["Replication lag", nanoseconds, max, { "Slowest follower": "replication_lag_ns" }],
  ["Requests", perSecond(count), sum,
    { Produce: "writes_per_s", Fetch: "reads_per_s", "Failed produce": "write_errors_per_s" }],
  ["CPU", percent, sumByProcess, { "Share of one core": "cpu_cores" }],
  ["Memory", bytes, sumByProcess, { Resident: "memory_bytes" }],
];

/** Fetch the new samples of `node`. Return the time of its latest one, or null if it has none. */
async function fetchSamples({ node, address, is_up }) {
  const known = histories.get(node) ?? [];
  const fresh = is_up && await tryNode(node, "history", { since_ms: known.at(-1)?.time_ms });
  if (!fresh) return null;
  const process = `${address.replace(/:\d+$/, "")} ${fresh.pid}`;
  const samples = known.concat(fresh.samples.map((sample) => ({ ...sample, process })));
  const latest = samples.at(-1)?.time_ms;
  histories.set(node, samples.filter(({ time_ms }) => time_ms >= latest - WINDOW_MS));
  return latest ?? null;
}

export class HistoryCharts {
  #moments = []; // Pairs of a time and the samples that the nodes took at that time.

  constructor(signal) {
    this.signal = signal;
    this.charts = CHARTS.map(([title, format, , series]) =>
      new Chart(title, Object.keys(series), format, signal, format(0).includes("B")));
    this.element = h(".grid", this.charts.map((chart) => chart.element));
  }

  /** Return the latest value of the sample field `key`, combined over the nodes. */
  latest(key, combine = sum) {
    return this.#moments.length > 0 ? valueOf(this.#moments.at(-1)[1], key, combine) : null;
  }

  async update(nodes) {
    const ends = (await Promise.all(nodes.map(fetchSamples))).filter((end) => end !== null);
    if (ends.length === 0 || this.signal.aborted) return;
    // Stop at the last time that every live node has sampled. Later sums would be too small.
    const end = Math.min(...ends);
    const samples = nodes.flatMap(({ node }) => histories.get(node) ?? [])
      .filter(({ time_ms }) => time_ms <= end && time_ms >= end - WINDOW_MS);
    this.#moments = [...Map.groupBy(samples, ({ time_ms }) => time_ms)].sort(([a], [b]) => a - b);
    CHARTS.forEach(([, , combine, series], index) =>
      this.charts[index].update(this.#moments.map(([ms, taken]) =>
        [ms, ...Object.values(series).map((key) => valueOf(taken, key, combine))])));
  }
}

function valueOf(samples, key, combine) {
  const known = samples.filter((sample) => sample[key] != null);
  return known.length > 0 ? combine(known, (sample) => sample[key]) : null;
}

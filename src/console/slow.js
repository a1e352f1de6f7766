// SPDX-License-Identifier: Apache-2.0
// The slow logs of all nodes, with the time that each request spent in each stage.
import { tryNode } from "./api.js";
import { badge, dialog, facts, h, meter, patch, stat, tabs } from "./dom.js";
import { bytes, integer, label, max, nanoseconds, percent, sum, time } from "./format.js";
import { slowQueries } from "./sql.js";
import { column, numeric, Table } from "./table.js";

const VIEWS = { latest: "Latest", top: "Top by total time", sql: "SQL" };
const STAGE_COLORS = {
  decode: "#94a3b8", queue: "#eab308", checksum: "#84cc16", append: "#10b981", wal_write: "#f9a86b",
  fsync: "#f26b1d", replication: "#3b82f6", commit: "#a855f7", read: "#06b6d4", execute: "#ec4899",
  prepare: "#6366f1", markers: "#14b8a6", response: "#64748b",
};

const stageName = (stage) => label(stage).replace("Wal", "WAL");
const swatch = (stage) => h("i.swatch", { style: { background: STAGE_COLORS[stage] } });
const totalOf = (row) => row.duration_ns ?? row.total_ns;

/** One bar that is divided among the stages. */
const stageBar = (row) => h(".stages", Object.entries(row.stages).map(([stage, ns]) =>
  h("i", { title: `${stageName(stage)}: ${nanoseconds(ns)}`,
    style: { width: `${(100 * ns) / totalOf(row)}%`, background: STAGE_COLORS[stage] } })));

function showEntry(row) {
  const stages = new Table([
    column("Stage", ([stage]) => stage, (stage) => [swatch(stage), stageName(stage)]),
    numeric("Time", ([, ns]) => ns, nanoseconds),
    column("Share", ([, ns]) => ns / totalOf(row), (share) => meter(share, percent(share))),
  ], {});
  const ifAcknowledged = (ns, follower) => (follower.has_acked ? nanoseconds(ns) : "–");
  const followers = new Table([
    column("Follower", (follower) => follower.node, (id, follower) =>
      [`Node ${id} `, !follower.has_acked && badge("Had not acknowledged")]),
    numeric("Acknowledged after", (follower) => follower.duration_ns, ifAcknowledged),
    numeric("WAL write", (follower) => follower.wal_write_ns, ifAcknowledged),
    numeric("Fsync", (follower) => follower.fsync_ns, ifAcknowledged),
  ], {});
  stages.update(Object.entries(row.stages).filter(([, ns]) => ns > 0));
  followers.update(row.followers ?? []);
  dialog("drawer", `${label(row.operation)} ${row.partition}: ${nanoseconds(totalOf(row))}`,
    facts([["Node", row.node], ["Time", row.time_ms && time(row.time_ms)], ["Requests", row.count],
      ["Client", row.client], ["Size", row.bytes && bytes(row.bytes)], ["Trace ID", row.trace_id],
      ["Label", row.label], ["Error", row.error]].filter(([, value]) => value)),
    stageBar(row), stages.element, row.followers?.length > 0 && followers.element);
}

export const slow = (page, view) => (view === "sql"
  ? page.show({ title: "Slow log" }, tabs(VIEWS, view, "slow"), slowQueries(page))
  : slowRequests(page, view));

function slowRequests(page, view) {
  const isTop = view === "top";
  const table = new Table([
    isTop ? numeric("Requests", (row) => row.count) : column("Time", (row) => row.time_ms, time),
    column("Node", (row) => row.node),
    column("Operation", (row) => row.operation,
      (name, row) => badge(name, row.error ? "bad" : "plain")),
    column("Partition", (row) => row.partition, (name) => name || "–"),
    numeric(isTop ? "Total time" : "Duration", totalOf, nanoseconds),
    column("Slowest stage", (row) => row.slowest_stage, (stage, row) =>
      [swatch(stage), stageName(stage),
        row.slowest_follower > 0 && ` to node ${row.slowest_follower}`]),
    column("Stages", totalOf, (ns, row) => stageBar(row)),
  ], {
    filter: "Filter requests", open: showEntry,
    none: ["No slow requests",
      "The setting tracing.slow_request_ms says which requests count as slow."],
  });
  const stats = h(".stats");
  page.show({ title: "Slow log" }, tabs(VIEWS, isTop ? "top" : "latest", "slow"), stats,
    table.element);
  page.poll(async () => {
    const { nodes } = await page.get("cluster");
    const logs = (await Promise.all(nodes.map(({ node, is_up }) =>
      is_up && tryNode(node, "debug/slow")))).filter(Boolean);
    const rows = logs.flatMap((log) =>
      log[isTop ? "top" : "latest"].map((row) => ({ ...row, node: log.node })));
    const threshold = max(logs, (log) => log.threshold_ns);
    patch(stats, stat("Slow requests", integer(sum(logs, (log) => log.count))),
      stat("Slowest",
        nanoseconds(max(logs.flatMap((log) => log.top), (row) => row.max_ns) || null)),
      stat("Threshold", threshold > 0 ? nanoseconds(threshold) : "Off"),
      stat("Nodes reporting", `${logs.length} of ${nodes.length}`, null,
        logs.length < nodes.length ? "warn" : ""));
    table.update(rows.sort((a, b) => (isTop ? b.total_ns - a.total_ns : b.time_ms - a.time_ms)));
  }, 5000);
}

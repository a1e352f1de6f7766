// SPDX-License-Identifier: Apache-2.0
// The list of nodes, and each node's charts, memory, shards, peers and configuration.
import { may, tryNode } from "./api.js";
import { badge, h, link, meter, patch, path, stat, tabs } from "./dom.js";
import { bytes, integer, milliseconds, nanoseconds, percent, sum } from "./format.js";
import { HistoryCharts } from "./history.js";
import { go, needsDescribe } from "./page.js";
import { column, numeric, Table } from "./table.js";

const VIEWS = {
  charts: "Charts", memory: "Memory", internals: "Shards and peers", configuration: "Configuration",
};
const microseconds = (value) => nanoseconds(value * 1e3);
const diskShare = (status) => status && 1 - status.disk_free_bytes / status.disk_total_bytes;

export const nodes = (page, id, view = "charts") => (id ? showNode(page, id, view) : list(page));

function list(page) {
  const state = ({ is_up, status }) =>
    (!is_up ? "Down" : status?.is_ready === false ? "Not ready" : "Up");
  const tones = { Down: "bad", "Not ready": "warn", Up: "good" };
  const table = new Table([
    column("Node", (row) => row.node, (id) => link(`Node ${id}`, "nodes", id)),
    column("State", state,
      (text, row) => [badge(text, tones[text]), row.isController && badge("Controller")]),
    column("Address", (row) => row.address,
      (text, row) => [h("code", text), " ", row.rack && badge(row.rack)]),
    numeric("Leaders", (row) => row.leads),
    numeric("Replicas", (row) => row.replicas),
    numeric("Clients", (row) => row.status?.clients),
    numeric("Memory", (row) => row.status?.memory_bytes, bytes),
    column("Disk", (row) => diskShare(row.status), (share, { status }) => (status
      ? meter(share, `${bytes(status.disk_free_bytes)} free`,
        share > 0.9 ? "bad" : "plain") : "–")),
    numeric("Uptime", (row) => row.status?.uptime_ms, milliseconds),
  ], { filter: "Filter nodes", open: (row) => go("nodes", row.node) });
  const stats = h(".stats");
  page.show({ title: "Nodes" }, stats, table.element);
  page.poll(async () => {
    const cluster = await page.get("cluster");
    const rows = await Promise.all(cluster.nodes.map(async (row) => ({
      ...row, isController: row.node === cluster.controller,
      status: row.is_up ? await tryNode(row.node, "status", { partitions: 0 }) : null,
    })));
    const versions = new Set(rows.flatMap((row) => row.status?.version ?? []));
    patch(stats, stat("Nodes up", `${sum(rows, (row) => row.is_up)} of ${rows.length}`),
      stat("Controller", cluster.controller ? `Node ${cluster.controller}` : "None"),
      stat("Replicas", integer(sum(rows, (row) => row.replicas))),
      stat("Version", [...versions].join(", ")));
    table.update(rows);
  });
}

function showNode(page, id, view) {
  if (!may("describe")) return page.show({ title: `Node ${id}` }, needsDescribe("this node"));
  const stats = h(".stats.with-notes");
  const content = h(".stack");
  const get = (route, parameters) => page.get(`${path("nodes", id)}/${route}`, parameters);
  const profile =
    h("a", { href: `#/profiler?node=${encodeURIComponent(id)}` }, "Profile this node");
  page.show({ title: `Node ${id}`, parent: ["Nodes", "nodes"], actions: profile },
    stats, tabs(VIEWS, view, "nodes", id), content);
  const update = ({ memory, internals, configuration }[view] ?? charts)(page, content, get);
  page.poll(async () => {
    const status = await get("status", { partitions: 0 });
    patch(stats,
      stat("State", status.is_ready ? "Ready" : "Not ready",
        status.unready || status.client_address,
        status.is_ready ? "good" : "warn"),
      stat("Uptime", milliseconds(status.uptime_ms), `Version ${status.version}`),
      stat("Replicas", integer(sum(status.shards, (shard) => shard.partitions)),
        `${integer(sum(status.shards, (shard) => shard.leaders))} are leaders`),
      stat("Clients", integer(status.clients), "Open connections"),
      stat("Disk used", percent(diskShare(status)), `${bytes(status.disk_free_bytes)} free`));
    await update(status);
  }, 2000);
}

// Each view fills `content`, and returns the function that updates it from the node's status.

function charts(page, content) {
  const history = new HistoryCharts(page.signal);
  content.append(history.element);
  return ({ node, client_address }) =>
    history.update([{ node, address: client_address, is_up: true }]);
}

function memory(page, content, get) {
  const largestFirst = (parts) => Object.entries(parts).filter(([, held]) => held > 0)
    .map(([name, held]) => [name.replace("_", " "), held]).sort((a, b) => b[1] - a[1]);
  let budget = 0;
  const share = (held) => meter(held / budget, bytes(held));
  const stats = h(".stats.with-notes");
  const accounts = new Table([
    column("User or address", (row) => row.name ?? row.id),
    column("Holds", (row) => row.bytes, share),
    column("For", (row) =>
      largestFirst(row.uses).map(([use, held]) => `${use} ${bytes(held)}`).join(", ")),
  ], { title: "Largest holders", none: ["No client holds memory"] });
  const uses = new Table([
    column("Use", ([use]) => use),
    column("Memory", ([, held]) => held, share),
  ], { title: "Memory by use" });
  content.append(stats, accounts.element, uses.element);
  return async () => {
    const report = await get("debug/memory");
    const parts = { ...report.uses, ...report.external };
    budget = report.budget_bytes;
    patch(stats, stat("Budget", bytes(budget), "limits.memory"),
      stat("In use", bytes(report.used_bytes), `${bytes(report.resident_bytes)} resident`),
      stat("State", bytes(report.state_bytes), `${bytes(report.state_free_bytes)} more fits`),
      stat("Refusals", integer(report.refusals), "Since the node started"));
    accounts.update(report.accounts);
    uses.update(largestFirst(
      { ...parts, "the node itself": report.used_bytes - sum(Object.values(parts), (n) => n) }));
  };
}

function internals(page, content) {
  const shards = new Table([
    column("Shard", (row) => row.index),
    numeric("Replicas", (row) => row.partitions),
    numeric("Appends", (row) => row.appends),
    numeric("WAL written", (row) => row.flush_bytes, bytes),
    numeric("Fsync p50", (row) => row.flush_us.p50, microseconds),
    numeric("Fsync p99", (row) => row.flush_us.p99, microseconds),
    numeric("Elections", (row) => row.elections),
    column("Write cache", (row) => row.cache_bytes, (used, row) =>
      meter(used / row.cache_bytes_max, `${bytes(used)} of ${bytes(row.cache_bytes_max)}`)),
  ], { title: "Shards, since the node started" });
  const peers = new Table([
    column("Peer", (row) => row.node, (id) => link(`Node ${id}`, "nodes", id)),
    column("State", (row) => row.is_up && row.is_live,
      (isUp) => (isUp ? badge("Connected", "good") : badge("Unreachable", "bad"))),
    column("Address", (row) => row.address, (text) => h("code", text)),
    numeric("Round trip", (row) => row.round_trip_us, microseconds),
    numeric("Sent", (row) => row.bytes_sent, bytes),
    numeric("Queued", (row) => row.bytes_queued, bytes),
    numeric("Connects", (row) => row.connects),
  ], { title: "Peers", none: ["This node has no peers"] });
  content.append(shards.element, peers.element);
  return (status) => {
    shards.update(status.shards.map((shard, index) => ({ ...shard, index })));
    peers.update(status.peers);
  };
}

function configuration(page, content, get) {
  const table = new Table([
    column("Setting", ([key]) => key, (text) => h("code", text)),
    column("Value (sizes in bytes, times in ms)", ([, value]) => JSON.stringify(value),
      (text) => h("code", { title: text }, text)),
  ], { filter: "Filter settings" });
  content.append(table.element);
  return async () => table.update(Object.entries(await get("debug/config")));
}

// SPDX-License-Identifier: Apache-2.0
// The first page: the cluster's state, and its last 15 minutes.
import { may } from "./api.js";
import { badge, h, link, patch, stat } from "./dom.js";
import { bytes, count, integer, max, nanoseconds, perSecond } from "./format.js";
import { verdictOf } from "./health.js";
import { HistoryCharts } from "./history.js";
import { needsDescribe } from "./page.js";
import { healthOf } from "./topics.js";

export function overview(page) {
  const state = h("span");
  const stats = h(".stats.with-notes");
  const connect = h("p.muted.connect");
  const charts = new HistoryCharts(page.signal);
  let cluster = null;
  let report = null;
  page.show({ title: "Overview", actions: state }, connect, stats,
    may("describe") ? charts.element : needsDescribe("the charts"));

  function showStats() {
    const down = cluster.nodes.filter((node) => !node.is_up).length;
    const [text, tone] = healthOf(cluster);
    // Only the leaders of __offsets measure lag, against what the other leaders report.
    const lacksLeader = report?.findings.some(({ kind }) => kind === "no_leader");
    const lag = lacksLeader ? null : charts.latest("group_lag_records");
    const bootstrap = cluster.nodes.map((node) => node.kafka_address).filter(Boolean).slice(0, 3);
    patch(connect, bootstrap.length > 0 &&
      ["Kafka clients connect to ", h("code.address", bootstrap.join(","))]);
    patch(state, h("small", `Cluster ${cluster.cluster.slice(0, 8)} · last 15 minutes\u2003`),
      link(badge(...verdictOf(report)), "health"));
    patch(stats,
      stat("Nodes up", `${cluster.nodes.length - down} of ${cluster.nodes.length}`,
        cluster.controller ? `Controller: node ${cluster.controller}` : "No controller",
        down > 0 ? "bad" : ""),
      stat("Partitions", integer(cluster.partition_count), tone === "good" ? "All online" : text,
        tone === "good" ? "" : tone),
      stat("Produced", perSecond(count)(charts.latest("written_records_per_s")), "Records"),
      stat("Produce p99", nanoseconds(charts.latest("write_p99_ns", max)), "On the slowest node"),
      stat("Consumer lag", count(lag), "Records, all groups"),
      stat("Stored", bytes(cluster.bytes), `${count(cluster.records)} records`));
  }

  async function diagnose() {
    report = await page.get("why").catch(() => null);
    showStats();
  }

  // The charts are polled separately, because listing a large cluster takes much longer.
  page.poll(async () => {
    const isFirst = !cluster;
    cluster = await page.get("cluster");
    showStats();
    if (isFirst) page.poll(() => charts.update(cluster.nodes).then(showStats), 2000);
    if (isFirst && may("describe")) page.poll(diagnose, 5000);
  }, 5000);
}

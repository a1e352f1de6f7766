// SPDX-License-Identifier: Apache-2.0
// The list of topics, and each topic's partitions, replicas and settings.
import { badge, button, card, facts, h, link, patch, path, stat, tabs, toast } from "./dom.js";
import { get, send } from "./api.js";
import { confirmDeletion, input, NO_UNDO, reportRemoval } from "./form.js";
import { bytes, integer, max, milliseconds, sum, total } from "./format.js";
import { consumers } from "./groups.js";
import { go } from "./page.js";
import { produce, records } from "./records.js";
import { describeSettings, editSettings, loadSettings } from "./settings.js";
import { column, numeric, Table } from "./table.js";

const VIEWS = {
  records: "Records", partitions: "Partitions", consumers: "Consumers", settings: "Settings",
};

export const topics = (page, name, view = "records") =>
  (name ? showTopic(page, name, view) : list(page));

/** Return the text and tone that sum up the partitions of a topic or a cluster. */
export function healthOf({ partition_count, online, under_replicated, failing }) {
  if (online < partition_count) return [`${integer(partition_count - online)} offline`, "bad"];
  if (failing > 0) return [`${integer(failing)} failing`, "bad"];
  if (under_replicated > 0) return [`${integer(under_replicated)} under-replicated`, "warn"];
  return ["Healthy", "good"];
}

function list(page) {
  const internal = input("internal", { type: "checkbox", onchange: () => page.refresh() });
  const table = new Table([
    column("Topic", (row) => row.topic, (name) => link(name, "topics", name)),
    column("Health", (row) => healthOf(row)[0], (text, row) => badge(...healthOf(row))),
    numeric("Partitions", (row) => row.partition_count),
    numeric("Replicas", (row) => row.replication_factor),
    numeric("Write quorum", (row) => row.write_quorum),
    column("Cleanup", (row) => row.cleanup_policy, (text) => badge(text)),
    numeric("Records", (row) => row.records),
    numeric("Size", (row) => row.bytes, bytes),
  ], {
    filter: "Filter topics", tools: h("label.muted", internal, "Show internal topics"),
    open: (row) => go("topics", row.topic), none: ["No topics yet", "Create one to get started."],
  });
  const stats = h(".stats");
  const create =
    button("Create topic", () => editSettings(null, (name) => go("topics", name)), "primary");
  page.show({ title: "Topics", actions: create }, stats, table.element);
  page.poll(async () => {
    const rows = (await page.get("topics", { internal: internal.checked ? 1 : null })).topics;
    patch(stats, stat("Topics", integer(rows.length)),
      stat("Partitions", integer(sum(rows, (row) => row.partition_count))),
      stat("Records", integer(total(rows, (row) => row.records))),
      stat("Size", bytes(total(rows, (row) => row.bytes))));
    table.update(rows);
  });
}

function showTopic(page, name, view) {
  const route = path("topics", name);
  const stats = h(".stats");
  const content = h(".stack");
  let topic = null;
  const removalOf = (id) => async () => {
    if ((await page.get(route)).id !== id) {
      throw new Error(`Topic ${name} was deleted and created again. The new one was not deleted.`);
    }
    await send("DELETE", route);
    reportRemoval("topics", `Deleted topic ${name}`,
      `pyralog topic restore --id=${id} ${name.startsWith("-") ? "-- " : ""}${name}`);
  };
  const allRecords = () => (topic.records == null ? "All its records"
    : `All its records (${integer(topic.records)}, ${bytes(topic.bytes)})`);
  const changed = () => {
    content.dispatchEvent(new Event("changed"));
    page.refresh();
  };
  const clear = async () => {
    await clearTopic(name).finally(changed);
    toast(`Cleared topic ${name}.`);
  };
  const clearButton = button("Clear", () => confirmDeletion("topic", name,
    `${allRecords()} will be deleted. Its settings and groups stay. ${NO_UNDO}`, clear, "Clear"), "danger");
  const actions = [
    button("Delete", () => confirmDeletion("topic", name, `${allRecords()} will be deleted. ` +
      "The topic can be restored until storage.delete_grace_ms has passed.", removalOf(topic.id)),
    "danger"),
    clearButton,
    button("Edit settings", () => editSettings(topic, () => page.refresh())),
    button("Produce record", () => produce(name, changed), "primary"),
  ];
  actions.forEach((action) => (action.disabled = true));
  page.show({ title: name, parent: ["Topics", "topics"], actions },
    stats, tabs(VIEWS, view, "topics", name), content);
  const update = ({ partitions, consumers, settings }[view] ?? records)(page, content, name);
  page.poll(async () => {
    if (view === "settings") await loadSettings();
    topic = await page.get(route);
    actions.forEach((action) => (action.disabled = false));
    // The node refuses to trim a topic that is only compacted, which includes every table.
    clearButton.hidden = topic.cleanup_policy === "compact";
    const [health, tone] = healthOf(topic);
    patch(stats, stat("Health", health, null, tone),
      stat("Partitions", integer(topic.partition_count)),
      stat("Write quorum", `${topic.write_quorum} of ${topic.replication_factor}`),
      stat("Records", integer(topic.records)), stat("Size", bytes(topic.bytes)),
      ...remoteStats(topic.partitions.map((partition) => partition.remote)));
    update(topic);
  });
}

/** Delete the records that each partition of topic `name` has now. */
async function clearTopic(name) {
  const { partitions: rows } = await get(path("topics", name));
  const offline = rows.find((row) => row.committed == null);
  if (offline) throw new Error(`Partition ${offline.partition} is offline. Nothing was deleted.`);
  for (const { partition, committed } of rows.filter((row) => row.committed > row.start)) {
    await send("POST", "admin/delete_records", { log: `${name}-${partition}`, offset: committed });
  }
}

/** Sum up a tiered topic. The row of a partition without a leader is undefined. */
function remoteStats(rows) {
  if (!rows.some(Boolean)) return [];
  const age = max(rows, (row) => row?.backlog_ms);
  const isDelayed = rows.some((row) => row?.is_delayed);
  return [stat("In object store", bytes(total(rows, (row) => row?.bytes))),
    stat("Upload backlog", bytes(total(rows, (row) => row?.backlog_bytes)),
      age > 0 ? `${isDelayed ? "Delayed" : "Waiting"} for ${milliseconds(age)}` : null,
      isDelayed ? "warn" : "")];
}

/** Return the text and tone that describe whether `partition` can reach its write quorum. */
function quorumOf(partition, writeQuorum) {
  const voters =
    partition.replicas.filter((replica) => replica.is_up && !replica.is_joining).length;
  const share = `${voters} of ${partition.replicas.length} up`;
  if (!partition.leader) return [`Offline: ${share}`, "bad"];
  if (voters < writeQuorum) return [`No write quorum: ${share}`, "bad"];
  if (partition.is_failing) return [`Failing: ${share}`, "bad"];
  if (voters === partition.replicas.length) return [`Healthy: ${share}`, "good"];
  return [`${voters === writeQuorum ? "At minimum" : "Under-replicated"}: ${share}`, "warn"];
}

function replicaBadge({ node, is_up, is_joining, lag }, leader) {
  const [role, tone] = !is_up ? ["down", "bad"] : is_joining ? ["catching up", "warn"]
    : node === leader ? ["leader", "good.leader"] : ["follower", "plain"];
  const title = `Node ${node}: ${role}${lag > 0 ? `, ${integer(lag)} records behind` : ""}`;
  return Object.assign(badge(is_up && !is_joining ? node : `${node} ${role}`, tone), { title });
}

// Each view fills `content`, and returns the function that updates it from the topic.

function partitions(page, content, name) {
  const table = new Table([
    column("Partition", (row) => row.partition),
    column("Quorum", (row) => row.quorum[0], (text, row) =>
      [badge(...row.quorum), row.is_moving && badge("Moving")]),
    column("Leader", (row) => row.leader, (id) => (id ? link(`Node ${id}`, "nodes", id) : "–")),
    column("Replicas", (row) => row.replicas.map(({ node }) => node).join(" "),
      (text, row) => row.replicas.map((replica) => replicaBadge(replica, row.leader))),
    numeric("Epoch", (row) => row.epoch, String),
    numeric("Start offset", (row) => row.start),
    numeric("Commit offset", (row) => row.committed),
    numeric("Replica lag",
      (row) => (row.leader ? Math.max(...row.replicas.map(({ lag }) => lag ?? NaN)) : null)),
    numeric("Size", (row) => row.bytes, bytes),
  ], {
    filter: "Filter partitions",
    open: (row) => (location.hash = `#/${path("topics", name)}/records?partition=${row.partition}`),
  });
  content.append(table.element);
  return (topic) => table.update(topic.partitions.map((partition) =>
    ({ ...partition, quorum: quorumOf(partition, partition.write_quorum ?? topic.write_quorum) })));
}

function settings(page, content) {
  content.classList.add("settings");
  return (topic) =>
    patch(content, describeSettings(topic).map(([title, pairs]) => card(title, facts(pairs))));
}

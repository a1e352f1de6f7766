// SPDX-License-Identifier: Apache-2.0
// The list of Kafka transactions, and each transaction's client and partitions.
import { send } from "./api.js";
import { badge, button, h, link, patch, path, stat, toast } from "./dom.js";
import { ask } from "./form.js";
import { integer, milliseconds } from "./format.js";
import { go } from "./page.js";
import { column, numeric, Table } from "./table.js";

const toneOf = (state) => ({ CompleteCommit: "good", Ongoing: "warn" })[state] ?? "plain";

export const transactions = (page, id) => (id ? showTransaction(page, id) : list(page));

function list(page) {
  const table = new Table([
    column("Transactional id", (row) => row.transactional_id, (id) => link(id, "transactions", id)),
    column("State", (row) => row.state, (state) => badge(state, toneOf(state))),
    column("Client", (row) => row.client),
    numeric("Partitions", (row) => row.partition_count),
    numeric("Open for", (row) => row.age_ms, milliseconds),
    numeric("Timeout", (row) => row.timeout_ms, milliseconds),
  ], {
    filter: "Filter transactions", open: (row) => go("transactions", row.transactional_id),
    none: ["No open transactions", "Kafka producers with a transactional.id appear here."],
  });
  const stats = h(".stats");
  let showsAll = false;
  const toggle = button("Show idle ids", () => {
    showsAll = !showsAll;
    toggle.textContent = showsAll ? "Hide idle ids" : "Show idle ids";
    page.refresh();
  });
  page.show({ title: "Transactions", actions: [toggle] }, stats, table.element);
  page.poll(async () => {
    const found = await page.get("transactions", { all: showsAll ? "1" : "0" });
    const open = found.transactions.filter((row) => row.age_ms !== null);
    const note = found.is_truncated ? "The list is incomplete. Use pyralog txn list." : null;
    const missing = found.unavailable_coordinators;
    const warnings = missing ? [stat("Unavailable coordinators", integer(missing),
      "Their transactions are not listed.", "warn")] : [];
    patch(stats, stat("Open transactions", integer(open.length), note),
      stat("Oldest", milliseconds(open[0]?.age_ms)), ...warnings);
    table.update(found.transactions);
  });
}

function showTransaction(page, id) {
  const partitions = new Table([
    column("Topic", (row) => row.topic, (topic) => link(topic, "topics", topic)),
    numeric("Partition", (row) => row.partition),
  ], { title: "Partitions", filter: "Filter partitions", none: ["No transaction is open"] });
  const stats = h(".stats");
  async function submit() {
    await send("POST", path("transactions", id, "abort"));
    toast(`Aborted the transaction of ${id}.`);
    page.refresh();
  }
  const abort = button("Abort", () =>
    ask({ title: `Abort the transaction of ${id}`, action: "Abort", kind: "danger", submit },
      h("p", "Its records and offsets will be discarded, and its producer will be fenced. " +
        "If a Flink job still has to commit this transaction, its records are lost.")), "danger");
  page.show({ title: id, parent: ["Transactions", "transactions"], actions: [abort] }, stats,
    partitions.element);
  page.poll(async () => {
    const found = await page.get(path("transactions", id));
    abort.disabled = found.state !== "Ongoing";
    patch(stats, stat("State", found.state, null, toneOf(found.state)),
      stat("Open for", milliseconds(found.age_ms), `Timeout ${milliseconds(found.timeout_ms)}`),
      stat("Producer id", `${found.producer_id}`, `Epoch ${found.producer_epoch}, ${found.client}`));
    partitions.update(found.partitions);
  });
}

// SPDX-License-Identifier: Apache-2.0
// The list of groups, and each group's members, offsets, lag and settings.
import { send } from "./api.js";
import { badge, button, h, link, meter, patch, path, stat, toast } from "./dom.js";
import { ask, confirmDeletion, field, input, reportChange, reportRemoval, select, showChosen }
  from "./form.js";
import { integer, label, max, milliseconds, plural, sum, total } from "./format.js";
import { go } from "./page.js";
import { partitionInput, recordLink } from "./records.js";
import { column, numeric, Table } from "./table.js";

const toneOf = (state) => ({ stable: "good", empty: "plain" })[state] ?? "warn";
const TYPES = { classic: "Classic", consumer: "Consumer", share: "Share (queue)" };
const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";
const known = (number) => (number >= 0 ? number : null);

export const groups = (page, name) => (name ? showGroup(page, name) : list(page));

/** Add to each row its lag as a share of the largest lag. */
function withLagShares(rows) {
  const most = max(rows, (row) => row.lag);
  return rows.map((row) => ({ ...row, share: (known(row.lag) ?? 0) / most }));
}

const lagColumn =
  column("Lag in records", (row) => known(row.lag), (lag, row) => meter(row.share, integer(lag)));

const stuckBadge = ({ stuck_ms }) =>
  stuck_ms > 0 && badge(`Stuck for ${milliseconds(stuck_ms)}`, "bad");

const groupsTable = (none) => new Table([
  column("Group", (row) => row.group, (name) => link(name, "groups", name)),
  column("Type", (row) => TYPES[row.type]),
  column("State", (row) => row.state, (state, row) =>
    [badge(label(state), toneOf(state)), " ", stuckBadge(row)]),
  numeric("Members", (row) => row.members),
  lagColumn,
], {
  filter: "Filter groups", open: (row) => go("groups", row.group),
  none: [none, "A group appears when a consumer joins it or commits an offset."],
});

/** A view of a topic's page: the groups that read `topic`, with their lag in it. */
export function consumers(page, content, topic) {
  const table = groupsTable("No group reads this topic");
  content.append(table.element);
  page.poll(async () => {
    const { groups: rows, unchecked } = await page.get("groups", { topic });
    table.update(withLagShares(rows));
    if (unchecked) throw new Error(`There was no time to check ${plural(unchecked, "more group")}.`);
  });
  return () => {};
}

function list(page) {
  const table = groupsTable("No consumer groups yet");
  const stats = h(".stats");
  page.show({ title: "Consumer groups" }, stats, table.element);
  page.poll(async () => {
    const rows = (await page.get("groups")).groups;
    patch(stats, stat("Groups", integer(rows.length)),
      stat("Members", integer(sum(rows, (row) => row.members))),
      stat("Total lag", integer(total(rows, (row) => known(row.lag)))));
    table.update(withLagShares(rows));
  });
}

/** The members of a share group read the same partitions, so a partition has no owner there. */
function offsetsTable(isShare) {
  return new Table([
    column("Topic", (row) => row.topic, (topic) => link(topic, "topics", topic)),
    numeric("Partition", (row) => row.partition),
    numeric(isShare ? "Start offset" : "Committed offset", (row) => known(row.offset),
      (offset, row) => [stuckBadge(row), " ",
        row.lag > 0 ? recordLink(integer(offset), row) : integer(offset)]),
    numeric("End offset", (row) => known(row.end)),
    lagColumn,
    numeric("Lag in time", (row) => row.lag_ms, (ms) => (ms === 0 ? "0" : milliseconds(ms))),
    ...(isShare ? [] : [column("Member", (row) => row.member, (id) => (id ? h("code", id) : "–"))]),
  ], { title: "Offsets", filter: "Filter partitions",
    none: ["The group has committed no offsets"] });
}

function showGroup(page, name) {
  const route = path("groups", name);
  const tables = [offsetsTable(false), offsetsTable(true)];
  let offsets = tables[0];
  const settings = new Table([
    column("Setting", (row) => row.name, (text) => h("code", text)),
    column("Value", (row) => row.value),
  ], { title: "Settings", none: ["All settings have their defaults"] });
  const change = button("Change a setting", () => changeSetting(page, name));
  const redrive = button("Send dead letters back", () => sendBack(page, name, firstTopic));
  redrive.hidden = change.hidden = settings.element.hidden = true;
  const members = new Table([
    column("Member", (row) => row.member, (id) => h("code", id)),
    column("Client", (row) => row.client),
    column("Host", (row) => row.host, (host) => host || "–"),
    column("Instance", (row) => row.instance, (id) => id || "–"),
  ], { title: "Members", none: ["No consumer is running"] });
  const stats = h(".stats");
  let firstTopic = "";
  let stuck = null; // Of the partitions in which the group is stuck, the one with the oldest record.
  const remove = async () =>
    reportRemoval("groups", `Deleted group ${name}`, (await send("DELETE", route)).undo);
  const actions = [
    button("Delete", () => confirmDeletion("group", name, "Its committed offsets will be " +
      "deleted. You will get the commands that restore them.", remove), "danger"),
    change, redrive,
    button("Reset offsets", () => resetOffsets(page, name, stuck ?? { topic: firstTopic }),
      "primary"),
  ];
  page.show({ title: name, parent: ["Consumer groups", "groups"], actions }, stats, offsets.element,
    members.element, settings.element);
  page.poll(async () => {
    const group = await page.get(route);
    firstTopic = group.partitions[0]?.topic ?? "";
    [stuck] = group.partitions.filter((row) => row.stuck_ms > 0).sort((a, b) => b.lag_ms - a.lag_ms);
    const wanted = tables[group.type === "share" ? 1 : 0];
    if (wanted !== offsets) offsets.element.replaceWith(wanted.element);
    offsets = wanted;
    const state = stuck
      ? stat("State", "Stuck", recordLink(`Record in ${stuck.log}`, stuck), "bad")
      : stat("State", label(group.state), null, toneOf(group.state));
    patch(stats, state,
      stat("Type", TYPES[group.type], group.assignor && `Assignor: ${group.assignor}`),
      stat("Members", integer(group.members.length)),
      stat("Partitions", integer(group.partitions.length)),
      stat("Total lag", integer(total(group.partitions, (row) => (row.offset < 0 ? 0 : row.lag)))));
    offsets.update(withLagShares(group.partitions));
    members.update(group.members);
    // No setting applies to a classic group, and seeing the settings takes another permission.
    const list = group.type !== "classic" &&
      await send("POST", "admin/group_config_list", { group: name }).catch(() => null);
    change.hidden = settings.element.hidden = !list;
    if (list) settings.update(list.rows);
    redrive.hidden = !list || !list.rows.some((row) => row.name === DEAD_LETTER_TOPIC && row.value);
  });
}

function changeSetting(page, group) {
  async function submit({ setting, value }) {
    await send("POST", "admin/group_config_alter", { group, "configs[0].name": setting,
      "configs[0].value": value, "configs[0].action": value ? 0 : 1 });
    toast(`Changed ${setting} of ${group}.`);
    page.refresh();
  }
  ask({ title: `Change a setting of ${group}`, action: "Save", submit },
    field("Setting", input("setting", { required: true }), "Such as share.delivery.count.limit."),
    field("Value", input("value"), "Leave this empty for the default."));
}

function sendBack(page, group, firstTopic) {
  async function submit({ topic }) {
    const result = await send("POST", path("groups", group, "redrive"), { topic });
    const skipped = result.missing === 0 ? ""
      : ` Skipped ${plural(result.missing, "dead letter")} whose record or topic has been deleted.`;
    const summary = `Sent ${plural(result.sent, "record")} back to ${topic}.${skipped}`;
    page.refresh();
    if (result.has_more) throw new Error(`${summary} More are left; send again to continue.`);
    toast(summary);
  }
  ask({ title: `Send the dead letters of ${group} back`, action: "Send back", submit },
    h("p.muted", "The failed records are appended to their topic again, so every group that " +
      "reads it sees them. Those that were already sent back are left out, unless the group " +
      `${group}.redrive.TOPIC, which stores that position, has expired.`),
    field("The records' own topic", input("topic", { value: firstTopic, required: true })));
}

function changesTable({ changes }) {
  const cells = (tag, ...texts) => h("tr", texts.map((text) => h(tag, text)));
  return h("table", h("thead", cells("th", "Partition", "Old offset", "New offset", "Effect")),
    h("tbody", changes.map((row) =>
      cells("td", row.log, integer(row.old_offset), integer(row.offset), row.effect))));
}

function resetOffsets(page, name, suggested) {
  function reset({ topic, partition, to, offset, time, shift }, isDryRun) {
    const targets = { offset: { offset: +offset }, time: { time: +new Date(time) },
      shift: { shift: +shift } };
    return send("POST", path("groups", name, "offsets"), { topic,
      partition: partition ? +partition : undefined, dry_run: isDryRun, ...targets[to] ?? { to } });
  }
  const preview = async (values) => changesTable(await reset(values, true));
  async function submit(values) {
    const result = await reset(values, false);
    reportChange(`Reset the offsets of ${name}`, result.undo, changesTable(result));
    page.refresh();
  }
  const targets = [["", "Choose a position"], ["shift", "Skip or repeat records"],
    ["start", "The oldest record"], ["end", "The end"], ["offset", "An offset"], ["time", "A time"]];
  const form = ask({ title: `Reset the offsets of ${name}`, action: "Preview", preview, submit },
    h("p.muted", "Stop the group's consumers first. They will resume at the new offsets."),
    field("Topic", input("topic", { value: suggested.topic, required: true })),
    field("Partition", partitionInput("All", suggested.partition)),
    field("Reset to", Object.assign(select("to", targets), { required: true })),
    field("Distance", input("shift", { type: "number", value: 1, required: true }),
      "1 skips the next record of one partition. A negative number goes back."),
    field("Offset", input("offset", { type: "number", min: 0, required: true })),
    field("Local time", input("time", { type: "datetime-local", step: 1, required: true })));
  showChosen(form, "to", ["shift", "offset", "time"]);
}

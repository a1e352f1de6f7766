// SPDX-License-Identifier: Apache-2.0
// Users with their tokens and quotas, and ACLs.
import { may, send } from "./api.js";
import { badge, button, dialog, h, path, tabs, toast } from "./dom.js";
import { ask, confirmDeletion, field, input, NO_UNDO, select } from "./form.js";
import { bytes, integer, label, perSecond } from "./format.js";
import { column, numeric, Table } from "./table.js";

const VIEWS = { users: "Users", tokens: "Tokens", acls: "ACLs" };
const QUOTAS = [["produce_bytes", "Produce", bytes], ["fetch_bytes", "Fetch", bytes],
  ["requests", "Request", integer]];
const OPERATIONS = ["read", "write", "describe", "create", "delete", "alter", "describe-configs",
  "alter-configs", "cluster-action", "idempotent-write", "all"];

export function users(page, view = "users") {
  // Return a function that sends one change, and then shows its effect.
  const change = (method, segments, message) => async (body) => {
    const result = await send(method, path(...segments), body);
    toast(message);
    page.refresh();
    return result;
  };
  const [table, create, load] = ({ tokens, acls }[view] ?? list)(page, change);
  page.show({ title: "Users", actions: may("alter") && create }, tabs(VIEWS, view, "users"),
    table.element);
  page.poll(async () => table.update(await load()));
}

// Each view returns its table, the button that adds a row, and the function that loads the rows.

/** A column of buttons. Table keeps a cell that looks unchanged, so the title names the row. */
const actions = (buttons) => numeric("", () => "", (text, row) => may("alter") &&
  h("span.segments", { title: row.title ?? row.name },
    Object.entries(buttons).map(([name, action]) => button(name, () => action(row)))));

const userField = (help) => field("User", input("user", { required: true }), help);
const passwordField = () => field("Password",
  input("password", { type: "password", autocomplete: "new-password", required: true }));

function list(page, change) {
  const load = async () => (await page.get("users")).users;
  const setPassword = (user, password) =>
    change("PUT", ["users", user, "password"], `Set the password of ${user}.`)({ password });
  async function add({ user, password }) {
    if ((await load()).some((row) => row.name === user && row.mechanisms.length > 0)) {
      throw new Error(`User ${user} already has a password.`);
    }
    await setPassword(user, password);
  }
  const editQuotas = ({ name, quotas = {} }) => ask({
    title: name ? `Quotas of ${name}` : "Set quotas", action: "Save",
    submit: ({ user = name, ...rates }) =>
      change("PATCH", ["users", user, "quotas"], `Saved the quotas of ${user}.`)(
        Object.fromEntries(Object.entries(rates).map(([key, rate]) => [key, +rate]))),
  }, !name && userField("* sets the default for all users."),
  QUOTAS.map(([key]) => field(`${label(key)} per second`,
    input(key, { type: "number", min: 0, value: quotas[key] ?? "", placeholder: "Not set" }))));
  const table = new Table([
    column("User", (row) => row.name, (name) => (name === "*" ? "* (all users)" : name)),
    column("Password", (row) => (row.mechanisms.length > 0 ? "Set" : "None"),
      (text) => badge(text, text === "Set" ? "good" : "plain")),
    numeric("Tokens", (row) => row.tokens.length),
    numeric("ACLs", (row) => row.acl_count),
    ...QUOTAS.map(([key, title, format]) => numeric(`${title} quota`, (row) => row.quotas[key],
      (rate) => (rate ? perSecond(format)(rate) : "–"))),
    actions({
      Password: ({ name }) => ask({ title: `Set the password of ${name}`, action: "Save",
        submit: ({ password }) => setPassword(name, password) }, passwordField()),
      Quotas: ({ name }) =>
        page.attempt(async () => editQuotas((await load()).find((row) => row.name === name))),
      Delete: ({ name }) =>
        confirmDeletion("user", name,
          `Its password, tokens, quotas and ACLs will be deleted. ${NO_UNDO}`,
          change("DELETE", ["users", name], `Deleted user ${name}.`)),
    }),
  ], { filter: "Filter users",
    none: ["No users yet", "A new user may do nothing until an ACL allows it."] });
  const create = () =>
    ask({ title: "Create user", action: "Create", submit: add }, userField(), passwordField());
  return [table,
    [button("Set quotas", () => editQuotas({})), button("Create user", create, "primary")], load];
}

function tokens(page, change) {
  async function submit({ user, name }) {
    const { token } = await change("POST", ["users", user, "tokens"], `Created ${name}.`)({ name });
    dialog("modal", `Token ${name} of ${user}`,
      h("p", "Copy the token now. It cannot be shown again."), h("pre", token));
  }
  const table = new Table([
    column("User", (row) => row.user),
    column("Token", (row) => row.name),
    actions({ Delete: ({ user, name }) =>
      confirmDeletion("token", name, `Clients that use it will be disconnected. ${NO_UNDO}`,
        change("DELETE", ["users", user, "tokens", name], `Deleted token ${name}.`)) }),
  ], { filter: "Filter tokens", none: ["No tokens", "A token has the permissions of its user."] });
  const create = () => ask({ title: "Create token", action: "Create", submit }, userField(),
    field("Name of the token", input("name", { required: true })));
  return [table, button("Create token", create, "primary"), async () =>
    (await page.get("users")).users.flatMap(({ name: user, tokens }) =>
      tokens.map((name) => ({ user, name, title: `${name} of ${user}` })))];
}

function acls(page, change) {
  const submit = ({ name, ...acl }) => change("POST", ["acls"], "Created the ACL.")(
    acl.resource === "cluster" ? { ...acl, pattern: "literal" } : { ...acl, name });
  const table = new Table([
    column("User", (row) => row.user),
    column("Permission", (row) => row.permission,
      (text) => badge(label(text), text === "allow" ? "good" : "bad")),
    column("Operation", (row) => row.operation),
    column("Resource", (row) => row.resource),
    column("Name", (row) => (row.resource === "cluster" ? "–" : row.name),
      (name, row) => [name, " ", row.pattern === "prefix" && badge("Prefix")]),
    column("Host", (row) => row.host),
    actions({ Delete: ({ title, ...acl }) => ask({ title: "Delete ACL", action: "Delete ACL",
      kind: "danger", submit: () => change("POST", ["acls", "delete"], "Deleted the ACL.")(acl) },
    h("p", title)) }),
  ], { filter: "Filter ACLs", none: ["No ACLs", "Only superusers may do anything."] });
  const create = () => ask({ title: "Create ACL", action: "Create", submit },
    userField("* means all users."), field("Permission", select("permission", ["allow", "deny"])),
    field("Operation", select("operation", OPERATIONS)),
    field("Resource", select("resource", ["topic", "group", "transactional-id", "subject", "cluster"]), "A table is a topic."),
    field("Name", input("name"), "* means all. The cluster needs no name."),
    field("Pattern", select("pattern", ["literal", "prefix"])),
    field("Host", input("host", { value: "*" }), "The client's IP address, or * for any."));
  const describe = ({ user, permission, operation, resource, pattern, name, host }) =>
    `${label(permission)} ${user} to ${operation} ${resource} ${name} (${pattern}, host ${host})`;
  return [table, button("Create ACL", create, "primary"), async () =>
    (await page.get("acls")).acls.map((acl) => ({ ...acl, title: describe(acl) }))];
}

// SPDX-License-Identifier: Apache-2.0
// Navigation, theme, search and keyboard shortcuts. The URL's fragment selects the page, as in
// "#/topics/orders/records?partition=2".
import { get, may, send, session } from "./api.js";
import { dialog, empty, facts, fill, h, icon, link, toast } from "./dom.js";
import { input } from "./form.js";
import { groups } from "./groups.js";
import { health } from "./health.js";
import { showLogin } from "./login.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { go, needsDescribe, Page } from "./page.js";
import { profiler } from "./profiler.js";
import { schemas } from "./schemas.js";
import { slow } from "./slow.js";
import { sql } from "./sql.js";
import { tables } from "./tables.js";
import { topics } from "./topics.js";
import { transactions } from "./transactions.js";
import { users } from "./users.js";

// `open` receives the Page and the remaining path segments. "g" and then `key` goes to the page.
// A restricted page needs the permission to describe the cluster.
const SECTIONS = [
  { name: "overview", title: "Overview", key: "o", open: overview },
  { name: "nodes", title: "Nodes", key: "n", open: nodes },
  { name: "topics", title: "Topics", key: "t", open: topics },
  { name: "tables", title: "Tables", key: "b", open: tables },
  { name: "schemas", title: "Schemas", key: "m", open: schemas },
  { name: "sql", title: "SQL", key: "q", open: sql },
  { name: "groups", title: "Consumer groups", key: "g", open: groups },
  { name: "transactions", title: "Transactions", key: "x", open: transactions },
  { name: "health", title: "Health", key: "h", open: health, isRestricted: true },
  { name: "profiler", title: "Profiler", key: "p", open: profiler, isRestricted: true },
  { name: "slow", title: "Slow log", key: "s", open: slow, isRestricted: true },
];
const SEARCH_RESULTS_MAX = 10;
const find = (selector) => document.querySelector(selector);
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const isAllowed = (section) => !section.isRestricted || may("describe");
let visit = new AbortController();

function route() {
  visit.abort();
  visit = new AbortController();
  document.querySelectorAll("dialog").forEach((element) => element.close());
  find("#menu").ariaExpanded = false;
  const [segments, query] = location.hash.slice(2).split("?");
  const [name, ...rest] = segments.split("/");
  const section = SECTIONS.find((other) => other.name === (name || "overview"));
  fill(find("aside nav"), SECTIONS.filter(isAllowed).map((other) =>
    Object.assign(link([icon(other.name), other.title], other.name),
      { ariaCurrent: other === section ? "page" : null })));

  const page = new Page(find("main"), new URLSearchParams(query), visit.signal);
  page.show({ title: section?.title ?? "Page not found" },
    !section && empty("There is no such page", "Choose one from the menu."));
  if (section && !isAllowed(section)) page.main.append(needsDescribe("this page"));
  else page.attempt(() => section?.open(page, ...rest.map(decodeURIComponent)), "open");
  page.main.focus({ preventScroll: true });
  scrollTo(0, 0);
}

function setTheme(theme) {
  document.documentElement.style.colorScheme = theme;
  const current = theme ?? (prefersDark.matches ? "dark" : "light");
  const other = current === "dark" ? "light" : "dark";
  fill(find("#theme"), icon("theme"), `Use ${other} theme`).onclick = () => {
    localStorage.setItem("theme", other);
    setTheme(other);
  };
}

async function search() {
  const targets = SECTIONS.filter(isAllowed).map(({ title, name }) => [title, "Page", name]);
  const results = h("");
  const box = input("search", { placeholder: "Name of a topic, group or page", ariaLabel: "Name" });
  box.oninput = () => fill(results, targets
    .filter(([title]) => title.toLowerCase().includes(box.value.trim().toLowerCase()))
    .slice(0, SEARCH_RESULTS_MAX)
    .map(([title, kind, ...segments]) => link([title, h("small", kind)], ...segments)));
  const element = dialog("palette", "Go to", box, results);
  results.onclick = () => element.close();
  element.onkeydown = (event) => {
    const stops = [box, ...results.children];
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) stops[stops.indexOf(event.target) + step]?.focus();
    else if (event.key === "Enter" && event.target === box) results.firstChild?.click();
    else return;
    event.preventDefault();
  };
  box.oninput();
  for (const [section, key, kind] of [["topics", "topic", "Topic"], ["groups", "group", "Group"]]) {
    const found = await get(section).catch(() => ({ [section]: [] }));
    found[section].forEach((row) => targets.push([row[key], kind, section, row[key]]));
    found[section].filter((row) => row.table)
      .forEach((row) => targets.push([row[key], "Table", "tables", row[key]]));
    box.oninput();
  }
}

function showShortcuts() {
  const keys = (...names) => names.map((name) => [h("kbd", name), " "]);
  dialog("modal", "Keyboard shortcuts", facts([
    ...SECTIONS.map(({ title, key }) => [title, keys("g", key)]),
    ["Go to a topic or group", keys("Ctrl K")], ["Filter the table", keys("/")],
    ["Enter the table", keys("j")], ["Previous or next row", keys("↑", "↓")],
    ["Previous or next page", keys("←", "→")], ["Open the row", keys("Enter")],
    ["Close a dialog", keys("Esc")], ["This list", keys("?")]]));
}

let previousKey = "";
document.addEventListener("keydown", (event) => {
  const isPlain = !event.ctrlKey && !event.metaKey && !event.altKey;
  const isTyping = event.target.matches("input:not([type=checkbox]), select, textarea");
  const section = previousKey === "g" && SECTIONS.find(({ key }) => key === event.key);
  const shortcuts = isPlain
    ? { "/": () => find(".filter")?.focus(), j: () => find("tbody tr")?.focus(),
      "?": showShortcuts }
    : { k: search };
  const action = section && isPlain ? () => go(section.name) : shortcuts[event.key];
  previousKey = section || isTyping ? "" : event.key;
  if (find("dialog[open], .login")) return;
  if (event.key === "Escape" && isTyping) find("main").focus({ preventScroll: true });
  if (!action || (isTyping && isPlain)) return;
  event.preventDefault();
  action();
});

fill(find("#search"), icon("search"), "Go to", h("kbd", "Ctrl K")).onclick = search;
fill(find("#menu"), icon("menu"), "Menu").onclick = ({ currentTarget: menu }) =>
  (menu.ariaExpanded = menu.ariaExpanded !== "true");
fill(find("#shortcuts"), icon("keyboard"), "Shortcuts").onclick = showShortcuts;
prefersDark.onchange = () => setTheme(localStorage.getItem("theme"));
prefersDark.onchange();
addEventListener("unauthenticated", () => {
  visit.abort();
  prefersDark.onchange = onhashchange = null;
  showLogin();
}, { once: true });

Object.assign(session, await get("session").catch(() => null));
if (session.user) {
  SECTIONS.push({ name: "users", title: "Users", key: "u", open: users, isRestricted: true });
  Object.assign(fill(find("#user"), icon("logout"), h("span", `Log out ${session.user}`)), {
    hidden: false,
    onclick: () => send("DELETE", "session")
      .then(() => location.reload(), (error) => toast(error.message)),
  });
}
if (!visit.signal.aborted) {
  onhashchange = route;
  route();
}

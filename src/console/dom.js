// SPDX-License-Identifier: Apache-2.0
// Builds elements. Every string becomes a text node, so data is never parsed as markup.

/**
 * Create an element, as in h("a.link", {href}, "text"). The properties are optional. Children may
 * be nested arrays; null, undefined and false are skipped.
 */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag || "div");
  if (classes.length > 0) element.className = classes.join(" ");
  if (children[0]?.constructor === Object) {
    const { style, ...properties } = children.shift();
    Object.assign(element, properties);
    Object.assign(element.style, style);
  }
  return fill(element, children);
}

/** Replace the children of `element`. */
export function fill(element, ...children) {
  element.replaceChildren(...children.flat(Infinity).filter((c) => c != null && c !== false));
  return element;
}

/** Like fill, but keep the children that are unchanged, and with them the focus and selection. */
export function patch(element, ...children) {
  const wanted = [...h("", children).childNodes];
  wanted.forEach((child, index) => {
    const old = element.childNodes[index];
    if (!old) element.append(child);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
}

const ICONS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  topics: "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5",
  tables: "M3 5h18v14H3zM3 10h18M3 14.5h18M10 5v14",
  schemas: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8-5 0 0 8-5 8",
  sql: "M3 5h18v14H3zM7 9l3 3-3 3M13 15h4",
  groups: "M9 4a4 4 0 100 8 4 4 0 000-8M2 21c0-7 14-7 14 0M17 4c4 1 4 7 0 8M19 16c2 1 3 3 3 5",
  transactions: "M4 8h16M16 4l4 4-4 4M20 16H4M8 12l-4 4 4 4",
  health: "M12 3l8 3v6c0 5-4 8-8 9-4-1-8-4-8-9V6zM9 12l2 2 4-4",
  profiler: "M12 2c1 5 7 7 7 13a7 7 0 01-14 0c0-2 1-4 2-5 0 2 1 3 2 3 2-3 0-7 3-11z",
  slow: "M12 5a8 8 0 100 16 8 8 0 000-16M12 9v4l3 2M10 2h4",
  users: "M8 10V7a4 4 0 018 0v3M5 10h14v11H5zM12 14v3",
  logout: "M10 4H5v16h5M10 12h11M17 8l4 4-4 4",
  search: "M11 4a7 7 0 100 14 7 7 0 000-14M21 21l-5-5",
  theme: "M20 14A8.5 8.5 0 1110 4a7 7 0 0010 10z",
  keyboard: "M3 6h18v12H3zM7 10h.01M12 10h.01M17 10h.01M8 14h8",
  menu: "M4 6h16M4 12h16M4 18h16",
  close: "M6 6l12 12M18 6L6 18",
};

export function icon(name) {
  const create = (tag) => document.createElementNS("http://www.w3.org/2000/svg", tag);
  const svg = create("svg");
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.appendChild(create("path")).setAttribute("d", ICONS[name]);
  return svg;
}

/** Join path segments, escaping each one. */
export const path = (...segments) => segments.map(encodeURIComponent).join("/");

export const link = (text, ...segments) => h("a", { href: `#/${path(...segments)}` }, text);

export const button = (text, onclick, kind = "") =>
  h("button", { type: "button", className: kind, onclick }, text);

/** `tone` is "good", "warn", "bad" or "plain". */
export const badge = (text, tone = "plain") => h(`span.badge.${tone}`, text);

export const card = (title, ...children) => h("section.card", title && h("h2", title), children);

export const empty = (title, advice) => h(".empty", h("strong", title), advice);

export const notice = (title, advice) => card(null, empty(title, advice));

/** A headline figure. */
export const stat = (label, value, note, tone = "") =>
  h(".stat", h("span", label), h("strong", { className: tone }, value), h("small", note));

/** A list of [name, value] pairs. */
export const facts = (pairs) => h("dl", pairs.map(([k, v]) => h("", h("dt", k), h("dd", v))));

/** A bar that is filled to `share` (0 to 1), followed by `text`. */
export function meter(share, text, tone = "plain") {
  const style = { width: `${Math.min(100, 100 * share || 0).toFixed(1)}%` };
  return h("span.meter", h("span", h(`i.${tone}`, { style })), text);
}

/** Links to the views of one page. `views` maps a path segment to its label. */
export const tabs = (views, current, ...base) =>
  h("nav.tabs", Object.entries(views).map(([name, label]) =>
    Object.assign(link(label, ...base, name), { ariaCurrent: name === current ? "page" : null })));

export function toast(text) {
  const element = document.getElementById("toasts").appendChild(h(".toast", text));
  setTimeout(() => element.remove(), 6000);
}

/** Show a modal dialog. The browser confines the focus to it and closes it on Escape. */
export function dialog(kind, title, ...children) {
  const close = Object.assign(button(icon("close"), () => element.close(), "quiet"),
    { ariaLabel: "Close" });
  const element = h(`dialog.${kind}`, { ariaLabel: title, onclose: () => element.remove() },
    h("header", h("h2", title), close), children);
  document.body.appendChild(element).showModal();
  element.querySelector("input, select, textarea")?.focus();
  return element;
}

// SPDX-License-Identifier: Apache-2.0
// An interactive flame graph, with the callers at the top. Each frame is a button that zooms in.
import { button, fill, h } from "./dom.js";
import { percent } from "./format.js";

const ROW_PIXELS = 22;
const SHARE_MIN = 0.002; // Narrower frames appear only after zooming in.

/** Parse collapsed stacks ("main;run;write 17") into a call tree and totals per function. */
export function parseStacks(text) {
  const frameOf = (name, parent) => ({ name, parent, total: 0, children: new Map() });
  const root = frameOf("all", null);
  const functions = new Map();
  for (const [, stack, digits] of text.matchAll(/^(.+) (\d+)$/gm)) {
    const names = stack.split(";");
    const weight = Number(digits);
    let frame = root;
    root.total += weight;
    for (const name of names) {
      if (!frame.children.has(name)) frame.children.set(name, frameOf(name, frame));
      frame = frame.children.get(name);
      frame.total += weight;
    }
    for (const name of new Set(names)) {
      if (!functions.has(name)) functions.set(name, { name, self: 0, total: 0 });
      functions.get(name).total += weight;
    }
    functions.get(names.at(-1)).self += weight;
  }
  return { root, functions: [...functions.values()].sort((a, b) => b.self - a.self) };
}

/** Functions of one module share the first word of their names, and so their hue. */
function colorOf(name) {
  const hash = (text) => [...text].reduce((sum, c) => (sum * 31 + c.charCodeAt(0)) % 997, 0);
  if (name.startsWith("[")) return "hsl(220 10% 76%)";
  return `hsl(${8 + (hash(name.split("_")[0]) % 40)} 90% ${66 + (hash(name) % 10)}%)`;
}

export class FlameGraph {
  #buttons = new Map();

  constructor(root, format) {
    Object.assign(this, { root, format });
    this.canvas = h(".flame");
    this.detail = h("code.muted");
    this.matches = h("span.muted");
    this.search = h("input.filter", {
      type: "search", placeholder: "Highlight functions", ariaLabel: "Highlight functions",
      oninput: () => this.highlight(this.search.value),
    });
    this.element = h("section.card",
      h("header", h("h2", "Flame graph"), this.matches, this.search,
        button("Reset zoom", () => this.#zoom(root))),
      this.canvas, this.detail);
    this.#zoom(root);
  }

  /** Dim the frames whose names do not contain `text`. */
  highlight(text) {
    const isMatch = (frame) => frame.name.toLowerCase().includes(text.toLowerCase());
    const matched = (frame) => (isMatch(frame) ? frame.total
      : [...frame.children.values()].reduce((sum, child) => sum + matched(child), 0));
    this.search.value = text;
    this.#buttons.forEach((element, frame) => element.classList.toggle("dimmed", !isMatch(frame)));
    fill(this.matches, text && `${percent(matched(this.root) / this.root.total)} match`);
  }

  #zoom(target) {
    const callers = [];
    for (let frame = target.parent; frame; frame = frame.parent) callers.unshift(frame);
    let depthMax = 0;
    const place = (frame, depth, left) => {
      const width = frame.total / target.total;
      if (width < SHARE_MIN) return;
      this.#addFrame(frame, depth, left, width);
      depthMax = Math.max(depthMax, depth);
      for (const child of [...frame.children.values()].sort((a, b) => b.total - a.total)) {
        place(child, depth + 1, left);
        left += child.total / target.total;
      }
    };
    this.#buttons.clear();
    callers.forEach((frame, depth) => this.#addFrame(frame, depth, 0, 1));
    place(target, callers.length, 0);
    fill(this.canvas, [...this.#buttons.values()]).style.height =
      `${(depthMax + 1) * ROW_PIXELS}px`;
    fill(this.detail, "Click a frame to zoom in. The arrow keys move between frames.");
    this.highlight(this.search.value);
    Object.assign(this.#buttons.get(target), { tabIndex: 0 }).focus({ preventScroll: true });
  }

  #addFrame(frame, depth, left, width) {
    const title =
      `${frame.name}: ${this.format(frame.total)}, ${percent(frame.total / this.root.total)}`;
    const describe = () => fill(this.detail, title);
    const style =
      { top: `${depth * ROW_PIXELS}px`, left: `${100 * left}%`, width: `${100 * width}%`,
      background: colorOf(frame.name) };
    this.#buttons.set(frame, h("button", {
      style, title, tabIndex: -1, onfocus: describe, onmouseenter: describe,
      onclick: () => this.#zoom(frame), onkeydown: (event) => this.#onKey(event, frame),
    }, width > 0.015 && frame.name));
  }

  #onKey(event, frame) {
    const childrenOf = (parent) =>
      [...this.#buttons.keys()].filter((other) => other.parent === parent);
    const siblings = childrenOf(frame.parent);
    const moves = {
      ArrowUp: frame.parent, ArrowDown: childrenOf(frame)[0],
      ArrowLeft: siblings[siblings.indexOf(frame) - 1],
        ArrowRight: siblings[siblings.indexOf(frame) + 1],
    };
    if (!(event.key in moves) || event.altKey) return;
    event.preventDefault();
    this.#buttons.get(moves[event.key])?.focus();
  }
}

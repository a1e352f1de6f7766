// SPDX-License-Identifier: Apache-2.0
// One visit to a page. When the user leaves, `signal` aborts, which ends the page's requests and
// polling.
import { get } from "./api.js";
import { fill, h, link, notice, path } from "./dom.js";

export const go = (...segments) => (location.hash = `#/${path(...segments)}`);

export const needsDescribe = (what) => notice("Permission needed",
  `To see ${what}, ask an administrator for an ACL that allows you to describe the cluster.`);

export class Page {
  #problems = new Map();
  #banner = h(".problem", { role: "alert" });
  #polls = [];

  constructor(main, query, signal) {
    Object.assign(this, { main, query, signal });
  }

  /** `parent` is the label and path of the page above. `actions` go next to the title. */
  show({ title, parent, actions }, ...content) {
    document.title = `${title} · Pyralog`;
    fill(this.main,
      h("header", h("h1", parent && h("span", link(...parent), " / "), title), actions),
      this.#banner, content);
  }

  get(route, parameters) {
    return get(route, parameters, this.signal);
  }

  /** Run `task`. If it throws, show the error until a task with the same `key` succeeds. */
  async attempt(task, key = "action") {
    try {
      await task();
      this.#problems.delete(key);
    } catch (error) {
      if (error.name !== "AbortError") this.#problems.set(key, error.message);
    }
    const text = [...new Set(this.#problems.values())].join(" ");
    if (this.#banner.textContent !== text) this.#banner.textContent = text;
  }

  /** Run `task` now, and then every `ms` while the browser tab is visible. */
  async poll(task, ms = 3000) {
    this.#polls.push(task);
    for (let isFirst = true; !this.signal.aborted; isFirst = false) {
      const started = performance.now();
      if (isFirst || !document.hidden) await this.attempt(task, task);
      // Ask a large or busy cluster less often.
      const pause = Math.min(Math.max(ms, 3 * (performance.now() - started)), 10 * ms);
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }

  /** Run the polled tasks now, to show the effect of a change. */
  refresh() {
    this.#polls.forEach((task) => this.attempt(task, task));
  }
}

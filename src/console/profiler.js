// SPDX-License-Identifier: Apache-2.0
// Takes a profile of one node, and shows it as a flame graph and a table of functions.
import { card, fill, h, meter, notice, path } from "./dom.js";
import { FlameGraph, parseStacks } from "./flame.js";
import { field, select, valuesOf } from "./form.js";
import { bytes, nanoseconds, percent, plural } from "./format.js";
import { column, numeric, Table } from "./table.js";

// The key is the profile's name under /debug/pprof.
const KINDS = {
  profile: { title: "CPU time", format: (samples) => plural(samples, "sample") },
  heap: { title: "Memory in use", format: bytes },
  mutex: { title: "Lock waits", format: nanoseconds },
};

export async function profiler(page) {
  const cluster = await page.get("cluster");
  const live = cluster.nodes.filter((row) => row.is_up).map(({ node }) => [node, `Node ${node}`]);
  const start = h("button.primary", "Take profile");
  const form = h("form.toolbar",
    field("Node", select("node", live, page.query.get("node") ?? cluster.served_by)),
    field("Profile",
      select("kind", Object.entries(KINDS).map(([kind, { title }]) => [kind, title]))),
    field("Duration", select("seconds", [1, 5, 10, 30].map((n) => [n, plural(n, "second")]), 5)),
    field("Sampling rate", select("hz", [19, 99, 249].map((n) => [n, `${n} Hz`]), 99)), start);
  const result = h(".stack",
    notice("No profile yet", "Take one to see where a node spends its time or memory."));
  page.show({ title: "Profiler" }, card(null, form), result);

  form.onchange = () => {
    form.elements.seconds.disabled = form.elements.kind.value === "heap";
    form.elements.hz.disabled = form.elements.kind.value !== "profile";
  };
  form.onsubmit = (event) => {
    event.preventDefault();
    const { node, kind, ...parameters } = valuesOf(form);
    start.disabled = true;
    fill(result, notice(null, `Profiling node ${node}…`));
    page.attempt(async () => {
      const route = path("nodes", node, "debug", "pprof", kind);
      const text = await page.get(route, { ...parameters, format: "collapsed" }).finally(() => {
        start.disabled = false;
        fill(result);
      });
      fill(result, report(parseStacks(text), KINDS[kind].format));
      result.querySelector(".flame button")?.focus({ preventScroll: true });
    });
  };
}

function report({ root, functions }, format) {
  if (root.total === 0) return notice("The profile is empty", "Try again under load.");
  const graph = new FlameGraph(root, format);
  const share = (weight) => meter(weight / root.total, percent(weight / root.total));
  const table = new Table([
    column("Function", (row) => row.name, (name) => h("code", name)),
    numeric("Self", (row) => row.self, format),
    column("Share, self", (row) => row.self, share),
    numeric("With callees", (row) => row.total, format),
    column("Share, with callees", (row) => row.total, share),
  ], {
    title: "Functions", filter: "Filter functions",
    open: (row) => [graph.highlight(row.name), graph.search.focus()],
  });
  table.update(functions);
  return [graph.element, table.element];
}

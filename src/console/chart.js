// SPDX-License-Identifier: Apache-2.0
// A time series chart, drawn by dygraphs. Its legend shows the values under the pointer, or else
// the latest ones.
import { fill, h } from "./dom.js";
import { time } from "./format.js";

export const WINDOW_MS = 15 * 60e3;
const COLORS = ["#f26b1d", "#3b82f6", "#a855f7", "#10b981", "#eab308", "#ec4899", "#64748b"];

// A build without dygraphs has an empty file in its place, and shows only the legends.
const HAS_LIBRARY = "Dygraph" in window;
const NO_LIBRARY = "This build has no charts. Install dygraphs, and build Pyralog again.";

// The library's legend needs inline styles, which the Content-Security-Policy forbids.
if (HAS_LIBRARY) Dygraph.PLUGINS = [Dygraph.Plugins.Axes, Dygraph.Plugins.Grid];

// The browser passes every assignment to innerHTML through this policy. Only dygraphs makes any,
// for its axis labels, and those have no tags.
window.trustedTypes?.createPolicy("default", {
  createHTML: (text) => (text.includes("<") ? null : text),
});

export class Chart {
  #graph = null;
  #rows = [];

  /** The chart is destroyed when `signal` aborts. `isBinary` puts grid lines at powers of two. */
  constructor(title, names, format, signal, isBinary = false) {
    Object.assign(this, { names, format, isBinary });
    this.legend = h(".legend");
    this.plot = HAS_LIBRARY
      ? h(".plot", { role: "img", ariaLabel: `Chart: ${title}` })
      : h("small", NO_LIBRARY);
    this.moment = h("small");
    this.element = h("section.card.chart", h("h2", title, this.moment), this.legend, this.plot);
    signal.addEventListener("abort", () => this.#graph?.destroy());
  }

  /** Show `rows`, each of which is [time in ms, one value or null per name]. */
  update(rows) {
    if (rows.length === 0) return;
    this.#rows = rows;
    const end = rows.at(-1)[0];
    const span = Math.min(WINDOW_MS, Math.max(60e3, end - rows[0][0]));
    const peak = Math.max(...rows.map(([, ...values]) => Math.max(...values)));
    const view = { dateWindow: [end - span, end], valueRange: [0, peak > 0 ? peak * 1.15 : 1] };
    if (this.#graph) this.#graph.updateOptions({ file: rows, ...view });
    else if (HAS_LIBRARY) this.#graph = new Dygraph(this.plot, rows, { ...this.#options(), ...view });
    this.#showValues();
  }

  #showValues(at) {
    const row = this.#rows.find(([ms]) => ms === at) ?? this.#rows.at(-1);
    fill(this.moment, at && time(at).slice(11, 19));
    fill(this.legend, this.names.map((name, index) =>
      h("span", h("i.swatch", { style: { background: COLORS[index % COLORS.length] } }), name,
        h("b", this.format(row[index + 1])))));
  }

  #options() {
    const clock = (ms, granularity) =>
      time(+ms).slice(11, granularity < Dygraph.Granularity.MINUTELY ? 19 : 16);
    return {
      labels: ["time", ...this.names], colors: COLORS, strokeWidth: 1.5, labelsKMG2: this.isBinary,
      fillGraph: this.names.length <= 2, fillAlpha: 0.08, axisLabelFontSize: 11,
      gridLineColor: "rgba(128, 128, 140, 0.45)", axisLineColor: "transparent",
      axes: {
        x: { ticker: Dygraph.dateTicker, axisLabelFormatter: clock, drawGrid: false },
        y: { axisLabelFormatter: (y) => (y ? this.format(y) : "0"), axisLabelWidth: 60,
          pixelsPerLabel: 32 },
      },
      interactionModel: {},
      highlightCallback: (event, at) => this.#showValues(at),
      unhighlightCallback: () => this.#showValues(),
    };
  }
}

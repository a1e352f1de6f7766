// SPDX-License-Identifier: Apache-2.0
// The findings of `pyralog why`. The problems are requested separately, so that they appear sooner.
import { badge, button, facts, fill, h, notice } from "./dom.js";
import { plural } from "./format.js";

const DOCTOR_SECONDS = 5;

const finding = (title, tags, details) =>
  h("section.card.finding", h("header", h("h2", title), tags),
    facts(details.filter(([, text]) => text)));

/** Return the text and tone of the verdict in `report`, which is null if it is unknown. */
export function verdictOf(report) {
  if (!report) return ["Health unknown", "plain"];
  const warnings = report.findings.filter((row) => row.is_warning).length;
  const others = report.findings.length - warnings;
  if (!report.is_healthy) return [`Unhealthy: ${plural(others, "problem")}`, "bad"];
  return warnings > 0 ? [`Healthy, ${plural(warnings, "warning")}`, "warn"] : ["Healthy", "good"];
}

function problems({ findings, omitted }) {
  if (findings.length === 0) return notice(badge("Healthy", "good"), "Nothing is broken.");
  return [findings.map(({ kind, what, why, next, is_warning }) =>
    finding(what, badge(kind, is_warning ? "warn" : "bad"),
      [["Cause and effect", why], ["What to do", next]])),
  omitted > 0 && h("p.muted", `${plural(omitted, "more finding")} did not fit.`)];
}

function recommendations({ findings }) {
  const advice = findings.filter(({ source }) => source !== "status");
  if (advice.length === 0) return notice("Nothing to recommend", "No bottleneck was found.");
  return advice.map(({ kind, node, what, why, next, effect }) =>
    finding(what, h("span", node > 0 && badge(`Node ${node}`), badge(kind, "warn")),
      [["Evidence", why], ["Recommended change", next], ["Expected effect", effect]]));
}

export function health(page) {
  const why = h(".stack");
  const doctor = h(".stack");
  const again = button("Check again", check);
  const heading = (title, command) => h("header", h("h2", title), h("code.muted", command));
  page.show({ title: "Health", actions: again }, heading("Problems", "pyralog why"), why,
    heading("Recommendations", "pyralog why --deep"), doctor);

  function examine(element, route, seconds, render) {
    fill(element, notice(null, `Observing the cluster for ${plural(seconds ?? 1, "second")}…`));
    return page.attempt(() => page.get(route, { seconds })
      .finally(() => fill(element)).then((report) => fill(element, render(report))), route);
  }

  async function check() {
    again.disabled = true;
    await Promise.all([examine(why, "why", null, problems),
      examine(doctor, "doctor", DOCTOR_SECONDS, recommendations)]);
    again.disabled = false;
  }
  check();
}

// SPDX-License-Identifier: Apache-2.0
// Labeled controls, and forms in a dialog.
import { button, dialog, fill, h, toast } from "./dom.js";
import { go } from "./page.js";

export const field = (label, control, help) =>
  h("label.field", h("span", label), control, help && h("small", help));

export const input = (name, properties = {}) =>
  h("input", { name, autocomplete: "off", spellcheck: false, ...properties });

/** `choices` is a list of values, or of [value, label] pairs. */
export const select = (name, choices, chosen) =>
  h("select", { name }, choices.map((choice) => {
    const [value, label = value] = [choice].flat();
    return h("option", { value, selected: String(value) === String(chosen) }, label);
  }));

/** Return the values of the enabled controls of `form`, by name. */
export const valuesOf = (form) => Object.fromEntries(new FormData(form));

/** Show only the field of the control that `chooser` names, out of the controls `names`. */
export function showChosen(form, chooser, names) {
  const show = () => names.forEach((name) => {
    const control = form.elements[name];
    control.disabled = control.parentNode.hidden = form.elements[chooser].value !== name;
  });
  form.elements[chooser].addEventListener("change", show);
  show();
}

/**
 * Show a form, and return it. `submit(values)` runs when the user confirms with the button
 * `action`. If it throws, the dialog stays open and shows the error.
 *
 * If `preview(values)` returns a description of the change, the user sees that first, and has to
 * confirm again. Editing the form discards it.
 */
export function ask({ title, action, kind = "primary", preview, submit }, ...fields) {
  const problem = h(".problem", { role: "alert" });
  const effect = h(".preview", { role: "status" });
  const confirm = h(`button.${kind}`, action);
  const form = h("form", h(".fields", fields), effect, problem,
    h("footer", button("Cancel", () => element.close()), confirm));
  const element = dialog("modal", title, form);
  let previewed = null; // The values that `effect` describes, as JSON.
  function showPreview(values, description) {
    previewed = description ? JSON.stringify(values) : null;
    fill(effect, description);
    fill(confirm, description ? "Confirm" : action).className = description ? "danger" : kind;
  }
  form.oninput = () => previewed && showPreview(null, null);
  form.onsubmit = async (event) => {
    event.preventDefault();
    confirm.disabled = true;
    fill(problem);
    try {
      const values = valuesOf(form);
      const description = previewed === JSON.stringify(values) ? null : await preview?.(values);
      if (description) {
        showPreview(values, description);
      } else {
        await submit(values);
        element.close();
      }
    } catch (error) {
      fill(problem, error.message);
    }
    confirm.disabled = false;
  };
  return form;
}

/** Report a change on the current page, with the shell `commands` that undo it, if there are any. */
export function reportChange(title, commands, ...details) {
  if (!commands) return toast(`${title}.`);
  const element = dialog("modal", title, h(".preview", details,
    h("p", "To undo this, run:"), h("pre", commands.trim())),
  h("footer", button("Done", () => element.close(), "primary")));
}

/** Go to the page `section`, and then call reportChange. Navigating closes all dialogs. */
export function reportRemoval(section, title, commands) {
  addEventListener("hashchange", () => reportChange(title, commands), { once: true });
  go(section);
}

export const NO_UNDO = "This cannot be undone.";

/** Ask the user to type `name`, then call `remove`. `consequence` says whether it can be undone. */
export function confirmDeletion(noun, name, consequence, remove, verb = "Delete") {
  const submit = ({ typed }) => {
    if (typed !== name) throw new Error(`The name does not match. Type ${name} to confirm.`);
    return remove();
  };
  ask({ title: `${verb} ${noun} ${name}`, action: `${verb} ${noun}`, kind: "danger", submit },
    h("p", consequence),
    field(`Type the ${noun}'s name to confirm`, input("typed", { required: true })));
}

// SPDX-License-Identifier: Apache-2.0
// Labeled controls, and forms in a dialog.
import { button, dialog, fill, h } from "./dom.js";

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
 */
export function ask({ title, action, kind = "primary", submit }, ...fields) {
  const problem = h(".problem", { role: "alert" });
  const confirm = h(`button.${kind}`, action);
  const form = h("form", h(".fields", fields), problem,
    h("footer", button("Cancel", () => element.close()), confirm));
  const element = dialog("modal", title, form);
  form.onsubmit = async (event) => {
    event.preventDefault();
    confirm.disabled = true;
    try {
      await submit(valuesOf(form));
      element.close();
    } catch (error) {
      fill(problem, error.message);
    }
    confirm.disabled = false;
  };
  return form;
}

/** Ask the user to type `name`, then call `remove`. */
export function confirmDeletion(noun, name, consequence, remove, verb = "Delete") {
  const submit = ({ typed }) => {
    if (typed !== name) throw new Error(`The name does not match. Type ${name} to confirm.`);
    return remove();
  };
  ask({ title: `${verb} ${noun} ${name}`, action: `${verb} ${noun}`, kind: "danger", submit },
    h("p", consequence, " This cannot be undone."),
    field(`Type the ${noun}'s name to confirm`, input("typed", { required: true })));
}

// SPDX-License-Identifier: Apache-2.0
// The login form. The node answers a login with a session cookie, which scripts cannot read.
import { send } from "./api.js";
import { fill, h } from "./dom.js";
import { field, input, valuesOf } from "./form.js";

/** Replace the console with the form. After a login, load the same page again. */
export function showLogin() {
  const problem = h(".problem", { role: "alert" });
  const confirm = h("button.primary", "Log in");
  const form = h("form.card.login",
    h("header", h("h1", "Log in to Pyralog"), h("img", { src: "console/logo.svg", alt: "" })),
    field("User", input("user", { autocomplete: "username" }), "To use a token, leave this empty."),
    field("Password or token",
      input("secret", { type: "password", autocomplete: "current-password", required: true })),
    problem, confirm);
  form.onsubmit = async (event) => {
    event.preventDefault();
    const { user, secret } = valuesOf(form);
    const pair = String.fromCharCode(...new TextEncoder().encode(`${user}:${secret}`));
    const Authorization = user ? `Basic ${btoa(pair)}` : `Bearer ${encodeURI(secret.trim())}`;
    confirm.disabled = true;
    await send("POST", "session", {}, { Authorization }).then(() => location.reload(), (error) =>
      fill(problem, error.status === 401 ? "Wrong user name, password or token." : error.message));
    confirm.disabled = false;
  };
  document.title = "Log in · Pyralog";
  fill(document.body, form);
  form.elements.user.focus();
}

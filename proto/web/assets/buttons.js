// Buttons that call the API, and their dialogs. See src/button.rs.

import { byId, call, element, forced, inputFor, refusal, withId } from "./api.js";
import { refresh } from "./live.js";

/**
 * @typedef {object} Button
 * @property {string} label
 * @property {string} method
 * @property {string} url
 * @property {unknown} body
 * @property {string | null} question
 * @property {import("./api.js").Field[]} fields
 * @property {string | null} next
 * @property {boolean} danger
 */

/** A double click must not send two requests. */
let isSending = false;
let toastTimer = 0;

/** @param {string} text */
function toast(text) {
  byId("toast").textContent = text;
  clearTimeout(toastTimer);
  toastTimer = window.setTimeout(() => byId("toast").replaceChildren(), 3_000);
}

/** @param {Button} button */
function press(button) {
  const fields = button.fields.map(inputFor);
  for (const field of fields) {
    field.show(button.body);
    field.input.required = true;
  }
  const problem = element("div", { role: "alert" });
  const form = element("form", {},
    element("h2", {}, button.label),
    element("p", { id: "question" }, button.question ?? ""),
    ...fields.map((field) => field.label),
    problem,
    element("div", { className: "buttons" },
      element("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
      element("button", { className: button.danger ? "primary danger" : "primary" }, button.label)));
  /** @type {HTMLDialogElement} */
  const dialog = element("dialog", { ariaLabel: button.label, onclose: () => dialog.remove() }, form);
  dialog.setAttribute("aria-describedby", "question");

  function open() {
    if (dialog.open) return;
    document.body.append(dialog);
    dialog.showModal();
    fields[0]?.input.select();
  }

  /** @param {string} url */
  async function send(url) {
    if (isSending) return;
    isSending = true;
    const answer = await call(button.method, url, fields.reduce((body, field) => field.applyTo(body), button.body));
    isSending = false;
    if (!answer.ok) {
      open();
      return problem.replaceChildren(refusal(answer, () => send(forced(button.url))));
    }
    if (button.next) return location.assign(withId(button.next, answer.body.id));
    dialog.close();
    toast(`${button.label}: accepted`);
    refresh();
  }

  form.onsubmit = (event) => {
    event.preventDefault();
    send(button.url);
  };
  if (button.question) open();
  else send(button.url);
}

document.addEventListener("click", ({ target, detail: clicks }) => {
  if (target instanceof HTMLElement && target.dataset.call && clicks < 2) press(JSON.parse(target.dataset.call));
});

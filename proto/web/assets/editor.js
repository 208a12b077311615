// Keeps the inputs and the JSON of a definition equal, and has the server check it. See src/editor.rs.

import { byId, call, details, element, forced, notice, refusal, withId } from "./api.js";
import { APP_LISTS } from "./app-lists.js";
import { inputFor } from "./fields.js";
import { editorFor } from "./lists.js";

/**
 * @type {{existing: string | null, fields: import("./fields.js").Field[], has_app_lists: boolean, preview: string,
 *   method: string, url: string, next: string}}
 */
const editor = JSON.parse(byId("editor").dataset.editor ?? "");
const json = /** @type {HTMLTextAreaElement} */ (byId("json"));
const fields = editor.fields.map(inputFor);
const lists = editor.has_app_lists ? APP_LISTS.map((list) => editorFor(list, compose)) : [];
/** The definition without the changes of `lists`, so that a half-typed row leaves no trace. @type {any} */
let base = {};
let [typing, isSaving, savedText] = [0, false, json.value];

const opened = JSON.parse(json.value);
/** What saving the untouched definition would change. It grows when somebody else changes something. */
const undone = async () => JSON.stringify((await call("POST", editor.preview, opened)).body?.changes);
const undoneAtFirst = editor.existing && undone();

/** @param {Node[]} notices */
const report = (...notices) => byId("verdict").replaceChildren(...notices);

/** @returns {Record<string, unknown> | undefined} The definition, unless the text isn't a JSON object. */
function parse() {
  try {
    const parsed = JSON.parse(json.value.trim());
    if (!(parsed instanceof Object) || Array.isArray(parsed)) throw new Error("A definition is a JSON object.");
    json.ariaInvalid = "false";
    return parsed;
  } catch (error) {
    json.ariaInvalid = "true";
    report(notice("bad", /** @type {Error} */ (error).message));
    return undefined;
  }
}

/** @param {string} unified */
function showDifference(unified) {
  const lines = unified.trimEnd().split("\n").slice(1).map((line) =>
    element(line[0] === "+" ? "ins" : line[0] === "-" ? "del" : "span", {}, line[0] === "@" ? "…" : line));
  byId("difference").replaceChildren(...lines);
}

/** Returns the definition's full id if it can be saved. */
async function check() {
  const [text, definition] = [json.value, parse()];
  if (!definition) return undefined;
  const answer = await call("POST", editor.preview, definition);
  const isOutdated = editor.existing && answer.ok && (await undone()) !== (await undoneAtFirst);
  if (text !== json.value) return undefined;
  if (isOutdated) return report(notice("bad", "This was changed elsewhere meanwhile, and saving would undo that. Reload the page."));
  const wrong = details(answer).map(({ path }) => path.replace(/\((\d+)\)/g, "/$1"));
  for (const { input } of fields) input.ariaInvalid = String(wrong.includes(input.name));
  showDifference("");
  if (!answer.ok) return report(refusal(answer));

  /** @type {{id: string, action: string, diff: string, missing?: string} | undefined} */
  const change = answer.body.changes[0];
  if (!editor.existing && change?.action !== "create") return report(notice("bad", "This id is in use."));
  if (editor.existing && definition.id !== editor.existing) return report(notice("bad", "The id can't be changed."));
  const warnings = answer.warning ? [notice("warn", answer.warning)] : [];
  const valid = notice("good", change ? "The definition is valid." : "Nothing is changed.");
  report(change?.missing ? notice("warn", `This won't work yet: ${change.missing}.`) : valid, ...warnings);
  if (editor.existing && change) showDifference(change.diff);
  return editor.existing ?? change?.id;
}

/** @param {string} url */
async function save(url) {
  if (isSaving) return;
  isSaving = true;
  clearTimeout(typing);
  const id = await check();
  const answer = id && (await call(editor.method, withId(url, id), parse()));
  isSaving = false;
  if (!answer) return;
  if (!answer.ok) return report(refusal(answer, () => save(forced(editor.url))));
  savedText = json.value;
  location.assign(withId(editor.next, id));
}

function checkSoon() {
  clearTimeout(typing);
  typing = window.setTimeout(check, 300);
}

/** Writes the JSON from the inputs. */
function compose() {
  // The user's unfinished JSON isn't overwritten.
  if (!parse()) return;
  const definition = structuredClone(base);
  for (const list of lists) list.applyTo(definition);
  json.value = JSON.stringify(definition, null, 2);
  checkSoon();
}

/** Fills the inputs from the JSON. */
function show() {
  base = parse() ?? base;
  for (const part of [...fields, ...lists]) part.show(base);
}

byId("fields").append(...fields.map((field) => field.label));
byId("lists").append(...lists.map((list) => list.element));
show();

json.oninput = () => {
  show();
  checkSoon();
};
for (const typedIn of fields) {
  typedIn.input.oninput = () => {
    const affected = [typedIn, ...fields.filter((field) => field.input.value)];
    base = affected.reduce((definition, field) => field.complete(definition), typedIn.applyTo(base));
    compose();
  };
}
byId("editor").onsubmit = (event) => {
  event.preventDefault();
  save(editor.url);
};
window.onbeforeunload = (event) => {
  if (json.value !== savedText) event.preventDefault();
};

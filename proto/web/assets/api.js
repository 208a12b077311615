// What buttons and editors share: calls of the API, their errors, and inputs for JSON values.

/** @typedef {{label: string, pointer: string, kind: "text" | "number"}} Field */
/** @typedef {{path: string, errors: string[], hint?: string}} Detail */
/** @typedef {{ok: boolean, body: any, warning?: string | null}} Answer */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, unknown>} properties
 * @param {(Node | string)[]} children Strings become text, never markup.
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties, ...children) {
  const made = document.createElement(tag);
  Object.assign(made, properties);
  made.append(...children);
  return made;
}

/** @param {string} id Of an element that the server always renders. */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {number} millis */
export const sleep = (millis) => new Promise((resolve) => setTimeout(resolve, millis));

/**
 * Browsers refuse relative URLs on a page that was opened as `http://USER:PASSWORD@HOST`.
 * @param {string} path
 */
export const absolute = (path) => location.origin + path;

/**
 * @param {string} method
 * @param {string} path
 * @param {unknown} body
 * @param {AbortSignal} [signal]
 * @returns {Promise<Answer>}
 */
export async function call(method, path, body, signal) {
  const headers = { "Content-Type": "application/json", Accept: "application/json" };
  try {
    const request = { method, headers, signal, body: body === null ? null : JSON.stringify(body) };
    const response = await fetch(absolute(path), request);
    const text = await response.text();
    const isJson = text && response.headers.get("Content-Type")?.includes("json");
    return {
      ok: response.ok,
      body: isJson ? JSON.parse(text) : { message: text || response.statusText },
      warning: response.headers.get("meros-warning"),
    };
  } catch {
    return { ok: false, body: { message: "The server didn't answer." } };
  }
}

/** @type {(tone: string, ...content: (Node | string)[]) => HTMLElement} */
export const notice = (tone, ...content) => element("div", { className: `notice ${tone}` }, ...content);

/** @type {(answer: Answer) => Detail[]} */
export const details = ({ body }) => (Array.isArray(body.details) ? body.details : []);

/**
 * Explains a refusal.
 * @param {Answer} answer
 * @param {() => void} [force] Offered if a running deployment is in the way.
 */
export function refusal(answer, force) {
  if (answer.body.deployments && force) {
    const why = element("p", {}, "A running deployment is changing this app.");
    return notice("warn", why, element("button", { type: "button", onclick: force }, "Replace that deployment"));
  }
  const lines = details(answer).map(({ path, errors, hint }) =>
    element("p", {}, element("code", {}, path === "/" ? "" : `${path} `), hint ?? errors.join("; ")));
  return notice("bad", ...(lines.length ? lines : [answer.body.message]));
}

/** @param {string} url */
export const forced = (url) => `${url}${url.includes("?") ? "&" : "?"}force=true`;

/** @type {(template: string, id: string) => string} */
export const withId = (template, id) => template.replace("{id}", encodeURIComponent(id).replaceAll("%2F", "/"));

/**
 * A copy of `json` with another value at `keys`. Removing a value also removes emptied parents.
 * @type {(json: any, keys: string[], value: unknown) => any}
 */
function replaced(json, [key, ...rest], value) {
  if (key === undefined) return value;
  const inner = replaced(json?.[key], rest, value);
  const entries = Object.entries({ ...json, [key]: inner }).filter(([, kept]) => kept !== undefined);
  if (!entries.length) return undefined;
  return /^\d+$/.test(key) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

/** @param {Field} field */
export function inputFor({ label, pointer, kind }) {
  const keys = pointer.split("/").slice(1);
  const input = element("input", { type: kind, name: pointer, spellcheck: false, autocapitalize: "off" });
  if (kind === "number") Object.assign(input, { min: "0", step: "any" });
  return {
    input,
    label: element("label", { className: kind }, label, input),
    /** @param {any} json */
    show(json) {
      const text = String(keys.reduce((value, key) => value?.[key], json) ?? "");
      // An input drops line breaks, which would damage a script.
      Object.assign(input, { value: text, readOnly: text.includes("\n") });
    },
    /** @param {any} json */
    applyTo(json) {
      const value = kind === "number" ? input.valueAsNumber : input.value;
      return replaced(json, keys, input.value === "" ? undefined : value) ?? {};
    },
  };
}

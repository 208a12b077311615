// The page that every navigation gets in a cluster with sessions. It has no data: it fetches the real page with
// the session's proof, or else asks for a credential. See master/src/front/session.rs.

import { PROOF, byId, call, element, notice, request } from "./api.js";

const form = /** @type {HTMLFormElement} */ (byId("sign-in"));

/** @param {string} text */
const report = (text) => byId("problem").replaceChildren(notice("bad", text));

/** Replaces this page with the real one. Returns false if the session has ended. */
async function load() {
  if (location.pathname === "/sign-in") history.replaceState(null, "", "/");
  const response = await request(location.pathname + location.search);
  if (response.status === 401) return false;
  const text = await response.text();
  if (!response.headers.has("Server-Timing")) {
    // There is no leader at the moment, for instance.
    report(text);
    setTimeout(() => location.reload(), 3_000);
    return true;
  }
  const page = new DOMParser().parseFromString(text, "text/html");
  const scripts = [...page.querySelectorAll("script")];
  document.title = page.title;
  document.body.replaceWith(page.body);
  // Parsed scripts don't run.
  document.querySelector("script")?.replaceWith(...scripts);
  await Promise.all(scripts.map((script) => import(script.src)));
  return true;
}

/** @param {string} text */
const base64 = (text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const [user, secret] = ["user", "secret"].map((name) => String(new FormData(form).get(name)));
  const headers = { Authorization: `Basic ${base64(`${user.trim()}:${user ? secret : secret.trim()}`)}` };
  const response = await request("/session", { method: "POST", headers }).catch(() => null);
  if (!response?.ok) return report((await response?.text()) ?? "The server didn't answer.");
  localStorage.setItem(PROOF, (await response.json()).proof);
  if (!(await load())) report("This browser doesn't keep the session's cookie.");
});

/** Providers return to this path, followed by their name. So none can pass for another. */
const RETURN = "/ui/sign-in/";
/** The key of a sign-in in progress, in this tab's storage. */
const PENDING = "meros-sign-in";

/** @param {string} provider */
async function leaveFor(provider) {
  const redirectUri = location.origin + RETURN + provider;
  const { ok, body } = await call("POST", "/session/authorize", { provider, redirectUri });
  if (!ok) return report(body.message);
  const { state, verifier } = body;
  const page = location.pathname + location.search;
  sessionStorage.setItem(PENDING, JSON.stringify({ state, page, order: { provider, redirectUri, verifier } }));
  location.assign(body.url);
}

/** Exchanges the provider's code for a session. */
async function returnFromProvider() {
  const [here, query] = [location.origin + location.pathname, new URLSearchParams(location.search)];
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", location.origin + (pending?.page ?? "/"));
  if (pending?.state !== query.get("state") || pending.order.redirectUri !== here) {
    return report("This sign-in didn't begin in this tab. Try again.");
  }
  const code = query.get("code");
  if (!code) return report(`The provider refused: ${query.get("error_description") ?? query.get("error")}`);
  const { ok, body } = await call("POST", "/session/token", { ...pending.order, code, cookie: true });
  if (ok) localStorage.setItem(PROOF, body.proof);
  else report(body.message);
}

async function showForm() {
  /** @type {string[]} */
  const providers = (await call("GET", "/session/options", null)).body.providers ?? [];
  const buttons = providers.map((name) =>
    element("button", { type: "button", className: "primary", onclick: () => leaveFor(name) }, `Sign in with ${name}`));
  byId("providers").replaceChildren(...buttons);
  byId("submit").classList.toggle("primary", !buttons.length);
  form.hidden = false;
  (buttons[0] ?? byId("secret")).focus();
}

if (location.pathname.startsWith(RETURN)) await returnFromProvider();
if (!localStorage.getItem(PROOF) || !(await load().catch(() => false))) await showForm();

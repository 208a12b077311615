// The parts of a page that the master adds for its tasks: output, resource use and addresses.

import { byId, lines, request, sleep } from "./api.js";

const [CHARACTERS_MAX, LINE_MAX] = [1 << 20, 1 << 14];
/** Colours and cursor movements of terminals. */
const ESCAPES = /\x1b\[[\d;?]*[A-Za-z]/g;
let following = new AbortController();
/** Of several tasks: how far each was read, and its unfinished line. @type {Map<string, {offset: number, rest: string}>} */
const positions = new Map();
/** The sources that are being shown. @type {Record<string, string | undefined>} */
const shown = {};

/** @type {(log: HTMLElement, text: string) => void} */
function append(log, text) {
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 20;
  if (text) log.append(text.replace(ESCAPES, ""));
  const all = log.textContent ?? "";
  if (all.length > CHARACTERS_MAX) log.textContent = all.slice(-CHARACTERS_MAX / 2);
  if (isAtEnd) log.scrollTop = log.scrollHeight;
}

/**
 * Yields each line of a response as it arrives, or the `message` of a failure.
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<{task?: string, text?: string, offset?: number, ended?: boolean, message?: string}>}
 */
async function* pieces(path, signal) {
  try {
    const response = await request(path, { signal });
    if (!response.ok || !response.body) return yield { message: (await response.text()) || response.statusText };
    for await (const line of lines(response.body)) yield JSON.parse(line);
  } catch {
    yield { message: "The server didn't answer." };
  }
}

/** @param {string | undefined} message */
const report = (message) => Object.assign(byId("log-problem"), { hidden: !message, textContent: message });

/** @type {(log: HTMLElement, file: string, signal: AbortSignal) => Promise<void>} */
async function followOne(log, file, signal) {
  log.replaceChildren();
  let offset = "";
  while (log.isConnected) {
    for await (const piece of pieces(`/ui/task/output${location.search}&file=${file}&offset=${offset}`, signal)) {
      if (signal.aborted) return;
      report(piece.message);
      if (piece.text) append(log, piece.text);
      if (piece.ended) return;
      offset = String(piece.offset ?? offset);
    }
    await sleep(1_000);
  }
}

/** Puts its task's name before each line. @type {(log: HTMLElement, file: string, signal: AbortSignal) => Promise<void>} */
async function followAll(log, file, signal) {
  /** @type {{framework: string, tasks: [string, string][]}} */
  const { framework, tasks } = JSON.parse(byId("outputs").dataset.source ?? "");
  const names = new Map(tasks);
  while (log.isConnected && names.size) {
    const wanted = [...names.keys()].map((id) => ["task", `${positions.get(id)?.offset ?? 0}:${id}`]);
    const query = new URLSearchParams([["framework", framework], ["file", file], ...wanted]);
    for await (const { task, text, offset, ended, message } of pieces(`/ui/tasks/output?${query}`, signal)) {
      if (signal.aborted) return;
      report(message);
      if (!task) continue;
      const position = positions.get(task) ?? { offset: 0, rest: "" };
      const all = (position.rest + (text ?? "")).split("\n");
      const rest = all.pop() ?? "";
      const isFlushed = rest && (ended || rest.length > LINE_MAX);
      append(log, [...all, ...(isFlushed ? [rest] : [])].map((line) => `${names.get(task)} | ${line}\n`).join(""));
      positions.set(task, { offset: offset ?? position.offset, rest: isFlushed ? "" : rest });
      if (ended) names.delete(task);
    }
    await sleep(1_000);
  }
}

/** Shows the end of the chosen file, and what is added to it. */
async function follow() {
  following.abort();
  const { signal } = (following = new AbortController());
  const log = document.getElementById("log");
  if (!log || document.hidden) return;
  const file = document.querySelector("[data-file][aria-pressed=true]")?.getAttribute("data-file") ?? "";
  log.classList.remove("ended");
  await (document.getElementById("outputs") ? followAll : followOne)(log, file, signal);
  if (!signal.aborted) log.classList.add("ended");
}

/** Whether the element `id` has another source than at the last call. @param {string} id */
function hasChanged(id) {
  const [before, now] = [shown[id], document.getElementById(id)?.dataset.source];
  shown[id] = now;
  return now !== undefined && now !== before;
}

async function showAddresses() {
  if (!hasChanged("addresses")) return;
  const answer = await request(shown.addresses ?? "").catch(() => null);
  const [text, place] = [answer?.ok && (await answer.text()), document.querySelector("#addresses > div")];
  if (text && place) place.innerHTML = text;
  else shown.addresses = undefined;
}

/** Use is measured, not reported, so this asks again and again while the task runs. */
async function sampleUsage() {
  for (;;) {
    const usage = document.getElementById("usage");
    if (usage && !document.hidden) {
      const answer = await request(`/ui/task/usage${location.search}`).catch(() => null);
      const text = (await answer?.text().catch(() => "")) ?? "";
      if (answer?.ok) usage.innerHTML = text;
      else usage.textContent = text;
    }
    await sleep(2_000);
  }
}

const buttons = document.querySelectorAll("[data-file]");
for (const button of buttons) {
  button.addEventListener("click", () => {
    for (const other of buttons) other.ariaPressed = String(other === button);
    positions.clear();
    byId("log").replaceChildren();
    follow();
  });
}
document.addEventListener("visibilitychange", follow);
document.addEventListener("refreshed", () => {
  showAddresses();
  if (hasChanged("outputs")) follow();
});
hasChanged("outputs");
follow();
showAddresses();
sampleUsage();

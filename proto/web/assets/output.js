// Follows, searches and downloads the output of one task or of several. See `show::output`.

import { byId, element, lines, request, saveFile, sleep } from "./api.js";

const [CHARACTERS_MAX, LINE_MAX] = [1 << 20, 1 << 14];
/** Colours and cursor movements of terminals. */
const ESCAPES = new RegExp("\x1b" + /\[[\d;?]*[A-Za-z]/.source, "g");
let following = new AbortController();
/** By file and task: how far it was read, and its unfinished line. @type {Map<string, {offset: number, rest: string}>} */
const positions = new Map();
/** What has arrived, also if the search hides it. @type {{file: string, text: string}[]} */
let received = [];
let characters = 0;

const chosenFiles = () => document.querySelector("[data-files][aria-pressed=true]")?.getAttribute("data-files")?.split(" ") ?? [];

/** `null` on the page of one task. @returns {{framework: string, tasks: [string, string][]} | null} */
const source = () => JSON.parse(document.getElementById("outputs")?.dataset.source ?? "null");

/** The lines of a piece that have the searched text. @type {(piece: {file: string, text: string}) => Node[]} */
function found({ file, text }) {
  const wanted = /** @type {HTMLInputElement} */ (byId("log-search")).value.toLowerCase();
  const shown = wanted ? text.split(/(?<=\n)/).filter((line) => line.toLowerCase().includes(wanted)).join("") : text;
  return shown ? [element("span", { className: file }, shown)] : [];
}

function render() {
  byId("log").replaceChildren(...received.flatMap(found));
}

function clear() {
  [received, characters] = [[], 0];
  positions.clear();
  render();
}

/** @type {(file: string, raw: string) => void} */
function append(file, raw) {
  const [log, text] = [byId("log"), raw.replace(ESCAPES, "")];
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 20;
  if (text) received.push({ file, text });
  log.append(...found({ file, text }));
  characters += text.length;
  if (characters > CHARACTERS_MAX) {
    while (characters > CHARACTERS_MAX / 2 && received.length > 1) characters -= received.shift()?.text.length ?? 0;
    render();
  }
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

/** @type {(file: string, signal: AbortSignal) => Promise<void>} */
async function followOne(file, signal) {
  let offset = "";
  while (document.getElementById("log")) {
    for await (const piece of pieces(`/ui/task/output${location.search}&file=${file}&offset=${offset}`, signal)) {
      if (signal.aborted) return;
      report(piece.message);
      if (piece.text) append(file, piece.text);
      if (piece.ended) return;
      offset = String(piece.offset ?? offset);
    }
    await sleep(1_000);
  }
}

/** Puts its task's name before each line. @type {(file: string, signal: AbortSignal) => Promise<void>} */
async function followAll(file, signal) {
  const { framework = "", tasks } = source() ?? {};
  const names = new Map(tasks);
  /** What was said of an ended task stays true. @type {string | undefined} */
  let lasting;
  while (document.getElementById("log") && names.size) {
    const wanted = [...names.keys()].map((id) => ["task", `${positions.get(file + id)?.offset ?? 0}:${id}`]);
    const query = new URLSearchParams([["framework", framework], ["file", file], ...wanted]);
    for await (const { task, text, offset, ended, message } of pieces(`/ui/tasks/output?${query}`, signal)) {
      if (signal.aborted) return;
      if (ended) lasting ??= message;
      report(message ?? lasting);
      if (!task) continue;
      const position = positions.get(file + task) ?? { offset: 0, rest: "" };
      const all = (position.rest + (text ?? "")).split("\n");
      const rest = all.pop() ?? "";
      const isFlushed = rest && (ended || rest.length > LINE_MAX);
      append(file, [...all, ...(isFlushed ? [rest] : [])].map((line) => `${names.get(task)} | ${line}\n`).join(""));
      positions.set(file + task, { offset: offset ?? position.offset, rest: isFlushed ? "" : rest });
      if (ended) names.delete(task);
    }
    await sleep(1_000);
  }
}

/** Shows the end of the chosen files, and what is added to them. */
export async function follow() {
  following.abort();
  const { signal } = (following = new AbortController());
  const log = document.getElementById("log");
  if (!log || document.hidden) return;
  log.classList.remove("ended");
  if (!source()) clear();
  await Promise.all(chosenFiles().map((file) => (source() ? followAll : followOne)(file, signal)));
  if (!signal.aborted) log.classList.add("ended");
}

/**
 * A stream's file after those that were rotated out of it, the oldest first. Empty if it is missing.
 * @type {(id: string, framework: string, stream: string) => Promise<Blob[]>}
 */
async function wholeStream(id, framework, stream) {
  const files = [];
  for (;;) {
    const path = files.length ? `${stream}.${files.length}` : stream;
    const response = await request(`/ui/task/download?${new URLSearchParams({ id, framework, path })}`);
    if (files.length && !response.ok && response.status !== 404) throw new Error(response.statusText);
    if (!response.ok) return files.reverse();
    files.push(await response.blob());
  }
}

/** Saves the chosen files of all tasks as one, with all that the page has left out. */
async function download() {
  const own = new URLSearchParams(location.search);
  const { framework, tasks } = source() ?? { framework: own.get("framework") ?? "", tasks: [[own.get("id") ?? "", "task"]] };
  /** @type {BlobPart[]} */
  const parts = [];
  for (const [id, name] of tasks) {
    for (const path of chosenFiles()) {
      const files = await wholeStream(id, framework, path);
      parts.push(`==> ${name} ${path}${files.length ? "" : " is missing"} <==\n`, ...files, "\n");
    }
  }
  saveFile(`${document.querySelector("h1")?.textContent?.replace(/\W+/g, "-").replace(/^-/, "")}.log`, parts);
}

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLElement)) return;
  if (target.id === "log-download") download().catch(() => report("The download failed."));
  if (!target.dataset.files) return;
  for (const button of document.querySelectorAll("[data-files]")) button.ariaPressed = String(button === target);
  clear();
  follow();
});
document.addEventListener("input", ({ target }) => target instanceof Element && target.id === "log-search" && render());
document.addEventListener("visibilitychange", follow);

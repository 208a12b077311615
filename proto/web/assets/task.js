// The parts of a task's page that come from its agent: output and resource use.

import { absolute, byId, sleep } from "./api.js";

const CHARACTERS_MAX = 1 << 20;
/** Colours and cursor movements of terminals. */
const ESCAPES = /\x1b\[[\d;?]*[A-Za-z]/g;
let following = new AbortController();

/** @type {(log: HTMLElement, text: string) => void} */
function append(log, text) {
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 20;
  log.append(text.replace(ESCAPES, ""));
  const all = log.textContent ?? "";
  if (all.length > CHARACTERS_MAX) log.textContent = all.slice(-CHARACTERS_MAX / 2);
  if (isAtEnd) log.scrollTop = log.scrollHeight;
}

/**
 * Yields each line of a response as it arrives, or the `message` of a failure.
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<{text?: string, offset?: number, ended?: boolean, message?: string}>}
 */
async function* pieces(path, signal) {
  try {
    const response = await fetch(absolute(path), { signal });
    if (!response.ok || !response.body) return yield { message: (await response.text()) || response.statusText };
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      const lines = (rest + read.value).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) yield JSON.parse(line);
    }
  } catch {
    yield { message: "The server didn't answer." };
  }
}

/** Shows the end of the chosen file, and what is added to it. */
async function follow() {
  following.abort();
  const { signal } = (following = new AbortController());
  const [log, problem] = [document.getElementById("log"), byId("log-problem")];
  if (!log || document.hidden) return;
  const file = document.querySelector("[data-file][aria-pressed=true]")?.getAttribute("data-file");
  log.replaceChildren();
  let offset = "";
  while (log.isConnected) {
    const url = `/ui/task/output${location.search}&file=${file}&offset=${offset}`;
    for await (const piece of pieces(url, signal)) {
      if (signal.aborted) return;
      Object.assign(problem, { hidden: !piece.message, textContent: piece.message });
      if (piece.text) append(log, piece.text);
      if (piece.ended) return;
      offset = String(piece.offset ?? offset);
    }
    await sleep(1_000);
  }
}

/** Use is measured, not reported, so this asks again and again while the task runs. */
async function sampleUsage() {
  for (;;) {
    const usage = document.getElementById("usage");
    if (usage && !document.hidden) {
      const answer = await fetch(absolute(`/ui/task/usage${location.search}`)).catch(() => null);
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
    follow();
  });
}
document.addEventListener("visibilitychange", follow);
follow();
sampleUsage();

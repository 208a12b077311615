// The parts of a task's page that come from its agent: output and resource use.

import { absolute, byId, call, sleep } from "./api.js";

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

/** Shows the end of the chosen file. The agent answers each further request when there is more. */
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
    const { ok, body } = await call("GET", url, null, signal);
    if (signal.aborted) return;
    Object.assign(problem, { hidden: ok, textContent: body.message });
    if (body.text) append(log, body.text);
    if (body.ended) return;
    offset = body.offset ?? offset;
    await sleep(body.text ? 200 : 1_000);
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

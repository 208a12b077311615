// Has the master deploy a pasted Compose file, after it has shown what would change.

import { byId, call, element, notice, refusal } from "./api.js";

const form = byId("editor");
const deploy = /** @type {HTMLButtonElement} */ (byId("deploy"));
let isWorking = false;

/** @param {string} output */
function show(output) {
  const lines = output.trimEnd().split("\n").map((line) =>
    element(/^\s*\+/.test(line) ? "ins" : /^\s*-/.test(line) ? "del" : "span", {}, line));
  byId("difference").replaceChildren(...(output.trim() ? lines : []));
}

/** @param {boolean} dryRun */
async function run(dryRun) {
  if (isWorking) return;
  isWorking = true;
  const fields = () => Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (form)));
  const sent = fields();
  byId("verdict").replaceChildren(notice("busy", dryRun ? "Checking…" : "Deploying. Keep this page open."));
  const answer = await call("POST", "/ui/compose/up", { ...sent, dryRun });
  isWorking = false;
  show(answer.body.output ?? "");
  if (!answer.ok) return byId("verdict").replaceChildren(refusal(answer));
  if (!answer.body.succeeded) return byId("verdict").replaceChildren(notice("bad", dryRun ? "The file can't be deployed." : "The deployment has failed."));
  const link = element("a", { href: `/ui/apps?${new URLSearchParams({ id: answer.body.id })}` }, "Open the project");
  byId("verdict").replaceChildren(dryRun ? notice("good", "The file is valid. This would change:") : notice("good", "The deployment has begun. Its page shows whether the services start. ", link));
  deploy.hidden = !dryRun || JSON.stringify(sent) !== JSON.stringify(fields());
  (dryRun ? deploy : link).focus();
}

form.oninput = () => (deploy.hidden = true);
form.addEventListener("submit", (event) => {
  event.preventDefault();
  run(true);
});
deploy.onclick = () => run(false);

// Measures the pages with 10,000 simulated agents and 100,000 tasks: `tests/browser/run scale.js`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, app, sees } from "./cluster.js";

/** The agents' ping interval, so that each period has as many pings. */
const PERIOD_SECONDS = 15;
const cluster = new Cluster();
const { urls } = cluster;

/**
 * The process's share of a core in percent, while a weight changes four times a second. That makes the page
 * update as often as it can. Launches would too, but the cost of their offers varies by more than the page's.
 * @param {number} [pid]
 */
async function load(pid) {
  const ticks = () => readFileSync(`/proc/${pid}/stat`, "utf8").split(" ").slice(13, 15).reduce((sum, it) => sum + Number(it), 0);
  const before = ticks();
  for (let change = 0; change < PERIOD_SECONDS * 4; change++) {
    const body = JSON.stringify([{ role: "changing", weight: change + 2 }]);
    await Promise.all([fetch(`${urls.master}/weights`, { method: "PUT", body }), sleep(250)]);
  }
  return (ticks() - before) / PERIOD_SECONDS;
}

try {
  const { child: master } = await cluster.start("master");
  await cluster.start("agent", "--simulate", "10000");
  await cluster.start("marathon");
  await cluster.apply(Array.from({ length: 1_000 }, (_, n) => app(`/app-${n}`, { instances: 100, cmd: "sleep 9999" })), "--no-wait");
  while ((await (await fetch(`${urls.master}/metrics/snapshot`)).json())["master/tasks_running"] < 100_000) await sleep(1_000);

  console.log("master:", readFileSync(`/proc/${master.pid}/status`, "utf8").match(/VmRSS.*/)?.[0]);

  const page = await cluster.newPage();
  const paths = ["", "/agents", "/agents?q=S777", "/tasks", "/tasks?q=app-77", "/tasks?Tasks=1500", "/events"];
  for (const url of [...paths.map((path) => `${urls.master}/ui${path}`), `${urls.marathon}/ui`]) {
    const times = [];
    for (let round = 0; round < 5; round++) {
      const began = performance.now();
      assert.match(await (await fetch(url)).text(), /<table/);
      times.push(performance.now() - began);
    }
    console.log(`${times.sort((a, b) => a - b)[2].toFixed(0)} ms  ${url}`);
  }
  let updates = 0;
  page.on("request", () => updates++);
  for (let round = 0; round < 3; round++) {
    await page.goto("about:blank");
    const without = await load(master.pid);
    await page.goto(urls.master);
    updates = 0;
    await sees(page, "10,000 active");
    await sees(page, /^Live$/);
    console.log(`master: ${without.toFixed(1)} % of a core, ${(await load(master.pid)).toFixed(1)} % with the overview open`);
    assert.ok(updates > 3, "the page was not updated");
  }
} finally {
  await cluster.stop();
}

// What users do most often. No step reloads a page, so each also tests the live updates.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Cluster, app, confirm, findings, follow, hasState, looksRight, press, sees } from "./cluster.js";

const cluster = new Cluster();
const { urls } = cluster;
const page = await cluster.newPage();

before(async () => {
  for (const role of ["master", "agent", "marathon", "batch"]) await cluster.start(role);
});
after(() => cluster.stop());

/** Deploys an app and opens its page. @type {(id: string, fields?: object, flag?: string) => Promise<void>} */
async function open(id, fields, flag) {
  await cluster.apply([app(id, fields)], flag);
  await page.goto(`${urls.marathon}/ui/app?id=${id}`);
}

test("create an app, with mistakes shown while typing", async () => {
  await page.goto(urls.master);
  await follow(page, "Apps");
  await follow(page, "New app");
  await page.getByLabel("Command").fill("sleep 600");
  await page.getByLabel("Id", { exact: true }).fill("My App");
  await page.locator("[name='/id'][aria-invalid=true]").waitFor();
  await page.getByLabel("Id", { exact: true }).fill("first");
  await sees(page, "The definition is valid");
  assert.match(await cluster.run("app", "list"), /no apps/);
  await press(page, "Create");
  await sees(page, "1 of 1 up");
});

test("scale an app by keyboard", async () => {
  await open("/scaled");
  // Skips the navigation, then the breadcrumb.
  for (const key of ["Tab", "Enter", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  assert.deepEqual(await findings(page), []);
  for (const key of ["3", "Enter"]) await page.keyboard.press(key);
  await sees(page, "3 of 3 up");
  assert.equal(await page.locator(":focus").innerText(), "Scale");
});

test("edit an app, compare its versions and restore one", async () => {
  await open("/edited", { portDefinitions: [{ port: 0 }] });
  await follow(page, "Edit");
  await page.getByLabel("Memory").fill("48");
  await sees(page, "The definition is valid");
  assert.deepEqual(await page.locator("del, ins").allInnerTexts(), ['-  "mem": 64,', '+  "mem": 48,']);
  await press(page, "Save");
  await hasState(page, "running");
  await follow(page, "Versions");
  await sees(page, '+ "mem": 48');
  await confirm(page, "Restore");
  await sees(page, "64 MiB");
});

test("edit arguments as in a shell, and a variable of several lines", async () => {
  await open("/worded", { cmd: undefined, args: ["/bin/sh", "-c", "echo 'it'; sleep 600"], env: { TEXT: "one\ntwo" } });
  await follow(page, "Edit");
  for (const [label, more] of [["Command", ` "a \\"b" c\\ d ''`], ["Value", "\nthree"]]) {
    await page.getByLabel(label).first().fill((await page.getByLabel(label).first().inputValue()) + more);
  }
  await sees(page, "The definition is valid");
  await press(page, "Save");
  await hasState(page, "running");
  const { args, env } = JSON.parse(await cluster.run("app", "show", "worded", "--json"));
  assert.deepEqual([args.slice(2), env.TEXT], [["echo 'it'; sleep 600", 'a "b', "c d", ""], "one\ntwo\nthree"]);
});

for (const [id, definition] of Object.entries({
  app: app("/app"),
  pod: { id: "/pod", containers: [{ name: "main", resources: { cpus: 0.1, mem: 32 }, exec: { command: { shell: "echo from-pod; sleep 600" } } }] },
})) {
  test(`restart, kill, suspend, resume and delete: ${id}`, async () => {
    await cluster.apply([definition]);
    await page.goto(`${urls.marathon}/ui/app?id=/${id}`);
    for (const button of ["Restart", "Kill"]) {
      const task = await page.locator("td a").first().getAttribute("href");
      await confirm(page, button);
      await page.locator(`td a[href="${task}"]`).waitFor({ state: "detached" });
      await hasState(page, "running");
    }
    if (id === "pod") {
      await sees(page, "0.2 CPUs, 64 MiB");
      await follow(page, / main$/);
      await sees(page, "from-pod");
      await page.goBack();
    }
    await confirm(page, "Suspend");
    await hasState(page, "suspended");
    await confirm(page, "Resume");
    await sees(page, "1 of 1 up");
    await confirm(page, "Delete");
    await page.waitForURL("**/ui/apps");
    assert.equal(await page.getByRole("link", { name: `/${id}`, exact: true }).count(), 0);
  });
}

test("find out why an update waits, and roll it back", async () => {
  await open("/stuck");
  await cluster.apply([app("/stuck", { cpus: 99 })], "--no-wait");
  await page.getByRole("row", { name: "127.0.0.1 with too few CPUs" }).waitFor();
  await follow(page, "Deployments");
  await page.getByRole("row", { name: "Update /stuck" }).getByRole("button", { name: "Roll back" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Roll back" }).click();
  await sees(page, "No deployment is running");
  assert.equal(JSON.parse(await cluster.run("app", "show", "stuck", "--json")).cpus, 0.1);
});

test("replace a deployment that is in the way, and stop one", async () => {
  await open("/locked", { cpus: 99 }, "--no-wait");
  await confirm(page, "Scale", "2");
  await press(page, "Replace that deployment");
  await sees(page, "0 of 2 up");
  await confirm(page, "Stop");
  await page.getByText("in progress").waitFor({ state: "detached" });
});

test("follow a task's output and resource use", async () => {
  const cmd = `printf 'one \\377\\n'; until [ -e ${cluster.folder}/go ]; do sleep 0.1; done; echo '<b>two</b>'; sleep 600`;
  await open("/talker", { cmd });
  await follow(page, /^[0-9a-f]{8}$/);
  await sees(page, "Memory used");
  cluster.write("go", "");
  await page.getByText("<b>two</b>").waitFor({ timeout: 5_000 });
  assert.match(await page.getByRole("log").innerText(), /one \ufffd\n<b>two<\/b>\n$/);
});

test("find out why an app crashes", async () => {
  await open("/crash", { cmd: "echo no-database >&2; exit 3", backoffSeconds: 200 }, "--no-wait");
  await hasState(page, "failing");
  await follow(page, "See its output");
  await sees(page, "exited with status 3");
  await sees(page, "no-database");
});

test("search and page through apps", async () => {
  await cluster.apply(Array.from({ length: 60 }, (_, n) => app(`/many/n${n + 10}`, { instances: 0 })));
  await page.goto(urls.marathon);
  await follow(page, "/many/");
  await follow(page, "Next");
  await sees(page, "51 to 60 of 60");
  await page.getByRole("searchbox").pressSequentially("N12", { delay: 300 });
  await page.getByText("/many/n13").waitFor({ state: "detached" });
  await sees(page, "/many/n12");
  assert.equal(await page.locator(":focus").inputValue(), "N12");
});

test("schedule a job, run it and read its output", async () => {
  await page.goto(urls.batch);
  await follow(page, "New job");
  await page.getByLabel("Id", { exact: true }).fill("nightly");
  await page.getByLabel("Command").fill("sleep 1; echo $((6 * 7))-rows");
  await page.getByLabel("Schedule").fill("61 * * * *");
  await page.locator("#verdict .bad").getByText("/schedules").waitFor();
  await page.getByLabel("Schedule").fill("30 2 29 2 *");
  await press(page, "Create");
  await sees(page, "Next run");
  await press(page, "Run now");
  await hasState(page, "succeeded");
  await follow(page, /Index 0/);
  await sees(page, "42-rows");
});

/** @type {(id: string, jobs: string[], on?: string, cmd?: string) => object} */
const job = (id, jobs, on = "success", cmd = "true") => ({ id, task: { cmd }, after: { jobs, on } });

test("watch jobs run in their graph", async () => {
  await cluster.apply([
    job("extract", []), job("orders", ["extract"]), job("prices", ["extract"], "success", "false"),
    job("alert", ["prices"], "failure"), job("publish", ["extract", "orders", "prices"]),
  ]);
  await page.goto(`${urls.master}/ui/jobs`);
  await follow(page, "Dependencies");
  await cluster.run("job", "run", "extract");
  const lefts = [];
  for (const name of ["extract: succeeded", "prices: failed", "alert: succeeded"]) {
    lefts.push((await page.getByRole("link", { name }).boundingBox())?.x ?? NaN);
  }
  assert.ok(lefts[0] < lefts[1] && lefts[1] < lefts[2], String(lefts));
  await follow(page, "prices: failed");
  assert.equal(await page.locator(".graph [aria-current] .name").textContent(), "prices");
  assert.equal(await page.locator(".edge").count(), 6);
  assert.equal(await page.locator(".edge.bad").textContent(), "alert runs after a failure of prices");
  await looksRight(page, "job-graph");
});

test("a large graph is cut, and the search finds the rest", async () => {
  /** @type {(id: string, ...parents: string[]) => Promise<void>} */
  async function put(id, ...parents) {
    const options = { method: "PUT", headers: { "Content-Type": "application/json" }, body: JSON.stringify(job(id, parents)) };
    assert.ok((await fetch(`${urls.batch}/v1/batch/jobs/${id}`, options)).ok);
  }
  for (const root of ["wide-a", "wide-b", "wide-c", "wide-d"]) {
    await put(root);
    await Promise.all(Array.from({ length: 110 }, (_, at) => put(`${root}-${at}`, root)));
  }
  await page.goto(`${urls.batch}/ui/jobs/graph?q=wide`);
  await sees(page, "111 more jobs are left out");
  assert.equal(await page.locator(".graph a").count(), 300);
  await page.getByLabel("Search jobs").fill("wide-d-99");
  await follow(page, "wide-d-99: never run");
  await sees(page, "These are the 100 jobs nearest to wide-d-99.");
});

test("drain an agent and reactivate it", async () => {
  await page.goto(`${urls.master}/ui/agents`);
  await follow(page, "127.0.0.1");
  await confirm(page, "Drain");
  await hasState(page, "drained");
  await press(page, "Reactivate");
  await hasState(page, "active");
});

test("set a weight, and take a machine down and up", async () => {
  await page.goto(`${urls.master}/ui/roles`);
  await confirm(page, "Set weight", "2.5");
  await page.getByRole("cell", { name: "2.5", exact: true }).waitFor();
  await follow(page, "Maintenance");
  await cluster.start("agent", "--hostname", "spare", "--ip", "127.0.0.2");
  await follow(page, "Agents");
  await sees(page, "spare");
  await follow(page, "Maintenance");
  await cluster.run("maintenance", "schedule", "spare", "--in", "1h");
  await confirm(page, "Take down");
  await press(page, "Bring up");
  await sees(page, "Nothing is planned");
});

// A member's week of work in the browser, on a cluster made by `meros init`. `run` gives this test a host of its own.

import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, follow, go, hasState, looksRight, press, sees, until } from "./cluster.js";

const ADDRESS = "https://10.0.0.1:5050";
const cluster = new Cluster();
const page = await cluster.newPage({ ignoreHTTPSErrors: true });
const init = spawn("meros", ["init", "--foreground", "--agent-flag", `docker-registry=${process.env.MEROS_TEST_IMAGES}`]);
let [printed, token] = ["", ""];
for (const stream of [init.stdout, init.stderr]) stream.on("data", (text) => (printed += text));

/** Runs a line as the cluster's admin. Returns what it prints, also if it fails. @param {string} line */
const shell = (line) => execSync(`exec 2>&1; ${line} || true`, { encoding: "utf8", timeout: 120_000 }).trim();

/** @type {(line: string, part: string) => Promise<void>} */
async function prints(line, part) {
  let last = "";
  await until(() => (last = shell(line)).includes(part)).catch(() => assert.fail(`${line} printed ${last}`));
}

/** @type {(where: import("playwright-core").Locator, values: Record<string, string>) => Promise<void>} */
async function fill(where, values) {
  for (const [label, value] of Object.entries(values)) await where.getByLabel(label).first().fill(value);
}

/** @type {(button: string, values: Record<string, string>) => Promise<void>} */
async function submit(button, values) {
  await press(page, button);
  await fill(page.getByRole("dialog"), values);
  await page.getByRole("dialog").getByRole("button", { name: button }).click();
}

/** Adds a row to a list of an app's form. @type {(noun: string, values: Record<string, string>) => Promise<void>} */
async function add(noun, values) {
  await press(page, `Add ${noun}`);
  await fill(page.locator(".row:focus-within"), values);
}

/** @param {string} name */
async function openApp(name) {
  await go(page, "Apps");
  await follow(page, `/shop/${name}`);
}

/** @param {string} button */
async function save(button) {
  await sees(page, "The definition is valid.");
  await press(page, button);
  await hasState(page, "running");
}

/** @type {(where: import("./cluster.js").Page, secret: string) => Promise<void>} */
async function signIn(where, secret) {
  await where.getByLabel("Token or password").fill(secret);
  await press(where, "Sign in");
}

before(async () => {
  await until(() => /meros join/.test(printed) || init.exitCode !== null);
  assert.equal(init.exitCode, null, printed);
  await prints("meros namespace create shop --ports 8000-8099", "is created");
  await prints("meros domain grant shop.test shop", "belong");
  shell("mkdir backups; (umask 077; echo pw >password)");
  await prints("meros backup destination set vault $PWD/backups --password-file password --namespaces shop", "is set");
  token = shell("meros token create ann -n shop --policy admin 2>/dev/null");
  await page.goto(ADDRESS);
  await signIn(page, token);
});
after(async () => {
  await cluster.stop();
  shell("meros app remove --force /shop");
  init.kill();
  await once(init, "exit");
});

test("an app from an image gets a variable, a secret, a volume, a domain and a check in forms", async () => {
  await go(page, "Secrets and configs");
  await submit("New secret", { Name: "pw", Value: "sésame" });
  await sees(page, "Change value");
  await go(page, "Volumes and backups");
  await submit("New volume", { Name: "data" });
  await sees(page, "local");

  await go(page, "Apps");
  await follow(page, "New app");
  await page.getByLabel("Id", { exact: true }).fill("/shop/web");
  await fill(page.locator("#fields"), {
    "Docker image": "busybox",
    Command: 'mkdir -p /data; echo "$GREETING $PW" >/data/index.html; echo started; echo careful >&2; exec httpd -f -p 8080 -h /data',
  });
  await page.getByRole("link", { name: "Create a secret in a new tab" }).first().waitFor();
  await add("variable", { Name: "GREETING", Value: "hello" });
  await add("secret", { Secret: "unknown", "Variable, or path": "PW" });
  await sees(page, "This won't work yet: there is no secret");
  await fill(page.locator(".row:focus-within"), { Secret: "pw" });
  await add("port", { "Port of the image": "8080", "Published as": "8000" });
  await add("domain", { Domain: "shop.test" });
  await add("health check", { "URL path": "/", Every: "1" });
  await looksRight(page, "week-new-app");
  await save("Create");
  for (const url of ["10.0.0.1:8000", "[::1]:8000", "10.0.0.1 -H Host:shop.test", "[::1] -H Host:shop.test"]) {
    await prints(`curl -sg http://${url}`, "hello sésame");
  }

  await follow(page, "Edit");
  await page.getByRole("group", { name: "Environment variables" }).getByLabel("Value").fill("welcome");
  await page.locator("ins").getByText("(hidden, changed)").waitFor();
  assert.equal(await page.locator("ins, del").count(), 2);
  await add("volume", { Volume: "data", Path: "/data" });
  await page.locator("ins").getByText('"/data"').waitFor();
  await looksRight(page, "week-edit");
  await save("Save");
  await prints("curl -s http://10.0.0.1:8000", "welcome sésame");

  await go(page, "Secrets and configs");
  await submit("Change value", { Value: "second" });
  await prints("curl -s http://10.0.0.1:8000", "welcome second");
});

test("an app's page has its connections, its names, and both streams with search and download", async () => {
  await prints("meros deployments", "no deployments");
  await openApp("web");
  for (const text of ["Names on its networks", "| started", "| careful"]) await sees(page, text);
  for (const name of ["data", "pw", "shop.test"]) await page.getByRole("link", { name, exact: true }).waitFor();
  await looksRight(page, "week-app");
  await page.getByLabel("Search the output").fill("CARE");
  assert.match(await page.locator("#log").innerText(), /^\w+ \| careful\n$/);
  await prints("meros exec shop/web -- sh -c 'echo rotated | tee $MESOS_SANDBOX/stdout.1'", "rotated");
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download output")]);
  assert.match(readFileSync(await download.path(), "utf8"), /stdout <==\nrotated\n[^]*started[^]*stderr <==[^]*careful/);
});

test("a backup is made, verified and restored", async () => {
  await prints("meros exec shop/web -- sh -c 'echo kept | tee /data/note'", "kept");
  await go(page, "Volumes and backups", "Backups");
  await submit("New backup", { Name: "nightly", Volumes: "data", Destination: "vault" });
  for (const button of ["Run now", "Verify"]) {
    await press(page, button);
    await sees(page, `${button}: done`);
  }
  await press(page, "Restore");
  await page.locator("dialog option").waitFor({ state: "attached" });
  await looksRight(page, "week-restore");
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await sees(page, "Restore: done");
  await prints("meros volume export data-restored - -n shop | tar -xO note", "kept");
  await looksRight(page, "week-backups");
  await prints("meros exec shop/web -- sh -c 'echo mistake | tee /data/note'", "mistake");
  await prints("meros app suspend shop/web", "done");
  await press(page, "Replace data");
  await page.locator("dialog[open] option").waitFor({ state: "attached" });
  await page.getByRole("dialog").getByRole("button", { name: "Replace data" }).click();
  await sees(page, "Replace data: done");
  await prints("meros app resume shop/web && meros exec shop/web -- cat /data/note", "kept");
});

test("a pasted Compose file is deployed, and reads no file of the master", async () => {
  await go(page, "Apps");
  await follow(page, "Paste a Compose file");
  const form = page.locator("#pasted");
  await fill(form, { "Name of the project": "blog", Variables: "WORD=pasted" });
  const service = "services:\n  site:\n    image: busybox\n";
  for (const rest of [
    "    env_file: /etc/passwd",
    "    extends: {file: /etc/passwd, service: a}",
    "  built:\n    build: /etc",
    "    volumes: [../../etc:/etc]",
    "    secrets: [a]\nsecrets:\n  a: {file: /etc/passwd}",
    "include: [/etc/passwd]",
  ]) {
    await fill(form, { "Compose file": service + rest });
    await Promise.all([page.waitForResponse("**/compose/up"), press(page, "Show the changes")]);
    await sees(page, "The file can't be deployed.");
    await sees(page, "a pasted project has no files");
  }
  const command = `sh -c 'echo "$WORD$MEROS_TOKEN." >index.html; exec httpd -f'`;
  await fill(form, { "Compose file": `${service}    restart: always\n    command: ${command}\n    ports: ["8001:80"]` });
  await press(page, "Show the changes");
  await sees(page, "This would change");
  assert.doesNotMatch(shell("meros app list"), /blog/);
  await looksRight(page, "week-compose");
  await press(page, "Deploy");
  await follow(page, "Open the project");
  await sees(page, "/shop/blog/site");
  await prints("curl -s http://10.0.0.1:8001", "pasted.");
});

test("a new token opens a site that is only for members", async () => {
  await openApp("web");
  await follow(page, "Edit");
  await sees(page, "Health checks");
  await prints("meros app update shop/web --domain-compress", "shop.test");
  await page.getByLabel("Only for signed-in users").check();
  await page.getByLabel("Published as").fill("");
  await press(page, "Save");
  await sees(page, "changed elsewhere");
  page.once("dialog", (leaving) => leaving.accept());
  await page.reload();
  await page.getByLabel("Only for signed-in users").check();
  await sees(page, "the published port 8000 would let everybody");
  await page.getByLabel("Published as").fill("");
  await save("Save");
  await prints("curl -s http://10.0.0.1 -H Host:shop.test", "needs a login");

  await go(page, "Teams and access", "Tokens");
  await submit("New token", { Name: "bob", Policies: "viewer:shop" });
  const secret = await page.getByLabel("Copy it now").inputValue();
  await press(page, "Close");
  const visitor = await cluster.newPage({ ignoreHTTPSErrors: true });
  await visitor.goto("http://shop.test/note#end");
  await visitor.waitForURL(`${ADDRESS}/ui/enter?**`);
  const [arrival] = await Promise.all([visitor.waitForResponse((it) => it.url().startsWith("http://shop.test/note")), signIn(visitor, secret)]);
  assert.equal(arrival.status(), 200);
  await visitor.waitForURL("http://shop.test/note#end");
  await visitor.context().close();
});

test("hosts, networks, images, alerts, the queue and usage have pages", async () => {
  await prints(`meros image push ${process.env.MEROS_TEST_IMAGES}/busybox.tar tool:1 -n shop`, "tool:1");
  shell(`MEROS_TOKEN=${token} meros job run --name train --detach --cpus 999 --image busybox -- true`);
  shell(`MEROS_TOKEN=${token} meros job run --name report --image busybox -- sleep 1`);
  for (const [entry, tab, text] of [
    ["Hosts", "", "/shop/blog/site"],
    ["Routes and networks", "Networks", "blog_default"],
    ["Images and builds", "", "/shop/tool:1"],
    ["Alerts and usage", "", "shop.train"],
    ["Alerts and usage", "Usage", "jobs"],
    ["Jobs", "Queue", "shop.train"],
  ]) {
    await go(page, entry, tab);
    await sees(page, text);
    await looksRight(page, `week-${(tab || entry).split(" ")[0].toLowerCase()}`);
  }
});

test("a namespace is chosen once, and the menu folds on a phone", async () => {
  await prints("meros app run --name other --detach busybox sleep 600", "");
  const admin = await cluster.newPage({ ignoreHTTPSErrors: true, viewport: { width: 375, height: 720 } });
  await admin.goto(`${ADDRESS}/ui/apps`);
  await signIn(admin, shell("meros token create root --policy cluster-admin 2>/dev/null"));
  await sees(admin, "/other");
  assert.equal(await admin.locator("#sections").isVisible(), false);
  await press(admin, "Menu");
  assert.equal(await admin.locator("#sections > a:visible").count(), 10);
  await admin.getByLabel("Namespace", { exact: true }).selectOption("shop");
  await sees(admin, "/shop/web");
  await admin.setViewportSize({ width: 1280, height: 720 });
  await go(admin, "Hosts");
  await sees(admin, "/shop/web");
  assert.equal(await admin.getByText("/other").count(), 0);
  await admin.getByLabel("Namespace", { exact: true }).selectOption("default");
  await sees(admin, "/other");
  await go(admin, "Volumes and backups");
  await sees(admin, "None yet.");
});

test("without a chosen namespace a dialog asks for one, and a drain names the data that stays", async () => {
  const admin = await cluster.newPage({ ignoreHTTPSErrors: true });
  await admin.goto(`${ADDRESS}/ui/apps`);
  await signIn(admin, shell("meros token create boss --policy cluster-admin 2>/dev/null"));
  await go(admin, "Teams and access", "Tokens");
  await press(admin, "New token");
  const dialog = admin.getByRole("dialog");
  await dialog.getByLabel("Name", { exact: true }).fill("ci");
  await dialog.getByLabel("Namespace").selectOption("shop");
  await dialog.getByRole("button", { name: "New token" }).click();
  await prints(`MEROS_TOKEN=${await admin.getByLabel("Copy it now").inputValue()} meros auth whoami`, "deployer:shop");
  await press(admin, "Close");

  await go(admin, "Hosts");
  await admin.getByRole("link", { name: "10.0.0.1" }).first().click();
  await press(admin, "Drain");
  await sees(admin, "volume data in namespace shop");
});

// A task's terminal and files.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, app, follow, looksRight, press, sees, until } from "./cluster.js";
import { download, enter, isRunning, shows, start, startSleeping } from "./terminal.js";

const { MEROS_TEST_DOCKER: docker, MEROS_TEST_IMAGES: images } = process.env;
const cluster = new Cluster();
const { urls } = cluster;
const page = await cluster.newPage({ permissions: ["clipboard-read", "clipboard-write"] });
let [terminal, files, sandbox] = ["", "", ""];

/** @param {string} id */
async function openTerminalOf(id) {
  await page.goto(`${urls.marathon}/ui/app?id=${id}`);
  await follow(page, "Terminal");
}

/** @param {string} [command] */
async function open(command) {
  await page.goto(terminal);
  await start(page, command);
}

before(async () => {
  await cluster.start("master");
  await Promise.all([cluster.start("agent", "--anonymous-exec", "--containerizers", "mesos"), cluster.start("marathon")]);
  await cluster.apply([app("/shop", { mem: 256, cpus: 1, env: { HOME: ".", LC_ALL: "C.UTF-8" } })]);
  await openTerminalOf("/shop");
  [terminal, files] = [page.url(), page.url().replace("/terminal", "/files")];
  sandbox = (await cluster.run("exec", "/shop", "--", "pwd")).trim();
});
after(() => cluster.stop());

test("a file typed in vi appears among the files", async () => {
  await page.goto(`${terminal}&arg=false&command=false`);
  await page.locator("#start:enabled").waitFor();
  assert.deepEqual([await page.locator("#outcome").innerText(), await page.getByLabel("Command").inputValue()], ["", ""]);
  await start(page);
  await enter(page, "PS1='$ '; mkdir notes; echo before; busybox vi notes/todo; echo after");
  await shows(page, "~");
  await page.keyboard.type("i<>first\nsecond");
  for (const key of ["ArrowUp", "Home", "ArrowRight", "b", "Escape"]) await page.keyboard.press(key);
  await shows(page, /^- notes.todo .Modified/);
  await enter(page, ":wq");
  await shows(page, "after");
  await shows(page, "before");
  await enter(page, String.raw`ls -l --color; printf '\e[38;5;208m%s\e[m 日本\e[7m|\e[m\n12345678901\e[7m|\e[m\n' orange`);
  await shows(page, "12345678901|");
  assert.equal(await page.getByText("orange", { exact: true }).evaluate((it) => getComputedStyle(it).color), "rgb(255, 135, 0)");
  const [wide, narrow] = await page.getByText("|", { exact: true }).evaluateAll((all) => all.map((it) => it.getBoundingClientRect().x));
  assert.ok(Math.abs(wide - narrow) < 1, `${wide} and ${narrow}`);
  await looksRight(page, "terminal");
  await enter(page, "exit 3");
  await sees(page, "Exited with code 3.");
  for (const name of ["Files", "notes", "todo"]) await follow(page, name);
  assert.equal(await page.locator("#content").textContent(), "<b>first\nsecond\n");
});

test("keys, composed and pasted text arrive in order", async () => {
  const keys = {
    "Control+c": "\x03", "Control+[": "\x1b", Tab: "\t", Backspace: "\x7f", "Alt+b": "\x1bb", ArrowUp: "\x1bOA",
    "Control+ArrowLeft": "\x1b[1;5D", Delete: "\x1b[3~", F1: "\x1bOP", "Shift+F5": "\x1b[15;2~",
  };
  const long = Array.from({ length: 9_000 }, (_, at) => `${at}😀`).join("");
  const wanted = `${Object.values(keys).join("")}é日本\x1b[200~a\r[201~${long}\x1b[201~0123456789`;
  await open(String.raw`sh -c "stty raw -echo; printf '\033[?1h\033[?2004hready'; head -c ${Buffer.byteLength(wanted)} >keys"`);
  await shows(page, "ready");
  let delay = 300;
  await page.route("**/input?*", (route) => setTimeout(() => route.continue().catch(() => {}), (delay /= 2)));
  for (const key of Object.keys(keys)) await page.keyboard.press(key);
  const devTools = await page.context().newCDPSession(page);
  for (const [draft, text] of [["´", "é"], ["にほん", "日本"]]) {
    await devTools.send("Input.imeSetComposition", { text: draft, selectionStart: 1, selectionEnd: 1 });
    await devTools.send("Input.insertText", { text });
  }
  await page.evaluate((text) => navigator.clipboard.writeText(text), `a\n\x1b[201~${long}`);
  await page.keyboard.press("Control+Shift+V");
  await page.keyboard.type("0123456789");
  await sees(page, "Exited with code 0.");
  await page.unrouteAll();
  assert.equal(readFileSync(`${sandbox}/keys`, "utf8"), wanted);
});

test("resize, scroll back, copy, and leave by keyboard", async () => {
  await open("env PS1= sh");
  await page.setViewportSize({ width: 700, height: 900 });
  await until(async () => {
    await enter(page, "stty size");
    return (await page.locator("#rows").getByText(new RegExp(`^${await page.locator("#rows .row").count()} [78]\\d$`)).count()) > 0;
  });
  await enter(page, "seq 500; printf '%0200d\\n' 7; echo done");
  await shows(page, "done");
  await page.locator("#scrollback .row").getByText("1", { exact: true }).click({ position: { x: 1, y: 8 }, trial: true });
  await page.locator("#terminal").evaluate((all) => {
    const [first, last] = ["1", "done"].map((text) => [...all.querySelectorAll(".row")].filter((it) => it.textContent === text)[0]);
    all.focus();
    getSelection()?.setBaseAndExtent(first, 0, last, 1);
  });
  await page.keyboard.press("Control+c");
  const lines = [...Array.from({ length: 500 }, (_, at) => at + 1), "7".padStart(200, "0"), "done"];
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), lines.join("\n"));
  await page.setViewportSize({ width: 1280, height: 720 });
  const sleeper = await startSleeping(page);
  for (const key of ["Shift+Tab", "Shift+Tab", "Enter"]) await page.keyboard.press(key);
  await sees(page, "Ended.");
  await until(() => !isRunning(sleeper));
});

test("a flood takes a part of a core, and Ctrl+C stops it", async () => {
  const stat = () => readFileSync(`/proc/${cluster.roles[0].child.pid}/stat`, "utf8").split(" ");
  const cpuMillis = () => 10 * (Number(stat()[13]) + Number(stat()[14]));
  await open("env PS1= sh");
  await enter(page, "yes");
  await shows(page, "y");
  const [began, used] = [Date.now(), cpuMillis()];
  await page.waitForTimeout(1_500);
  const share = (cpuMillis() - used) / (Date.now() - began);
  assert.ok(share < 0.4, `${share} of a core`);
  await page.keyboard.press("Control+c");
  await enter(page, "echo; echo stopped");
  await shows(page, "stopped");
  await open("seq 5000");
  await sees(page, "Exited with code 0.");
  await shows(page, "5000");
  const kept = await page.locator("#scrollback .row").count();
  assert.ok(kept > 1_950 && kept <= 2_000, `${kept} rows`);
});

test("terminals leave the browser connections, and end with their pages", async () => {
  const tabs = [await cluster.newPage()];
  while (tabs.length < 4) tabs.push(await tabs[0].context().newPage());
  await Promise.all(tabs.map((tab) => tab.goto(terminal)));
  for (const tab of tabs.slice(0, 3)) await start(tab, "sh");
  await press(tabs[3], "Start");
  await sees(tabs[3], "a browser can have 3 terminals");
  const sleepers = [await startSleeping(tabs[0]), await startSleeping(tabs[1])];
  await tabs[0].close();
  await follow(tabs[1], "Files");
  await until(() => !sleepers.some(isRunning));
  await start(tabs[3]);
  await tabs[3].context().close();
});

test("odd names, a large folder, and large, binary and active files", async () => {
  const [odd, markup] = [`<i>"a&b=%41#?+ ü`, "<script>document.title = 'active'</script>"];
  const [large, binary] = ["\n日本語".repeat(15_000), Buffer.from(Array.from({ length: 70_000 }, (_, at) => at % 256))];
  mkdirSync(`${sandbox}/${odd}`);
  for (let at = 0; at < 3_000; at++) writeFileSync(`${sandbox}/${odd}/file-${at}`, "");
  const contents = { "a\nb.html": markup, "large.log": large, "core.bin": binary };
  for (const [name, content] of Object.entries(contents)) writeFileSync(`${sandbox}/${name}`, content, { mode: 0o600 });
  symlinkSync(cluster.write("outside.json", "private"), `${sandbox}/outside`);

  await page.goto(files);
  await page.getByRole("row", { name: /core.bin 68.4.KiB (now|.* ago) -rw-------/ }).waitFor();
  await looksRight(page, "folder");
  await page.getByLabel("Order").selectOption("size");
  await page.locator("tbody tr:first-child").getByText("large.log").waitFor();
  await follow(page, odd);
  await sees(page, "1 to 50 of 3,000");
  await page.getByLabel("Search files").fill("2999");
  await follow(page, "file-2999");
  await sees(page, "This file is empty.");

  for (const name of [odd, "Sandbox", "large.log"]) await follow(page, name);
  let text = (await page.locator("#content").textContent()) ?? "";
  for (let part = 2; part <= 3; part++) {
    await follow(page, "Next");
    text += await page.locator("#content").textContent();
  }
  assert.ok(text === large);
  await page.goto(`${files}&path=large.log&offset=149992`);
  assert.equal(await page.locator("#content").textContent(), "本語");

  for (const name of ["Sandbox", "core.bin"]) await follow(page, name);
  await sees(page, "This is binary data.");
  assert.deepEqual(await download(page), ["core.bin", binary]);
  for (const name of ["Sandbox", "a\\nb.html"]) await follow(page, name);
  await sees(page, markup);
  await looksRight(page, "file");
  const { headers } = await fetch(page.url().replace("/files", "/download"));
  assert.deepEqual(
    ["type", "disposition", "security-policy"].map((name) => headers.get(`content-${name}`)),
    ["application/octet-stream", "attachment; filename*=UTF-8''a%0Ab.html", "sandbox"]);
  for (const path of ["outside", "../latest/stdout", "none", "%00"]) assert.equal((await fetch(`${files}&path=${path}`)).status, 404, path);
});

for (const [runtime, flag, source] of [["mesos", "--docker-registry", images], ["docker", "--docker-socket", docker]]) {
  const skip = !(source && process.getuid?.() === 0) && "needs root, MEROS_TEST_IMAGES and MEROS_TEST_DOCKER";
  test(`an image with and without a shell: ${runtime}`, { skip }, async () => {
    const flags = ["--containerizers", `${runtime}`, `${flag}`, `${source}`, "--attributes", `runtime:${runtime}`];
    await cluster.start("agent", "--anonymous-exec", ...flags);
    const container = { type: runtime?.toUpperCase(), docker: { image: "busybox" } };
    await cluster.apply([app(`/${runtime}`, { container, constraints: [["runtime", "IS", runtime]] })]);
    await openTerminalOf(`/${runtime}`);
    await start(page);
    await shows(page, /# $/);
    await enter(page, "tty >$MESOS_SANDBOX/tty; rm /bin/sh; stty size");
    await shows(page, new RegExp(`^${await page.locator("#rows .row").count()} 1\\d\\d$`));
    const sleeper = await startSleeping(page);
    await press(page, "End");
    await until(() => !isRunning(sleeper));
    await press(page, "Start");
    await sees(page, "this container has no shell");
    await start(page, "top");
    await shows(page, /PID.*COMMAND/);
    await page.keyboard.press("q");
    await sees(page, "Exited with code 0.");
    for (const name of ["Files", "tty"]) await follow(page, name);
    await sees(page, "/dev/pts/");
  });
}

test("an ended task keeps its files while its agent is there", async () => {
  await open();
  await fetch(`${urls.marathon}/v2/apps/shop`, { method: "DELETE" });
  await sees(page, /Exited with code|The command has ended/);
  await until(async () => (await (await fetch(terminal)).text()).includes("A terminal needs a running task."));
  await page.goto(`${files}&path=notes/todo`);
  await sees(page, "second");
  const { child } = cluster.roles[1];
  child.kill("SIGUSR1");
  await once(child, "exit");
  await page.reload();
  await sees(page, /The agent at .* can't show this|agent isn't registered/);
});

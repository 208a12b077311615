// A cluster on loopback, and a browser for it.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {{kind: string, url: string, child: import("node:child_process").ChildProcess}} Role */

const MEROS = process.env.MEROS ?? "meros";
const AXE = readFileSync(new URL("node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

export class Cluster {
  folder = mkdtempSync(`${tmpdir()}/meros-browser-`);
  /** @type {Role[]} */
  roles = [];
  /** The URL of the first role of each kind. @type {Record<string, string>} */
  urls = {};
  /** For commands. */
  credential = "";
  /** @type {string[]} */
  scriptErrors = [];
  browser = chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--host-resolver-rules=MAP *.test 127.0.0.1"] });

  /** @type {(kind: string, ...flags: string[]) => Promise<Role>} */
  async start(kind, ...flags) {
    const defaults = {
      "--ip": "127.0.0.1",
      "--port": "0",
      "--hostname": "127.0.0.1",
      "--work-dir": `${this.folder}/${kind}-${this.roles.length}`,
      ...(kind === "master" ? {} : { "--master": new URL(this.urls.master).host }),
      ...(kind === "agent" ? { "--resources": "cpus:4;mem:8192;disk:20480;ports:[21000-22000]" } : {}),
      // Ended tasks keep their files, also if the machine's disk is nearly full.
      ...(kind === "agent" ? { "--gc-disk-headroom": "0" } : {}),
    };
    const missing = Object.entries(defaults).filter(([flag]) => !flags.includes(flag)).flat();
    const child = spawn(MEROS, [kind, ...missing, ...flags], { stdio: ["ignore", "ignore", "pipe"] });
    const role = { kind, url: "", child };
    this.roles.push(role);
    let log = "";
    await new Promise((resolve, reject) => {
      child.on("exit", () => reject(new Error(log)));
      child.stderr.on("data", (text) => {
        const address = role.url ? null : (log += text).match(/ address=(127[\d.:]+)\s/);
        if (address) resolve((role.url = `http://${address[1]}`));
      });
    });
    this.urls[kind] ??= role.url;
    return role;
  }

  /** Runs a command of `meros`. @param {string[]} words */
  async run(...words) {
    const { master: MEROS_MASTER, marathon: MEROS_MARATHON, batch: MEROS_BATCH } = this.urls;
    const env = { MEROS_MASTER, MEROS_MARATHON, MEROS_BATCH, MEROS_CREDENTIAL: this.credential, HOME: this.folder };
    return (await promisify(execFile)(MEROS, words, { env, timeout: 300_000, maxBuffer: 1 << 28 })).stdout;
  }

  /** Returns the file's path. @type {(name: string, json: unknown) => string} */
  write(name, json) {
    writeFileSync(`${this.folder}/${name}`, JSON.stringify(json), { mode: 0o600 });
    return `${this.folder}/${name}`;
  }

  /** @type {(definitions: object[], flag?: string) => Promise<string>} */
  apply(definitions, flag = "--monitor=0s") {
    return this.run("apply", "-f", this.write("apply.json", definitions), flag);
  }

  /** @param {import("playwright-core").BrowserContextOptions} [options] */
  async newPage(options) {
    const context = await (await this.browser).newContext(options);
    context.setDefaultTimeout(60_000);
    const assets = process.env.MEROS_ASSETS;
    if (assets) await context.route("**/ui/assets/*", (route) => route.fulfill({ path: `${assets}/${basename(route.request().url())}` }));
    const page = await context.newPage();
    page.on("pageerror", (error) => this.scriptErrors.push(String(error)));
    page.on("console", (line) => /Content Security/.test(line.text()) && this.scriptErrors.push(line.text()));
    return page;
  }

  /** An open page keeps updating itself, which slows later tests down. */
  async closePages() {
    await Promise.all((await this.browser).contexts().map((context) => context.close()));
  }

  async stop() {
    await (await this.browser).close();
    for (const { kind, child } of [...this.roles].reverse()) {
      // SIGUSR1 makes an agent end its tasks.
      if (child.kill(kind === "agent" ? "SIGUSR1" : "SIGTERM")) await once(child, "exit");
    }
    rmSync(this.folder, { recursive: true, force: true });
    assert.deepEqual(this.scriptErrors, []);
  }
}

/** @type {(id: string, fields?: object) => object} */
export const app = (id, fields) => ({ id, cmd: "sleep 600", cpus: 0.1, mem: 64, portDefinitions: [], ...fields });

/** Waits for a text, without reloading. @type {(page: Page, text: string | RegExp) => Promise<void>} */
export async function sees(page, text) {
  try {
    await page.getByText(text).filter({ visible: true }).first().waitFor();
  } catch (cause) {
    const shown = await page.locator("body").innerText({ timeout: 5_000 }).catch(String);
    throw new Error(`no "${text}" in ${JSON.stringify(shown.slice(0, 1_000))}`, { cause });
  }
}

/** @type {(page: Page, state: string) => Promise<void>} */
export const hasState = (page, state) => page.locator(".heading").getByText(state, { exact: true }).waitFor();

/** @type {(page: Page, name: string | RegExp) => Promise<void>} */
export async function follow(page, name) {
  await page.getByRole("link", { name, exact: true }).first().click();
  await page.waitForLoadState();
}

/** Opens an entry of the menu, and one of its tabs. @type {(page: Page, entry: string, tab?: string) => Promise<void>} */
export async function go(page, entry, tab) {
  await page.locator("#sections").getByRole("link", { name: entry, exact: true }).click();
  await page.locator("#sections [aria-current]").getByText(entry).waitFor();
  if (tab) await page.locator(".tabs").getByRole("link", { name: tab, exact: true }).click();
  if (tab) await page.getByRole("heading", { name: tab, exact: true, level: 1 }).waitFor();
  await page.waitForLoadState();
}

/** @type {(page: Page, name: string) => Promise<void>} */
export const press = (page, name) => page.getByRole("button", { name, exact: true }).first().click();

/** Presses a button and answers its dialog. @type {(page: Page, name: string, value?: string) => Promise<void>} */
export async function confirm(page, name, value) {
  await press(page, name);
  if (value) await page.locator("dialog input").fill(value);
  await page.getByRole("dialog").getByRole("button", { name }).click();
}

/** All findings of axe, of any impact. @param {Page} page */
export async function findings(page) {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(`${AXE}; null`);
  /** @type {import("axe-core").Result[]} */
  const violations = await page.evaluate(`axe.run({ resultTypes: ["violations"] }).then((r) => r.violations)`);
  return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`);
}

/** Checks the page as it is, wide and light, then narrow and dark. @type {(page: Page, name: string) => Promise<void>} */
export async function looksRight(page, name) {
  for (const [width, colorScheme] of /** @type {const} */ ([[1280, "light"], [375, "dark"]])) {
    await page.setViewportSize({ width, height: 720 });
    await page.emulateMedia({ colorScheme });
    assert.deepEqual(await findings(page), [], name);
    assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= width, `${name} scrolls sideways`);
    const folder = process.env.MEROS_SCREENSHOTS;
    if (folder) await page.screenshot({ path: `${folder}/${name}-${width}.png`, fullPage: true, caret: "initial" });
  }
  await page.setViewportSize({ width: 1280, height: 720 });
}

/** @param {() => boolean | Promise<boolean>} condition */
export async function until(condition) {
  for (const deadline = Date.now() + 180_000; !(await condition()); await sleep(50)) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`);
  }
}

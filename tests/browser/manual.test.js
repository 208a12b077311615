// The search of the manual's site.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { Cluster } from "./cluster.js";

const mdbook = process.env.MEROS_TEST_MDBOOK ?? "";

test("a question finds its guide, though no section has all of its words", { skip: !mdbook && "needs MEROS_TEST_MDBOOK" }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  execFileSync(mdbook, ["build", "../../docs", "--dest-dir", `${cluster.folder}/book`], { stdio: "ignore" });
  const page = await cluster.newPage();
  for (const [question, section] of [
    ["run command every 15 minutes", "on a schedule"],
    ["autoscale instances when busy", "Scale an app"],
    ["reboot node move work away", "Drain a host"],
    ["instances never on same host", "Never run two instances"],
    ["what did a leaked token do", "Revoke a leaked token"],
    ["maxBodyBytes", "Domains of an app"],
  ]) {
    await page.goto(`file://${cluster.folder}/book/index.html?search=${question}`);
    const results = page.locator("[id$=searchresults] li a");
    await results.first().waitFor();
    assert.match((await results.allInnerTexts()).slice(0, 3).join("\n"), new RegExp(section));
  }
});

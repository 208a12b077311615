// Single sign-on over TLS, through a master that doesn't lead: the browser, both flows of `meros login`, and bad tokens.

import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { X509Certificate, createHmac } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import { Cluster, findings, press, sees, until } from "./cluster.js";
import { IdentityProvider, SECRET, encoded, newKey, signInAs, signed } from "./provider.js";

const cluster = new Cluster();
const { folder } = cluster;
const provider = new IdentityProvider(folder);
let [address, fingerprint] = ["", ""];

/** @param {string[]} words */
const admin = async (...words) => (await cluster.run(...words, "--identity", `${folder}/master-0/identity.pem`)).trim();
/** @param {string[]} more */
const setProvider = (...more) => admin("auth", "set-provider", "corp", "--issuer", provider.issuer, "--client-id", "meros", "--authority", provider.authority, ...more);
/** @returns {Promise<any[]>} */
const sessions = async () => JSON.parse(await admin("token", "list", "--json")).filter((/** @type {any} */ it) => it.status.session);
const newPage = () => cluster.newPage({ ignoreHTTPSErrors: true });
const storedToken = () => JSON.parse(readFileSync(`${folder}/laptop/.config/meros/contexts.json`, "utf8")).contexts[new URL(address).host].token;
/** At the other master. @type {(token: string, path?: string) => Promise<Response>} */
const ask = (token, path = "/auth/whoami") => fetch(cluster.urls.master + path, { headers: { Authorization: `Bearer ${token}` } });

/** Runs a command on a host that knows nothing of the cluster. @type {(line: string, more?: object) => {url: Promise<string>, output: Promise<string>}} */
function laptop(line, more) {
  const { promise: url, resolve } = withResolver();
  const output = new Promise((done) => {
    const child = execFile(process.env.MEROS ?? "meros", line.split(" "), { env: { HOME: `${folder}/laptop`, ...more } }, (error, out, err) => {
      resolve(`it ended without a URL: ${err}`);
      done(`exit ${error?.code ?? 0}\n${out}${err}`);
    });
    let printed = "";
    child.stderr?.on("data", (text) => (printed += text).match(/ {4}(https:\S+)\n/)?.slice(1).forEach(resolve));
  });
  return { url, output };
}

function withResolver() {
  /** @type {(text: string) => void} */
  let resolve = () => {};
  return { promise: new Promise((it) => (resolve = it)), resolve };
}

/** @type {(name: string, path?: string) => Promise<import("./cluster.js").Page>} */
async function signIn(name, path = "/") {
  const page = await newPage();
  await page.goto(address + path);
  await press(page, "Sign in with corp");
  await signInAs(page, name);
  return page;
}

before(async () => {
  await cluster.start("master", "--init", "--access", "cluster");
  const token = JSON.parse(await admin("master", "tokens", "--json")).master;
  const standby = await cluster.start("master", "--join", token, "--access", "cluster", "--audit-log", `${folder}/audit`);
  address = standby.url.replace("http:", "https:");
  await until(async () => (await admin("master", "list", "--json")).includes(new URL(address).host));
  fingerprint = new X509Certificate(readFileSync(`${folder}/master-0/authority.pem`)).fingerprint256;
  await provider.start(`${address}/ui/sign-in/corp`);
  writeFileSync(`${folder}/secret`, `${SECRET}\n`);
  assert.match(await setProvider("--client-secret-file", `${folder}/secret`), RegExp(fingerprint.replaceAll(":", ""), "i"));
  await admin("namespace", "create", "shop");
  await admin("auth", "set-group", "devs", "deployer:shop", "--provider-group", "corp:shop devs");
  // The name of a provider's group gives no rights by itself.
  await admin("auth", "set-group", "all", "cluster-admin");
});
afterEach(() => {
  provider.forgery = null;
  return cluster.closePages();
});
after(() => {
  provider.stop();
  return cluster.stop();
});

test("a user signs in at the provider, returns to the page, and signing out ends the session", async () => {
  const page = await newPage();
  await page.goto(`${address}/ui/namespaces?q=shop`);
  await sees(page, "Sign in with corp");
  assert.deepEqual(await findings(page), []);
  if (process.env.MEROS_SCREENSHOTS) await page.screenshot({ path: `${process.env.MEROS_SCREENSHOTS}/sso-sign-in.png` });
  await press(page, "Sign in with corp");
  await signInAs(page, "ann");
  await sees(page, "Signed in as corp:ann@example.com");
  await sees(page, /^Live$/);
  assert.equal(page.url(), `${address}/ui/namespaces?q=shop`);
  const cookies = (await page.context().cookies(address)).map((it) => [it.name, it.secure, it.httpOnly, it.sameSite]);
  assert.deepEqual(cookies, [[`__Host-meros-${new URL(address).port}`, true, true, "Strict"]]);
  assert.deepEqual((await sessions()).map((it) => it.spec.groups), [["devs"]]);

  await press(page, "Sign out");
  await sees(page, "Sign in to Meros");
  assert.deepEqual([await sessions(), await page.context().cookies(address)], [[], []]);
  const lines = readFileSync(`${folder}/audit`, "utf8").trim().split("\n").map((it) => JSON.parse(it));
  const audited = lines.filter((it) => it.uri?.startsWith("/session")).map((it) => `${it.principal} ${it.method} ${it.uri} ${it.status}`);
  assert.deepEqual(audited, ["corp:ann@example.com POST /session/token 200", "corp:ann@example.com DELETE /session 200"]);
});

test("a user in no mapped group is told so, and a foreign link signs nobody in", async () => {
  const page = await signIn("bob");
  await sees(page, /corp:bob@example.com can't sign in: no group .*\(corp:all\)/);
  await page.goto(`${address}/ui/sign-in/corp?code=a&state=b`);
  await sees(page, "This sign-in didn't begin in this tab");
  assert.deepEqual(await sessions(), []);
});

test("expired, foreign and unsigned tokens are refused, and a rotated key is accepted", async () => {
  const page = await signIn("bob");
  await sees(page, "can't sign in");
  /** @type {(changes: object) => import("./provider.js").Forgery} */
  const changed = (changes) => (header, claims) => signed(header, { ...claims, ...changes }, provider.key);
  // Finding its primes can take longer than the master waits for the provider.
  const foreignKey = newKey("RS256");
  /** @type {[import("./provider.js").Forgery, string][]} */
  const cases = [
    [changed({}), "corp:bob@example.com can't sign in"],
    [changed({ exp: Math.floor(Date.now() / 1000) - 120 }), "has expired"],
    [changed({ iss: "https://other.example" }), "is from another issuer"],
    [changed({ aud: "other" }), "is for another client"],
    [changed({ nonce: "other" }), "belongs to another sign-in"],
    [(header, claims) => signed(header, claims, foreignKey), "is not signed with a key of the provider"],
    [(_, claims) => `${encoded({ alg: "none" }, claims)}.`, "is not signed with RSA"],
    [(_, claims) => ((text) => `${text}.${createHmac("sha256", SECRET).update(text).digest("base64url")}`)(encoded({ alg: "HS256" }, claims)), "is not signed with RSA"],
  ];
  provider.requests = [];
  for (const [forgery, reason] of cases) {
    provider.forgery = forgery;
    await page.goto(address);
    await press(page, "Sign in with corp");
    await sees(page, reason);
  }
  provider.forgery = null;
  assert.equal(provider.requests.filter((it) => it === "/jwks").length, 1, "only the unknown key is a reason to fetch");
  provider.rotate(newKey("ES256"));
  await sees(await signIn("ann"), "Signed in as corp:ann@example.com");
});

test("meros login trusts only the right fingerprint, and opens a browser that returns to it", async () => {
  const host = new URL(address).host;
  assert.match(await laptop(`login ${host}`).output, /^exit 1[^]*the server isn't trusted/);
  assert.match(await laptop(`login ${host} --fingerprint 00`).output, /^exit 1[^]*another fingerprint/);
  writeFileSync(`${folder}/open`, `#!/bin/sh\necho "$1" >${folder}/opening && /bin/mv ${folder}/opening ${folder}/opened\n`, { mode: 0o700 });
  const login = laptop(`login ${host} --fingerprint ${fingerprint} --port 0`, { BROWSER: `${folder}/open` });
  const redirect = new URL(await login.url).searchParams.get("redirect_uri");
  await assert.rejects(fetch(`${redirect}?code=a&state=b`));
  await until(async () => existsSync(`${folder}/opened`));
  const page = await newPage();
  await page.goto(readFileSync(`${folder}/opened`, "utf8").trim());
  await signInAs(page, "ann");
  await sees(page, "You are signed in");
  assert.match(await login.output, /^exit 0\nsigned in as corp:ann@example.com/);
  assert.match(await laptop("auth whoami").output, /policies +deployer:shop\n/);
  assert.match(await laptop(`config create motd ${folder}/open`).output, /^exit 0/);
  assert.equal(JSON.parse(await admin("config", "list", "--json"))[0].namespace, "shop");
});

test("without a desktop it shows a code; a new session and logout end the former one", async () => {
  const [former, page] = [storedToken(), await newPage()];
  provider.requests = [];
  const login = laptop("login");
  await page.goto(await login.url);
  await until(async () => provider.requests.includes("/token"));
  await press(page, "Continue");
  await signInAs(page, "ann");
  assert.match(await login.output, /^exit 0\nsigned in as corp:ann@example.com/);
  const token = storedToken();
  assert.equal((await ask(token)).status, 200);
  assert.match(await laptop("logout").output, /^exit 0/);
  assert.equal(storedToken(), undefined);
  const left = (await sessions()).map((it) => it.name);
  assert.deepEqual([former, token].filter((it) => left.some((name) => it.includes(name))), []);
  await until(async () => !(await ask(token)).ok);
});

test("meros login takes an API token, which logout leaves valid", async () => {
  const token = await admin("token", "create", "ci", "--policy", "cluster-viewer");
  writeFileSync(`${folder}/ci.token`, token);
  assert.match(await laptop(`login --token-file ${folder}/ci.token`).output, /^exit 0\nsigned in as ci;/);
  assert.match(await laptop("logout").output, /^exit 0[^]*stays valid/);
  await fetch(`${cluster.urls.master}/session/revoke`, { method: "POST", body: JSON.stringify({ token }) });
  assert.equal((await ask(token)).status, 200);
});

test("sessions outlast a provider that is away, but not its change or removal", async () => {
  const page = await signIn("ann");
  await sees(page, /^Live$/);
  provider.isAway = true;
  assert.match(await laptop("login --device").output, /^exit 1[^]*identity provider can't be used/);
  await page.reload();
  await sees(page, /^Live$/);
  await setProvider("--domain", "example.com");
  await sees(page, "Sign in to Meros");
  provider.isAway = false;
  // The secret was kept.
  await press(page, "Sign in with corp");
  await sees(page, /^Live$/);
  assert.doesNotMatch(await admin("auth", "providers", "--json"), /planted/);
  assert.equal(String(spawnSync("grep", ["-rlF", SECRET, folder]).stdout), `${folder}/secret\n`);
  await admin("auth", "remove-provider", "corp");
  await sees(page, "Sign in to Meros");
  await until(async () => !(await sessions()).length);
});

test("a wrong issuer is refused at once, expired sessions go, and failures are limited", async () => {
  await assert.rejects(admin("auth", "set-provider", "corp", "--issuer", provider.issuer, "--client-id", "meros"), /certificate/);
  await assert.rejects(admin("auth", "set-provider", "corp", "--issuer", `${provider.issuer}/`, "--client-id", "meros", "--authority", provider.authority), /calls itself/);
  await setProvider("--client-secret-file", `${folder}/secret`, "--session", "1s");
  const [login, page] = [laptop("login --port 0", { BROWSER: "/bin/true" }), await newPage()];
  await page.goto(await login.url);
  await signInAs(page, "ann");
  await sees(page, "You are signed in");
  await login.output;
  await until(async () => !(await sessions()).length);

  const body = JSON.stringify({ provider: "corp", code: "a", verifier: "b", redirectUri: address });
  const guess = async () => (await fetch(`${cluster.urls.master}/session/token`, { method: "POST", body })).status;
  const statuses = [];
  while (statuses.at(-1) !== 429 && statuses.length < 100) statuses.push(await guess());
  assert.deepEqual([statuses[0], statuses.at(-1)], [403, 429]);
});

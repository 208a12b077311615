// The manual's recipe for each identity provider, against a mock of the rules by which that provider differs.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash, createPublicKey, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Cluster } from "./cluster.js";
import { newKey, signed } from "./provider.js";

/** @typedef {{id: string, secret: string, hasHeader: boolean, form: Record<string, string>}} Sent */
/**
 * @typedef {object} Rules
 * @property {(scopes: string[]) => object} claims
 * @property {[string, string]} [deviceClient] The id and secret of the only client that may use the device flow.
 * @property {(sent: Sent) => boolean} [begins] Whether it issues a device code.
 * @property {(began: Sent) => boolean} [confirms] Whether the user's confirmation succeeds.
 */

const CLIENT = ["ID", "main-secret"];
const [groups, verified] = [{ groups: ["example.com"] }, { email_verified: true }];
/** @type {Rules["claims"]} */
const groupsByScope = (scopes) => ({ ...verified, ...(scopes.includes("groups") && groups) });
/** @type {Record<string, Rules>} */
const PROVIDERS = {
  "Entra ID": { claims: () => groups, deviceClient: ["ID", ""] },
  Google: { claims: () => ({ ...verified, hd: "example.com" }), deviceClient: ["DEVICE_ID", "device-secret"] },
  Okta: { claims: groupsByScope, deviceClient: ["DEVICE_ID", ""] },
  Keycloak: { claims: () => ({ ...groups, ...verified }), begins: (it) => it.form.code_challenge_method === "S256" },
  Authentik: { claims: () => ({ ...groups, email_verified: false }), begins: (it) => "client_id" in it.form },
  Dex: { claims: groupsByScope, confirms: (it) => "client_secret" in it.form },
};

const cluster = new Cluster();
const { folder } = cluster;
const key = newKey("RS256");
const manual = readFileSync(new URL("../../docs/reference/access.md", import.meta.url), "utf8");
/** The first request of each sign-in, by its code. @type {Map<string, Sent>} */
const begun = new Map();
let [rules, issuer] = [PROVIDERS.Dex, ""];

/** @type {(path: string, sent: Sent) => object} */
function answer(path, sent) {
  if (path === "/keys") return { keys: [createPublicKey({ key, format: "jwk" }).export({ format: "jwk" })] };
  if (path.startsWith("/.well-known/")) {
    const urls = { authorization_endpoint: "authorize", token_endpoint: "token", device_authorization_endpoint: "device", jwks_uri: "keys" };
    const endpoints = Object.fromEntries(Object.entries(urls).map(([name, it]) => [name, `${issuer}/${it}`]));
    return { issuer, ...endpoints, token_endpoint_auth_methods_supported: ["client_secret_basic", "client_secret_post"] };
  }
  const isDevice = !sent.form.code;
  const [id, secret] = (isDevice && rules.deviceClient) || CLIENT;
  if (sent.id !== id || sent.secret !== secret) return { error: "invalid_client" };
  if (path === "/device") {
    if (rules.begins?.(sent) === false) return { error: "invalid_request" };
    return { device_code: begin(sent), user_code: "ABCD", verification_uri: `${issuer}/confirm`, interval: 1 };
  }
  const began = begun.get(sent.form.code ?? sent.form.device_code);
  const challenge = sent.form.code_verifier && createHash("sha256").update(sent.form.code_verifier).digest("base64url");
  if (!began || began.form.code_challenge !== challenge) return { error: "invalid_grant" };
  if (isDevice && rules.confirms?.(began) === false) return { error: "access_denied" };
  const claims = { iss: issuer, aud: id, sub: "1", exp: Date.now() / 1000 + 600, nonce: began.form.nonce, email: "ann@example.com" };
  return { id_token: signed({ alg: "RS256" }, { ...claims, ...rules.claims(began.form.scope.split(" ")) }, key) };
}

/** @param {Sent} sent */
function begin(sent) {
  const code = randomUUID();
  begun.set(code, sent);
  return code;
}

const server = createServer(async (request, response) => {
  const url = new URL(request.url ?? "", issuer);
  const form = Object.fromEntries(new URLSearchParams(url.search || (await text(request))));
  const header = request.headers.authorization?.replace("Basic ", "");
  const [id, secret = ""] = header ? atob(header).split(":") : [form.client_id, form.client_secret];
  const sent = { id, secret, hasHeader: Boolean(header), form };
  if (url.pathname === "/authorize") {
    response.writeHead(302, { Location: `${form.redirect_uri}?code=${begin(sent)}&state=${form.state}` }).end();
    return;
  }
  const body = answer(url.pathname, sent);
  response.writeHead("error" in body ? 400 : 200).end(JSON.stringify(body));
});

/** @param {string} line */
const admin = (line) => cluster.run(...line.split(" "), "--identity", `${folder}/master-0/identity.pem`);
/** @param {string} options */
const setProvider = (options) =>
  admin(`auth set-provider corp --issuer ${issuer} --client-id ID --client-secret-file secret.txt ${options}`.replace(/\S+\.txt/g, `${folder}/$&`));

/** Signs in on a host that knows nothing of the cluster, and uses the session. @param {string} flow */
async function logIn(flow) {
  const env = { HOME: `${folder}/${randomUUID()}`, BROWSER: `${folder}/browser`, PATH: process.env.PATH };
  const run = (/** @type {string} */ line) => promisify(execFile)(process.env.MEROS ?? "meros", line.split(" "), { env, timeout: 120_000 });
  await run(`login ${new URL(cluster.urls.master).host} --authority ${folder}/master-0/authority.pem ${flow}`);
  assert.match((await run("auth whoami")).stdout, /corp:ann@example.com[^]*cluster-viewer/);
}

before(async () => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  issuer = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  writeFileSync(`${folder}/secret.txt`, "main-secret\n");
  writeFileSync(`${folder}/device-secret.txt`, "device-secret\r\n");
  writeFileSync(`${folder}/browser`, '#!/bin/sh\nexec curl --silent --location "$1"\n', { mode: 0o700 });
  await cluster.start("master", "--init", "--access", "cluster");
  await setProvider("--session 1h");
  await admin("auth set-group staff cluster-viewer --provider-group corp:example.com");
});
after(() => {
  server.close();
  return cluster.stop();
});

/** @param {string} name */
const recipe = (name) => manual.match(RegExp(`^\\| ${name} \\|[^|]+\\| \`(.+?)\` \\|`, "m"))?.[1] ?? assert.fail(`no recipe for ${name}`);

for (const [name, own] of Object.entries(PROVIDERS)) {
  test(`both flows work with the recipe for ${name}`, async () => {
    rules = own;
    await admin("auth remove-provider corp");
    await setProvider(recipe(name));
    await logIn("--port 0");
    await logIn("--device");
  });
}

test("a client that takes its secret only in the header gets a device code, with or without its id in the form", async () => {
  await setProvider(recipe("Dex"));
  for (const wantsId of [true, false]) {
    rules = { claims: groupsByScope, begins: (it) => it.hasHeader && "client_id" in it.form === wantsId };
    await logIn("--device");
  }
});

test("an unverified address is refused by default, with the option that admits it", async () => {
  rules = PROVIDERS.Authentik;
  await setProvider("--session 1h");
  await assert.rejects(logIn("--port 0"), /--trust-emails/);
});

test("a device client's secret is never shown, outlasts a new key, and goes to no other client", async () => {
  rules = PROVIDERS.Google;
  await setProvider(recipe("Google"));
  assert.doesNotMatch(await admin("auth providers --json"), /device-secret/);
  await admin("secret rotate-key");
  await admin("secret rotate-key");
  await setProvider("--groups-claim hd --device-client-id DEVICE_ID");
  await logIn("--device");
  rules = { ...rules, deviceClient: ["OTHER", ""] };
  await setProvider("--groups-claim hd --device-client-id OTHER");
  await logIn("--device");
});

// An identity provider on loopback: the package oidc-provider, which takes any password.

import { execFileSync } from "node:child_process";
import { createPrivateKey, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

export const SECRET = "planted +/:% secret";
/** @type {Record<string, string[]>} */
const GROUPS = { ann: ["shop devs", "all"], bob: ["all"] };

/** @typedef {(header: any, claims: any) => string} Forgery */

/** A private key as a JWK. @param {string} alg */
export function newKey(alg) {
  const pair = alg === "ES256" ? generateKeyPairSync("ec", { namedCurve: "P-256" }) : generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { ...pair.privateKey.export({ format: "jwk" }), kid: randomUUID(), alg };
}

/** @param {unknown[]} parts */
export const encoded = (...parts) => parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".");

/** With RS256. @type {(header: object, claims: object, key: any) => string} */
export function signed(header, claims, key) {
  const text = encoded(header, claims);
  return `${text}.${sign("sha256", Buffer.from(text), createPrivateKey({ key, format: "jwk" })).toString("base64url")}`;
}

export class IdentityProvider {
  issuer = "";
  key = newKey("RS256");
  /** Replaces the ID tokens that it issues. @type {Forgery | null} */
  forgery = null;
  /** Whether it drops all connections. */
  isAway = false;
  /** The paths of all requests. @type {string[]} */
  requests = [];
  /** @type {import("node:http").RequestListener} */
  #answer = () => {};

  /** @param {string} folder */
  constructor(folder) {
    this.authority = `${folder}/provider.pem`;
    const options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=provider -addext subjectAltName=DNS:localhost";
    execFileSync("openssl", [...options.split(" "), "-keyout", `${folder}/provider.key`, "-out", this.authority], { stdio: "ignore" });
    this.server = createServer({ key: readFileSync(`${folder}/provider.key`), cert: readFileSync(this.authority) }, (request, response) => {
      this.requests.push(request.url ?? "");
      if (this.isAway) request.socket.destroy();
      else this.#answer(request, response);
    });
  }

  /** `localhost` makes it another site than the cluster. @param {string} redirectUri */
  async start(redirectUri) {
    await once(this.server.listen(0, "127.0.0.1"), "listening");
    this.issuer = `https://localhost:${/** @type {import("node:net").AddressInfo} */ (this.server.address()).port}`;
    this.redirectUri = redirectUri;
    this.rotate(this.key);
  }

  /** Signs with this key from now on, and publishes no other. @param {ReturnType<typeof newKey>} key */
  rotate(key) {
    this.key = key;
    const provider = new Provider(this.issuer, {
      clients: [{
        client_id: "meros",
        client_secret: SECRET,
        redirect_uris: [this.redirectUri ?? ""],
        grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
        id_token_signed_response_alg: /** @type {"RS256"} */ (key.alg),
      }],
      jwks: { keys: [key] },
      pkce: { required: () => true },
      claims: { email: ["email", "email_verified"], profile: ["groups"] },
      features: { deviceFlow: { enabled: true } },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] }) }),
    });
    // The tests have no fixed port for the command line.
    provider.Client.prototype.redirectUriAllowed = (/** @type {string} */ uri) => uri === this.redirectUri || /^http:\/\/127\.0\.0\.1:\d+\/corp$/.test(uri);
    provider.use(async (context, next) => {
      await next();
      const body = /** @type {any} */ (context.body);
      // Its pages would load a font from the internet.
      if (typeof body === "string") context.body = body.replace(/@import url\(.*?\);/g, "");
      if (body?.device_code) body.interval = 1;
      if (body?.id_token && this.forgery) {
        const [header, claims] = String(body.id_token).split(".", 2).map((it) => JSON.parse(Buffer.from(it, "base64url").toString()));
        body.id_token = this.forgery(header, claims);
      }
    });
    this.#answer = provider.callback();
  }

  stop() {
    this.server.close();
    this.server.closeAllConnections();
  }
}

/** Fills in its two forms. @type {(page: import("playwright-core").Page, name: string) => Promise<void>} */
export async function signInAs(page, name) {
  await page.locator("[name=login]").fill(name);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
}

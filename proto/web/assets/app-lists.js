// How the lists of an app's form are read from its definition, and written to it. What a row doesn't show is kept.

/** @typedef {import("./lists.js").List} List */

const [PUBLISH, PRIVATE] = ["MEROS_PUBLISH", "MEROS_PRIVATE"];

/** @type {(app: any) => any[]} */
const mappings = (app) => app.container?.portMappings ?? [];

/** @type {(app: any) => any[]} */
const mounts = (app) => app.container?.volumes ?? [];

/** Puts `wanted` in the places of the mounts that `isOwn` selects. @type {(app: any, isOwn: (mount: any) => unknown, wanted: any[]) => void} */
function replaceMounts(app, isOwn, wanted) {
  const volumes = [...mounts(app).flatMap((mount) => (isOwn(mount) ? wanted.splice(0, 1) : [mount])), ...wanted];
  if (volumes.length || app.container) app.container = { type: "MESOS", ...app.container, volumes };
}

/** Replaces the variables that `isOwn` selects. @type {(app: any, isOwn: (value: any) => unknown, wanted: [string, unknown][]) => void} */
function replaceVariables(app, isOwn, wanted) {
  app.env = Object.fromEntries([...Object.entries(app.env ?? {}).filter(([, value]) => !isOwn(value)), ...wanted]);
}

/** The container's port that a route or check leads to. @type {(app: any, user: any) => number | undefined} */
function portOf(app, { port, portName, portIndex }) {
  const mapping = portName ? mappings(app).find(({ name }) => name === portName) : mappings(app)[portIndex ?? 0];
  return port ?? mapping?.containerPort;
}

/** Makes a route or check lead to `port`, which is added if the app lacks it. @type {(app: any, user: any, port?: number) => any} */
function leadingTo(app, user, port) {
  if (port === undefined || port === portOf(app, user) || !app.container?.portMappings) return user;
  if (!mappings(app).some(({ containerPort }) => containerPort === port)) {
    mappings(app).push({ containerPort: port, hostPort: 0, labels: { [PRIVATE]: "true" } });
  }
  const portIndex = mappings(app).findIndex(({ containerPort }) => containerPort === port);
  return { ...user, port: undefined, portName: undefined, portIndex };
}

/** @type {List} */
const variables = {
  title: "Environment variables",
  noun: "variable",
  hint: "Everyone who may view the app can read these, so put passwords into secrets.",
  columns: [{ label: "Name", pointer: "/name", kind: "text" }, { label: "Value", pointer: "/value", kind: "lines" }],
  read: (app) => Object.entries(app.env ?? {}).filter(([, value]) => !value.secret).map(([name, value]) => ({ name, value })),
  write: (app, rows) => replaceVariables(app, (value) => !value.secret, rows.map(({ name, value }) => [name.trim(), value ?? ""])),
};

/** @type {List} */
const secrets = {
  title: "Secrets and configs",
  noun: "secret",
  hint: "Write a config as config:NAME. Without a place, it is a file in /run/secrets.",
  namesSecrets: true,
  columns: [
    { label: "Secret", pointer: "/source", kind: "text" },
    { label: "Variable, or path of a file", pointer: "/place", kind: "text" },
  ],
  read(app) {
    const inVariables = Object.entries(app.env ?? {}).map(([place, value]) => ({ place, key: value.secret }));
    const inFiles = mounts(app).map((mount) => ({ place: mount.containerPath, key: mount.secret, file: mount.containerPath }));
    return [...inVariables, ...inFiles].filter(({ key }) => key).map((row) => ({ ...row, source: app.secrets?.[row.key]?.source }));
  },
  write(app, rows) {
    const [before, pulling] = [app.secrets ?? {}, app.container?.docker?.pullConfig?.secret];
    const listed = secrets.read(app).map(({ key }) => key);
    app.secrets = Object.fromEntries(Object.entries(before).filter(([key]) => key === pulling || !listed.includes(key)));
    for (const row of rows) {
      const source = row.source.trim();
      const name = source.replace(/^config:|[?@].*/g, "").replace(/[^\w.-]/g, "-");
      if (before[row.key]?.source !== source) row.key = name;
      while ((app.secrets[row.key]?.source ?? source) !== source) row.key += "-2";
      app.secrets[row.key] = { source };
      row.place = row.place?.trim() || `/run/secrets/${name}`;
    }
    /** @type {(row: any) => boolean} */
    const isFile = ({ place, file }) => place === file || place.includes("/");
    replaceVariables(app, (value) => value.secret, rows.filter((row) => !isFile(row)).map(({ place, key }) => [place, { secret: key }]));
    replaceMounts(app, (mount) => mount.secret, rows.filter(isFile).map(({ place, key }) => ({ containerPath: place, secret: key })));
  },
};

/** @type {(mount: any) => boolean} */
const isNamed = (mount) => mount.external?.provider === "meros";

/** @type {List} */
const volumes = {
  title: "Volumes",
  noun: "volume",
  hint: "A volume keeps its files when the app is updated or deleted. A new name creates one.",
  columns: [
    { label: "Volume", pointer: "/name", kind: "text" },
    { label: "Path in the container", pointer: "/path", kind: "text" },
    { label: "Read-only", pointer: "/readOnly", kind: "checkbox" },
  ],
  read: (app) => mounts(app).filter(isNamed).map((mount) =>
    ({ mount, name: mount.external.name, path: mount.containerPath, readOnly: mount.mode === "RO" })),
  write(app, rows) {
    // An app with data needs other defaults: its old instance stops first, and isn't replaced while it is unreachable.
    if (rows.length && !mounts(app).some(isNamed)) Object.assign(app, { upgradeStrategy: undefined, unreachableStrategy: undefined });
    replaceMounts(app, isNamed, rows.map(({ mount, name, path, readOnly }) =>
      ({ ...mount, containerPath: path ?? "", mode: readOnly ? "RO" : "RW", external: { provider: "meros", ...mount?.external, name } })));
  },
};

/** @type {List} */
const ports = {
  title: "Ports",
  noun: "port",
  hint: "A published port is open on every host, for everyone. Apps of the same network need none.",
  columns: [
    { label: "Port of the image", pointer: "/port", kind: "number" },
    { label: "Published as (optional)", pointer: "/published", kind: "text" },
  ],
  read: (app) => mappings(app).map((mapping, index) => ({ mapping, index, port: mapping.containerPort, published: mapping.labels?.[PUBLISH] })),
  write(app, rows) {
    for (const user of [...(app.routes ?? []), ...(app.healthChecks ?? [])]) {
      const at = rows.findIndex(({ index }) => index === (user.portIndex ?? 0));
      const usesIndex = !(user.portName || user.port || user.command) && mappings(app).length;
      // If its port is removed, it must be refused, and not lead to another one.
      if (usesIndex) user.portIndex = at < 0 ? rows.length : at;
    }
    const portMappings = rows.map(({ mapping, port, published }) => {
      if (mapping && published === mapping.labels?.[PUBLISH]) return { ...mapping, containerPort: port };
      const labels = { ...mapping?.labels, [PUBLISH]: published, [PRIVATE]: published ? undefined : "true" };
      return { hostPort: 0, ...mapping, containerPort: port, labels };
    });
    app.container = { ...app.container, portMappings };
  },
};

/** Whether it has another login than a secret with passwords. @type {(rule: any) => boolean} */
const needsSignIn = ({ login }) => Boolean(login && !login.secret);

/** @type {List} */
const domains = {
  title: "Domains",
  noun: "domain",
  hint: "Gateways lead these names to the app. By default, signed-in users are the team's members. For a password, name a secret with lines of the form USER:PASSWORD.",
  namesSecrets: true,
  columns: [
    { label: "Domain", pointer: "/names", kind: "words" },
    { label: "Path (optional)", pointer: "/paths", kind: "words" },
    { label: "Port", pointer: "/port", kind: "number" },
    { label: "Secret with passwords (optional)", pointer: "/passwords", kind: "text" },
    { label: "Only for signed-in users", pointer: "/members", kind: "checkbox" },
  ],
  read: (app) => (app.routes ?? []).map((/** @type {any} */ rule) => ({
    rule,
    names: rule.domains,
    paths: rule.paths,
    port: portOf(app, rule),
    passwords: rule.login?.secret,
    members: needsSignIn(rule) || undefined,
  })),
  write(app, rows) {
    app.routes = rows.map(({ rule = {}, names, paths, port, passwords, members }) => {
      const keepsLogin = passwords === rule.login?.secret && Boolean(members) === needsSignIn(rule);
      // A rule without `login` keeps the stored one, and null removes it.
      const wanted = passwords || members ? { secret: passwords, users: members && ["members"] } : null;
      return leadingTo(app, { ...rule, domains: names, paths, login: keepsLogin ? rule.login : wanted }, port);
    });
  },
};

/** @type {List} */
const checks = {
  title: "Health checks",
  noun: "health check",
  hint: "Only healthy instances get requests, and one that keeps failing is replaced.",
  columns: [
    { label: "URL path or command", pointer: "/what", kind: "lines" },
    { label: "Port", pointer: "/port", kind: "number" },
    { label: "Every (seconds)", pointer: "/interval", kind: "number" },
    { label: "It is a command", pointer: "/isCommand", kind: "checkbox" },
  ],
  read: (app) => (app.healthChecks ?? []).filter(isListed).map((/** @type {any} */ check) => ({
    check,
    what: check.command?.value ?? check.path ?? "/",
    port: check.command ? undefined : portOf(app, check),
    interval: check.intervalSeconds,
    isCommand: Boolean(check.command) || undefined,
  })),
  write(app, rows) {
    const listed = rows.map(({ check = {}, what, port, interval, isCommand }) => {
      const kept = { ...(Boolean(isCommand) === Boolean(check.command) ? check : {}), intervalSeconds: interval };
      if (isCommand) return { ...kept, protocol: "COMMAND", command: { ...kept.command, value: what } };
      return leadingTo(app, { protocol: "HTTP", ...kept, path: what }, port);
    });
    app.healthChecks = [...listed, ...(app.healthChecks ?? []).filter((/** @type {any} */ check) => !isListed(check))];
  },
};

/** Checks by TCP or gRPC are edited in the JSON. @type {(check: any) => boolean} */
const isListed = ({ protocol = "HTTP" }) => /HTTP|COMMAND/.test(protocol);

/** Ports are written before the lists that name them. */
export const APP_LISTS = [variables, secrets, volumes, ports, domains, checks];

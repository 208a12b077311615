// Ranks the manual's search for people who type a question: no word is required, and guides come before the reference.

/** @typedef {{ref: string, score: number, words: number}} Result */

/** The pages on frameworks and GPUs are also their guides. */
const GUIDE = /^(guides\/|reference\/(frameworks|gpus)\.)/;
const GUIDE_WEIGHT = 3;
/** What people type, and what the manual says. */
const SYNONYMS = {
  node: "host",
  machine: "host",
  replica: "instance",
  autoscale: "scale automatically",
  delete: "remove",
  revert: "undo",
  postgres: "postgresql",
  notification: "alert",
  email: "mail",
  who: "audit",
};

/** mdBook's globals. @type {any} */
const book = window;
const searchAll = book.elasticlunr.Index.prototype.search;

/** @type {(this: unknown, query: string, options: unknown) => Result[]} */
book.elasticlunr.Index.prototype.search = function (query, options) {
  /** @type {Map<string, Result>} */
  const found = new Map();
  for (const word of new Set(query.toLowerCase().split(/\s+/))) {
    const synonym = Object.entries(SYNONYMS).find(([typed]) => word === typed || word === `${typed}s`)?.[1] ?? "";
    for (const result of searchAll.call(this, `${word} ${synonym}`, options)) {
      const { score = 0, words = 0 } = found.get(result.ref) ?? {};
      found.set(result.ref, { ...result, score: score + Math.sqrt(result.score), words: words + 1 });
    }
  }
  /** @type {(result: Result) => number} */
  const weight = ({ ref, score, words }) => score * words * (GUIDE.test(book.search.doc_urls[ref]) ? GUIDE_WEIGHT : 1);
  return [...found.values()].sort((one, other) => weight(other) - weight(one));
};

// A folder as a list that may be endless: pages are fetched as they are looked at, and given up again when they are far away.
import { get } from "./api.js";
import { encodeKey, fromWire } from "./keys.js";

export const pageSize = 1000;
const keepPages = 12; // with their rows; of the others only where they begin is known

/**
 * @typedef {object} Row A folder or a file.
 * @property {string} key
 * @property {string} name
 * @property {boolean} [folder]
 * @property {number} [size]
 * @property {string} [modified]
 * @property {string} [lastVersion] for a deleted file, the ID of its last content
 */

/**
 * @typedef {object} Source A paged route.
 * @property {string} path its URL, with a query but no cursor
 * @property {(page: object, signal: AbortSignal) => Row[] | Promise<Row[]>} rows
 */

/**
 * @typedef {object} Callbacks
 * @property {() => void} changed there is more to show
 * @property {(error: Error) => void} failed
 */

/**
 * folderSource lists the entries of a folder.
 * @param {string} bucket
 * @param {string} folder
 * @param {string} start what the names begin with
 * @returns {Source}
 */
export function folderSource(bucket, folder, start) {
  return { path: `/buckets/${encodeURIComponent(bucket)}/objects?delimiter=%2F&limit=${pageSize}&prefix=${encodeKey(folder + start)}`, rows: (page) => rowsOf(page, folder) };
}

/** @param {Source} source @param {string} cursor @param {AbortSignal} signal @returns {Promise<{rows: Row[], cursor?: string}>} */
async function fetchPage(source, cursor, signal) {
  const page = await get(source.path + (cursor && `&cursor=${encodeURIComponent(cursor)}`), { signal });
  const rows = await source.rows(page, signal);
  signal.throwIfAborted();
  return { rows, cursor: page.cursor };
}

/** @param {Source} source @param {AbortSignal} signal @returns {AsyncGenerator<Row[]>} all its pages */
export async function* pagesOf(source, signal) {
  let cursor = "";
  do {
    const page = await fetchPage(source, cursor, signal);
    yield page.rows;
    cursor = page.cursor;
  } while (cursor);
}

export class Listing {
  /** @param {Source} source @param {Callbacks} callbacks */
  constructor(source, { changed, failed }) {
    Object.assign(this, { source, changed, failed, done: false, ending: new AbortController() });
    this.pages = [{ cursor: "", first: 0, length: 0, rows: null, used: 0, loading: false }];
    this.clock = 0;
    this.load(0);
  }

  // length is how many rows are known; more may follow until done.
  get length() {
    const last = this.pages.at(-1);
    return last.first + last.length;
  }

  // row is the row at a place; null: it is on its way.
  row(i) {
    if (i < 0 || i >= this.length) return null;
    const at = this.pageOf(i), page = this.pages[at];
    page.used = ++this.clock;
    if (!page.rows) this.load(at);
    return page.rows?.[i - page.first] ?? null;
  }

  /** @returns {Row[] | null} all rows, if they are in memory */
  whole() {
    return this.done && this.pages.every((p) => p.rows) ? this.pages.flatMap((p) => p.rows) : null;
  }

  // more fetches what follows the last known row.
  more() {
    if (!this.done) this.load(this.pages.length - 1);
  }

  close() {
    this.ending.abort();
  }

  pageOf(i) {
    let low = 0, high = this.pages.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if (this.pages[middle].first <= i) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  async load(at) {
    const page = this.pages[at];
    if (page.loading || page.rows) return;
    page.loading = true;
    try {
      const answer = await fetchPage(this.source, page.cursor, this.ending.signal);
      page.rows = answer.rows;
      page.length = page.rows.length;
      if (at === this.pages.length - 1) {
        if (answer.cursor) this.pages.push({ cursor: answer.cursor, first: 0, length: 0, rows: null, used: this.clock, loading: false });
        else this.done = true;
      }
      for (let i = at + 1; i < this.pages.length; i++) this.pages[i].first = this.pages[i - 1].first + this.pages[i - 1].length;
      this.forget(page);
      this.changed();
      if (page.length === 0 && answer.cursor) this.more(); // a page may be empty while more follows
    } catch (error) {
      if (error.name !== "AbortError") this.failed(error);
    }
    page.loading = false;
  }

  forget(newest) {
    const full = this.pages.filter((p) => p.rows?.length && p !== newest).sort((a, b) => a.used - b.used);
    for (const page of full.slice(0, Math.max(0, full.length + 1 - keepPages))) page.rows = null;
  }
}

// rowsOf puts folders and objects of a page in the order of their names.
function rowsOf({ objects, prefixes = [] }, folder) {
  const rows = new Map();
  for (const key of prefixes.map(fromWire)) rows.set(key, { key, folder: true });
  for (const o of objects.map(decoded)) if (o.key !== folder && !rows.has(o.key)) rows.set(o.key, o.key.endsWith("/") ? { key: o.key, folder: true } : o);
  const sorted = [...rows.values()].map((row) => ({ ...row, name: nameOf(row.key, folder) }));
  return sorted.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
}

// nameOf is what a row is called.
function nameOf(key, folder) {
  return key.slice(folder.length).replace(/\/$/, "") || "/";
}

/**
 * decoded is a listed object with its names as strings.
 * @param {{key: import("./keys.js").WireName, target?: import("./keys.js").WireName}} object
 * @returns {{key: string, target: string}} with its other fields
 */
function decoded(object) {
  return { ...object, key: fromWire(object.key), target: fromWire(object.target ?? "") };
}

// walk goes through every object below a folder, in the order of keys.
export async function* walk(bucket, folder, signal) {
  const path = `/buckets/${encodeURIComponent(bucket)}/objects?limit=${pageSize}&prefix=${encodeKey(folder)}`;
  for await (const page of pagesOf({ path, rows: ({ objects }) => objects.map(decoded) }, signal)) yield* page;
}

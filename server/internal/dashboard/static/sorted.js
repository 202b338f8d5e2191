// A listing in another order than the server's. Sorting must read all of it.
import { Listing, pagesOf } from "./listing.js";

/** @typedef {import("./listing.js").Row} Row */
/** @typedef {{by: "name" | "size" | "modified", descending: boolean}} Order */

const keepRows = 20_000;

/** @template T @param {T} a @param {T} b @returns {number} */
const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/**
 * comparator orders rows. By size or date, folders come first, because they have neither.
 * @param {Order} order
 * @returns {(a: Row, b: Row) => number}
 */
function comparator({ by, descending }) {
  const sign = descending ? -1 : 1;
  if (by === "name") return (a, b) => sign * compare(a.name, b.name);
  const value = (row) => (row.folder ? 0 : by === "size" ? row.size : Date.parse(row.modified));
  return (a, b) => Boolean(b.folder) - Boolean(a.folder) || sign * (value(a) - value(b)) || compare(a.name, b.name);
}

/**
 * openListing returns a listing in the given order.
 * @param {import("./listing.js").Source} source
 * @param {Order} order
 * @param {import("./listing.js").Callbacks} callbacks
 * @returns {Listing | SortedListing}
 */
export function openListing(source, order, callbacks) {
  return order.by === "name" && !order.descending ? new Listing(source, callbacks) : new SortedListing(source, order, callbacks);
}

// SortedListing has the methods of Listing. It keeps only the first keepRows rows of its order, and
// shows none until it has read the last page.
class SortedListing {
  /** @type {Row[]} */
  #rows = [];
  #ending = new AbortController();
  done = false;
  read = 0; // rows, including those that were not kept

  constructor(source, order, { changed, failed }) {
    this.source = source;
    this.#load(comparator(order), changed).catch((error) => this.#ending.signal.aborted || failed(error));
  }

  async #load(order, changed) {
    let rows = [];
    const trim = () => { rows = rows.sort(order).slice(0, keepRows); };
    for await (const page of pagesOf(this.source, this.#ending.signal)) {
      rows.push(...page);
      if (rows.length >= 2 * keepRows) trim();
      this.read += page.length;
      if (this.read > page.length) changed(); // a folder of one page shows no progress
    }
    trim();
    [this.#rows, this.done] = [rows, true];
    changed();
  }

  get length() {
    return this.#rows.length;
  }

  /** @param {number} i @returns {Row | null} */
  row(i) {
    return this.#rows[i] ?? null;
  }

  /** @returns {Row[] | null} all rows, if they are in memory */
  whole() {
    return this.done && this.read === this.length ? this.#rows : null;
  }

  more() {}

  close() {
    this.#ending.abort();
  }
}

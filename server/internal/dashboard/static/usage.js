// Who does what: the busiest users and buckets, and what the buckets store.
import { get } from "./api.js";
import { byteRate, chart, periods, powersOfTwo, requestRate } from "./charts.js";
import { h, sentence, setText, table } from "./dom.js";
import { bytes, count, number } from "./format.js";

/**
 * @typedef {{name: string, requests: number, refused: number, failed: number, sent: number, received: number,
 *   request_rates: number[], byte_rates: number[]}} Tenant A user or a bucket of GET /cluster/busiest.
 * @typedef {{bucket: string, owner: string, bytes: number, files: number, versions?: number, snapshot_bytes: number, upload_bytes: number,
 *   nameless_bytes: number, quota?: {bytes?: number, files?: number, snapshot_bytes?: number}}} Stored A bucket of GET /usage.
 */

const colors = /** @type {const} */ (["accent", "second", "third", "fourth", "quiet"]);
const trafficEvery = 5000, storedEvery = 30_000; // milliseconds
const maxRows = 50;

/** @returns {{element: HTMLElement, close: () => void}} */
export function usageView() {
  const users = busiestSection("User"), buckets = busiestSection("Bucket"), stored = h("div", { class: "stored" });
  const span = h("select", { "aria-label": "Period of the graphs", onchange: () => traffic.now() }, periods.map(([value, text]) => h("option", { value }, text)));
  const traffic = poll(trafficEvery, async (signal) => {
    const seconds = Number(span.value), busiest = await get(`/cluster/busiest?minutes=${seconds / 60}`, { signal });
    const times = busiest.times.map((time) => Date.parse(time) / 1000);
    users.update(busiest.users, times, seconds);
    buckets.update(busiest.buckets, times, seconds);
    return busiest.problems ? `The figures are incomplete: ${busiest.problems.join("; ")}` : "";
  });
  const sizes = poll(storedEvery, async (signal) => {
    show(stored, storedTable((await get("/usage", { signal })).buckets));
    return "";
  });
  const element = h("div", { class: "usage" }, h("div", { class: "bar head" }, h("h1", {}, "Usage"), span), traffic.note,
    users.element, buckets.element, h("h2", {}, "Largest buckets"), sizes.note, stored);
  return { element, close: () => [traffic, sizes, users, buckets].forEach((part) => part.close()) };
}

/**
 * poll calls look at intervals while the page is visible, and shows its warning or error in a note.
 * @param {number} every
 * @param {(signal: AbortSignal) => Promise<string>} look
 * @returns {{note: HTMLElement, now: () => Promise<void>, close: () => void}}
 */
function poll(every, look) {
  const note = h("p", { class: "note missing", role: "status" });
  let ending = new AbortController(), timer = 0;
  const close = () => { ending.abort(); clearTimeout(timer); };
  async function now() {
    close();
    const { signal } = (ending = new AbortController());
    const warning = document.hidden ? "" : await look(signal).catch((error) => `The figures are not up to date: ${error.message}`);
    if (signal.aborted) return;
    setText(note, warning && sentence(warning));
    timer = setTimeout(now, document.hidden ? 1000 : every);
  }
  now();
  return { note, now, close };
}

/** show replaces a place's content only if its text differs, so that a selection stays. @param {HTMLElement} place @param {HTMLElement} content */
function show(place, content) {
  if (place.textContent !== content.textContent) place.replaceChildren(content);
}

/**
 * @param {"User" | "Bucket"} kind
 * @returns {{element: HTMLElement, update: (list: Tenant[], times: number[], span: number) => void, close: () => void}}
 */
function busiestSection(kind) {
  const word = kind.toLowerCase(), plots = h("div", { class: "charts" }), rows = h("div", {});
  /** @type {import("./charts.js").Chart[]} */
  let charts = [];
  let plotted = "";
  const close = () => charts.forEach((c) => c.close());
  return { element: h("section", { class: `busiest-${word}s` }, h("h2", {}, `Busiest ${word}s`), plots, rows), close, update(list, times, span) {
    // They are ordered by name, so that two which trade places keep their colors.
    const top = list.slice(0, colors.length).sort((a, b) => a.name.localeCompare(b.name));
    const series = top.map(({ name }, i) => ({ name, color: colors[i] }));
    if (JSON.stringify(series) !== plotted) {
      close();
      plotted = JSON.stringify(series);
      charts = top.length ? [chart(`Requests by ${word}`, series, requestRate), chart(`Throughput by ${word}`, series, byteRate, powersOfTwo)] : [];
      plots.replaceChildren(...charts.map((c) => c.element));
    }
    charts[0]?.draw(times, top.map((t) => t.request_rates), span);
    charts[1]?.draw(times, top.map((t) => t.byte_rates), span);
    show(rows, !list.length ? h("p", { class: "note" }, "There were no requests in this period.")
      : table([kind, "Requests", "Refused (4xx)", "Failed (5xx)", "Read", "Written"],
        list.map((t) => [t.name, number(t.requests), number(t.refused), number(t.failed), bytes(t.sent), bytes(t.received)])));
  } };
}

/** @param {Stored[]} buckets @returns {HTMLElement} */
function storedTable(buckets) {
  if (!buckets.length) return h("p", { class: "note" }, "There are no buckets.");
  const rows = buckets.toSorted((a, b) => b.bytes - a.bytes).slice(0, maxRows).map((b) => [b.bucket, b.owner || "–", bytes(b.bytes), number(b.files),
    b.versions === undefined ? "counting…" : number(b.versions), bytes(b.snapshot_bytes), bytes(b.upload_bytes + b.nameless_bytes), quotaCell(b)]);
  const more = buckets.length > maxRows && h("p", { class: "note" }, `“bucketdb usage” lists all ${count(buckets.length, "bucket")}.`);
  return h("div", {}, table(["Bucket", "Owner", "Size", "Files", "Versions", "Snapshots", "Unfinished", "Quota"], rows), more);
}

/** @param {Stored} b @returns {string | HTMLElement} the fullest part of a bucket's quota */
function quotaCell(b) {
  const parts = { bytes, files: (n) => count(n, "file"), snapshot_bytes: (n) => `${bytes(n)} for snapshots` };
  const [fullest] = Object.entries(parts).filter(([part]) => b.quota?.[part])
    .map(([part, text]) => ({ share: b[part] / b.quota[part], of: text(b.quota[part]) })).sort((x, y) => y.share - x.share);
  return fullest ? h("span", { class: fullest.share > 0.9 ? "problem" : "" }, `${Math.round(100 * fullest.share)}% of ${fullest.of}`) : "–";
}

// The client traffic of the whole cluster during the last hour.
import { get } from "./api.js";
import { byteRate, chart, periods, powersOfTwo, requestRate } from "./charts.js";
import { h, sentence, setText } from "./dom.js";
import { duration, latency } from "./format.js";

/**
 * @typedef {object} Point A point of GET /cluster/load. Rates are per second.
 * @property {string} time
 * @property {number} requests
 * @property {number} failed
 * @property {number} sent
 * @property {number} received
 * @property {number} [p50]
 * @property {number} [p99]
 */

/**
 * loadSection shows the graphs, and names the nodes that they lack.
 * @returns {{element: HTMLElement, update: (signal: AbortSignal, nodes: () => {id: string, started?: string}[]) => Promise<void>, close: () => void}}
 */
export function loadSection() {
  const two = (first, second, color = "second") => [{ name: first, color: "accent" }, { name: second, color }];
  const charts = [
    [["sent", "received"], chart("Throughput", two("read", "written"), byteRate, powersOfTwo)],
    [["requests", "failed"], chart("Requests", two("total", "failed", "bad"), requestRate)],
    [["p50", "p99"], chart("Latency", two("p50", "p99"), latency)],
  ];
  const span = h("select", { "aria-label": "Period of the graphs", onchange: draw }, periods.map(([value, text]) => h("option", { value }, text)));
  const missing = h("p", { class: "note missing", role: "status" });
  const element = h("div", {}, h("div", { class: "bar head" }, h("h2", {}, "Load of the cluster"), span), missing,
    h("div", { class: "charts" }, charts.map(([, c]) => c.element)));
  /** @type {Point[]} */
  let points = [];

  function draw() {
    if (!points.length) return;
    const times = points.map((p) => Date.parse(p.time) / 1000);
    for (const [fields, c] of charts) c.draw(times, fields.map((name) => points.map((p) => p[name] ?? null)), Number(span.value));
  }

  async function update(signal, nodes) {
    try {
      const history = await get("/cluster/load", { signal });
      points = history.points;
      draw();
      const [first, last] = [points[0], points.at(-1)].map((p) => Date.parse(p.time));
      const restarts = nodes().filter((n) => Date.parse(n.started) > first + 60_000)
        .map((n) => `node ${n.id} has been up for only ${duration((last - Date.parse(n.started)) / 1000)}`);
      const gaps = [...history.problems ?? [], ...restarts];
      setText(missing, gaps.length ? sentence(`The graphs are incomplete: ${gaps.join("; ")}`) : "");
    } catch (error) {
      if (error.name !== "AbortError") setText(missing, sentence(`The graphs are not up to date: ${error.message}`));
    }
  }
  return { element, update, close: () => charts.forEach(([, c]) => c.close()) };
}

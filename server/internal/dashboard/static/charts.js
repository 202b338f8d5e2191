// Line charts over time, drawn by uPlot, which index.html loads as a global.
import { h, setText } from "./dom.js";
import { bytes, number } from "./format.js";

export const periods = [[3600, "Last hour"], [900, "Last 15 minutes"], [300, "Last 5 minutes"]];
export const powersOfTwo = Array.from({ length: 50 }, (_, i) => 2 ** i);
/** @param {number} v */
export const byteRate = (v) => `${bytes(v).replace(/\.0+ /, " ")}/s`;
/** @param {number} v */
export const requestRate = (v) => `${number(v < 100 ? Number(v.toPrecision(2)) : Math.round(v))}/s`;

const height = 170;
const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const exactClock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const dark = matchMedia("(prefers-color-scheme: dark)");

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {"accent" | "second" | "third" | "fourth" | "quiet" | "bad"} color a variable of style.css
 */

/**
 * @typedef {object} Chart
 * @property {HTMLElement} element
 * @property {(times: number[], values: (number | null)[][], span: number) => void} draw shows the last
 *   span seconds; times are Unix seconds, and values has a list for each series
 * @property {() => void} close
 */

/**
 * chart draws series on common axes. Its legend has the newest values, or those under the pointer.
 * @param {string} title
 * @param {Series[]} series
 * @param {(value: number) => string} format
 * @param {number[]} [ticks] the distances that ticks of the value axis may have
 * @returns {Chart}
 */
export function chart(title, series, format, ticks) {
  const numbers = series.map(() => h("strong", {}, "–"));
  const at = h("span", { class: "note" });
  const canvas = h("div", { class: "plot", role: "img", "aria-label": title });
  const element = h("section", { class: "chart" }, h("div", { class: "title" }, h("h3", {}, title), at),
    h("p", { class: "legend" }, series.map((s, i) => h("span", { class: s.color }, numbers[i], ` ${s.name}`))), canvas);
  let seconds = 1;

  const color = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
  const axis = { stroke: color("quiet"), font: "12px system-ui, sans-serif", grid: { stroke: color("line"), width: 1 }, ticks: { show: false } };
  const plot = new uPlot({
    width: 300, height, padding: [10, 16, 0, 0], legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
    scales: {
      x: { range: (u) => [u.data[0].at(-1) - seconds, u.data[0].at(-1)] },
      y: { range: (_, low, high) => [0, Math.max(high > 0 ? high * 1.1 : 1, ticks?.[0] ?? 0)] },
    },
    axes: [
      { ...axis, size: 26, space: 55, incrs: [60, 120, 300, 600, 900, 1800], values: (_, times) => times.map((t) => clock.format(t * 1000)) },
      { ...axis, size: 72, space: 28, ...(ticks && { incrs: ticks }), values: (_, values) => values.map((v) => (v ? format(v) : "0")) },
    ],
    series: [{}, ...series.map((s) => ({ stroke: color(s.color), width: 1.5, points: { show: false, size: 4, fill: color(s.color), filter: isolated } }))],
    hooks: { setCursor: [showLegend] },
  }, [[], ...series.map(() => [])], canvas);

  function showLegend({ cursor, data: [times, ...values] }) {
    const i = cursor.idx ?? times.length - 1;
    values.forEach((list, k) => setText(numbers[k], typeof list[i] === "number" ? format(list[i]) : "–"));
    setText(at, cursor.idx != null && times[i] ? exactClock.format(times[i] * 1000) : "");
  }

  function draw(times, values, span) {
    seconds = span;
    plot.setData([times, ...values]);
    showLegend(plot);
    const peak = Math.max(0, ...values.flatMap((list) => list.filter((_, i) => times[i] >= times.at(-1) - span)));
    canvas.setAttribute("aria-label", peak ? `${title}: at most ${format(peak)}` : `${title}: none`);
  }

  const resized = new ResizeObserver(() => canvas.clientWidth && plot.setSize({ width: canvas.clientWidth, height }));
  resized.observe(canvas);
  const recolor = () => plot.redraw(false);
  dark.addEventListener("change", recolor);
  return { element, draw, close: () => { resized.disconnect(); dark.removeEventListener("change", recolor); plot.destroy(); } };
}

/**
 * isolated selects the values between two gaps, which a line would not show.
 * @param {{data: (number | null)[][]}} plot
 * @param {number} series
 * @returns {number[] | null} their indexes
 */
function isolated({ data }, series) {
  const list = data[series];
  const found = [...list.keys()].filter((i) => list[i] !== null && (list[i - 1] ?? null) === null && (list[i + 1] ?? null) === null);
  return found.length ? found : null;
}

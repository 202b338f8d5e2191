// The cluster's background jobs, for administrators.
import { get, send } from "./api.js";
import { sure } from "./access.js";
import { complain, h, menu, setText, table } from "./dom.js";
import { bytes, count, duration } from "./format.js";

/**
 * @typedef {{node?: string, state: string, reason?: string, backlog: number, last_success?: string, last_error?: string, last_error_at?: string}} JobStatus
 * @typedef {{name: string, summary: string, unit?: string, required?: string, paused_since?: string, status: JobStatus}} Job
 */

/** @type {Record<string, string>} */
const badges = { failing: "bad", retrying: "warn", paused: "warn", blocked: "warn", running: "busy", idle: "good" };

/** @param {Job} job @returns {boolean} whether an administrator should look at it; so for a state that this page does not know */
const needsAttention = (job) => Boolean(job.paused_since) || !["idle", "running", "standby"].includes(job.status.state);

/**
 * upkeepSection shows the jobs that need attention, and folds the others away. It is hidden until it has jobs.
 * @returns {{element: HTMLElement, update: (signal: AbortSignal) => Promise<void>}}
 */
export function upkeepSection() {
  const note = h("p", { class: "note" }), allWell = h("p", { class: "note" }), summary = h("summary", {});
  const urgent = jobTable("attention"), others = jobTable("others");
  const element = h("section", { class: "upkeep", hidden: true }, h("h2", {}, "Background jobs"), note, allWell, urgent.element, h("details", {}, summary, others.element));
  return { element, async update(signal) {
    /** @type {{jobs?: Job[], problems?: string[]}} */
    const { jobs, problems = [] } = await get("/cluster/jobs", { signal }).catch((error) => ({ problems: [error.message] }));
    setText(note, problems.length ? `Incomplete: ${problems.join("; ")}` : "");
    if (!jobs) return;
    const troubled = jobs.filter(needsAttention), well = jobs.filter((job) => !needsAttention(job));
    const running = well.filter((job) => job.status.state === "running").length;
    urgent.update(troubled);
    others.update(well);
    setText(allWell, troubled.length || problems.length ? "" : "No job needs attention.");
    setText(summary, `${count(well.length, troubled.length ? "other job" : "job")}: ${running} running, ${well.length - running} idle`);
    element.hidden = false;
  } };
}

/** @param {string} kind its class @returns {{element: HTMLElement, update: (jobs: Job[]) => void}} */
function jobTable(kind) {
  const element = h("div", { class: kind });
  /** @type {Map<string, ReturnType<typeof jobRow>>} */
  let rows = new Map();
  return { element, update(jobs) {
    if (jobs.length !== rows.size || jobs.some((job) => !rows.has(job.name))) { // otherwise the rows stay, and so does the focus
      rows = new Map(jobs.map((job) => [job.name, jobRow(job)]));
      element.replaceChildren(jobs.length ? table(["Job", "State", "Backlog", "Last success", "Last error", ""], [...rows.values()].map((row) => row.cells)) : "");
    }
    for (const job of jobs) rows.get(job.name).update(job);
  } };
}

/** @param {Job} job @returns {{cells: HTMLElement[], update: (job: Job) => void}} */
function jobRow(job) {
  const name = h("div", {}, job.name, h("div", { class: "note" }, job.summary));
  const [state, backlog, success, error] = Array.from({ length: 4 }, () => h("span", {}));
  return { cells: [name, state, backlog, success, error, menu(`Actions for ${job.name}`, () => actions(job))], update(latest) {
    job = latest;
    const { status } = job;
    state.className = `badge ${badges[status.state] ?? ""}`;
    setText(state, status.state);
    setText(backlog, job.unit === "bytes" ? bytes(status.backlog) : job.unit ? count(status.backlog, job.unit.slice(0, -1)) : "–");
    setText(success, status.last_success ? ago(status.last_success) : "–");
    setText(error, status.reason ? `Blocked: ${status.reason}` : status.last_error ? `${ago(status.last_error_at)} on ${status.node}: ${status.last_error}` : "–");
  } };
}

/** @param {string} time @returns {string} */
const ago = (time) => `${duration(Math.max(0, (Date.now() - Date.parse(time)) / 1000))} ago`;

/** @param {Job} job @returns {([string, () => void] | false)[]} */
function actions(job) {
  /** @param {string} method @param {string} action */
  async function change(method, action) {
    const { problems } = await send(method, `/cluster/jobs/${encodeURIComponent(job.name)}/${action}`);
    if (problems) throw new Error(`Not all nodes have confirmed this: ${problems.join("; ")}`);
  }
  if (job.paused_since) return [["Resume", () => change("DELETE", "pause").catch(complain)]];
  return [
    ["Run now", () => change("POST", "run").catch(complain)],
    !job.required && ["Pause…", () => sure(`Pause ${job.name}?`, "It stops on all nodes until you resume it, and its work piles up.", "Pause", () => change("PUT", "pause"), () => {})],
  ];
}

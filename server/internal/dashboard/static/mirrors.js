// The mirrors from and to this cluster.
import { h, table } from "./dom.js";
import { duration, when } from "./format.js";

/**
 * @typedef {{bucket: string, state: string, remote?: string, remote_bucket?: string, snapshot?: string, lag_seconds: number, behind?: boolean,
 *   source_demoted?: boolean, source_gone?: boolean, deleted?: boolean, last_success?: string, last_error?: string, last_error_at?: string, failing?: boolean}} Mirror
 */

/** @returns {{element: HTMLElement, update: (mirrors?: Mirror[]) => void}} a table that is hidden without mirrors */
export function mirrorsSection() {
  const list = h("div", {}), element = h("section", { class: "mirrors", hidden: true }, h("h2", {}, "Mirrors"), list);
  let shown = "";
  return { element, update(mirrors = []) {
    const rows = mirrors.map(rowOf), now = JSON.stringify(rows);
    element.hidden = !rows.length;
    if (now !== shown) list.replaceChildren(table(["Bucket", "State", "Lag", "Last success", "Last error"], rows));
    shown = now;
  } };
}

/** @param {Mirror} m @returns {string[]} */
function rowOf(m) {
  const follows = m.state !== "promoted" && (!m.source_demoted || m.behind);
  const state = [m.state, m.remote && `target ${m.remote}/${m.remote_bucket}`, m.source_demoted && (m.behind ? "stopped by an unfinished switch" : "complete"),
    m.source_gone && (m.deleted ? "its source was deleted" : "its source was deleted or excluded"), follows && !m.snapshot && "first copy"];
  return [m.bucket, state.filter(Boolean).join(", "), follows ? duration(m.lag_seconds) + (m.behind ? ", behind" : "") : "–",
    m.last_success ? when(m.last_success) : "never", m.last_error ? `${m.failing ? "Failing, " : ""}${when(m.last_error_at)}: ${m.last_error}` : "–"];
}

/** @param {Mirror[]} [mirrors] @returns {string} a sentence about the worst of them, or "" if all are well */
export function mirrorProblem(mirrors = []) {
  // A source's error says what to do, and a promoted target's only points to it.
  const failing = mirrors.find((m) => m.failing && m.state !== "promoted") ?? mirrors.find((m) => m.failing);
  const behind = mirrors.find((m) => m.behind);
  if (failing) return `The mirror of ${failing.bucket} is failing: ${failing.last_error}`;
  return behind ? `The mirror of ${behind.bucket} is ${duration(behind.lag_seconds)} behind.` : "";
}

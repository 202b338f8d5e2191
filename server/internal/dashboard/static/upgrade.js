// An upgrade, while it is open.
import { h, setText, table } from "./dom.js";
import { duration } from "./format.js";

/**
 * @typedef {{id: string, release: string, reachable: boolean, ran_ns?: number, held?: boolean, can_return: boolean}} UpgradeNode
 * @typedef {{state: "mixed" | "pending" | "held" | "finishing" | "finished", release: string, return_to?: string, finishes_in_ns?: number,
 *   nodes: UpgradeNode[]}} Upgrade
 */

/** @returns {{element: HTMLElement, update: (upgrade?: Upgrade) => void}} a section that is hidden unless an upgrade is open */
export function upgradeSection() {
  const title = h("h2", {}), about = h("p", {}), list = h("div", {});
  const element = h("section", { class: "upgrade", hidden: true }, title, about, list);
  let shown = "";
  return { element, update(upgrade) {
    element.hidden = !upgrade || upgrade.state === "finished";
    if (element.hidden) return;
    setText(title, `Upgrade to ${upgrade.release}: ${upgrade.state}`);
    setText(about, `${finishText(upgrade)} ${upgrade.return_to ? `Until then, every node can return to ${upgrade.return_to}.` : "Nodes can no longer return to the previous release."}`);
    const rows = upgrade.nodes.map(rowOf), now = JSON.stringify(rows);
    if (now !== shown) list.replaceChildren(table(["Node", "Version", "Ran the new version for", "Can return", ""], rows));
    shown = now;
  } };
}

/** @param {Upgrade} upgrade @returns {string} a sentence on when it finishes */
function finishText({ state, release, finishes_in_ns: left, nodes }) {
  const silent = nodes.filter((n) => !n.reachable).map((n) => n.id).join(", ");
  if (state === "held") return "The upgrade is held: it finishes only with “bucketdb cluster upgrade finish”.";
  if (state === "mixed") return `The upgrade finishes by itself once every node has run ${release} for seven days.`;
  if (silent) return `The upgrade finishes only after a response from ${silent}.`;
  if (state === "pending" && left) return `The upgrade finishes by itself in ${duration(left / 1e9)}, unless you run “bucketdb cluster upgrade hold”.`;
  return "The upgrade is finishing.";
}

/** @param {UpgradeNode} n @returns {string[]} its cells; a table keeps the last one for actions */
function rowOf(n) {
  return [n.id, n.release + (n.held ? ", holds the upgrade" : ""), n.ran_ns ? duration(n.ran_ns / 1e9) : "–", n.can_return ? "yes" : n.reachable ? "no" : "unknown", ""];
}

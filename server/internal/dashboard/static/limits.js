// The limits of users: in words, and their editor.
import { get, send } from "./api.js";
import { field, h } from "./dom.js";
import { bytes, count } from "./format.js";
import { editSettings } from "./settings.js";

/**
 * @typedef {{buckets?: number, quota_bytes?: number, quota_files?: number, quota_snapshot_bytes?: number, public?: boolean,
 *   requests_per_second?: number, bytes_per_second?: number, rotate_keys?: boolean}} Limits -1 is unlimited
 * @typedef {{user?: string, provider?: string, claims?: Record<string, string>}} Subject whose limits they are; the user "*" is the default
 * @typedef {"number" | "size" | "switch"} Kind
 */

const unlimited = -1;
const units = ["", "K", "M", "G", "T", "P"];

/** @type {[keyof Limits, string, Kind][]} */
const all = [
  ["buckets", "Buckets", "number"],
  ["quota_bytes", "Quota of a new bucket", "size"],
  ["quota_files", "Files in that quota", "number"],
  ["quota_snapshot_bytes", "Snapshots in that quota", "size"],
  ["requests_per_second", "Requests a second", "number"],
  ["bytes_per_second", "Bytes a second", "size"],
  ["public", "Public buckets", "switch"],
  ["rotate_keys", "Rotating own keys", "switch"],
];

/** @param {Limits} [l] @returns {string} them in words, or "" */
export function limitsText(l = {}) {
  const shown = (value, format, what) => value !== undefined && (value === unlimited ? `unlimited ${what}` : format(value));
  const quota = [shown(l.quota_bytes, bytes, "bytes"), shown(l.quota_files, (n) => count(n, "file"), "files"),
    shown(l.quota_snapshot_bytes, (n) => `${bytes(n)} of snapshots`, "snapshots")].filter(Boolean).join(", ");
  return [
    shown(l.buckets, (n) => (n ? count(n, "bucket") : "no new buckets"), "buckets"), quota && `${quota} in a new bucket`,
    l.public !== undefined && (l.public ? "may publish" : "nothing public"),
    shown(l.requests_per_second, (n) => `${count(n, "request")}/s`, "requests"), shown(l.bytes_per_second, (n) => `${bytes(n)}/s`, "bandwidth"),
    l.rotate_keys !== undefined && `may ${l.rotate_keys ? "" : "not "}rotate keys`,
  ].filter(Boolean).join("; ");
}

/** @param {Subject} subject @returns {string} its name, which also identifies it */
export function subjectText({ user, provider, claims = {} }) {
  if (provider) return `rule ${provider} ${Object.keys(claims).sort().map((name) => `${name}=${claims[name]}`).join(" ")}`;
  return user === "*" ? "everyone (the default)" : user;
}

/** @param {number | boolean | undefined} value @param {Kind} kind @returns {string} the exact value, as parse reads it */
function write(value, kind) {
  if (value === undefined) return "";
  if (kind === "switch") return value ? "yes" : "no";
  if (value === unlimited) return "unlimited";
  const power = kind === "size" && value > 0 ? units.findLastIndex((_, i) => value % 1024 ** i === 0) : 0;
  return `${value / 1024 ** power}${units[power]}`;
}

/** @param {string} text @param {string} label @param {Kind} kind @returns {number | boolean} */
function parse(text, label, kind) {
  if (kind === "switch") return text === "yes";
  if (text.toLowerCase() === "unlimited") return unlimited;
  const [, digits, unit = ""] = (kind === "size" ? /^(\d+(?:\.\d+)?)\s*(?:([KMGTP])(?:i?B)?|B)?$/i : /^(\d+)$/).exec(text) ?? [];
  const value = Math.round(Number(digits) * 1024 ** units.indexOf(unit.toUpperCase()));
  if (!Number.isSafeInteger(value)) throw new Error(`${label}: give ${kind === "size" ? "a size such as 100G" : "a whole number"}, “unlimited”, or nothing`);
  return value;
}

/** @param {Subject} subject @param {keyof Limits} name @returns {boolean} whether it can have that limit */
function applies({ user, provider }, name) {
  if (user === "root") return name === "public";
  return name !== "rotate_keys" || !(provider || user.includes(":")); // a provider's users have no keys
}

/**
 * editLimits sends only the fields that were changed, so it undoes no other administrator's change of the rest.
 * @param {Subject} subject
 * @returns {Promise<boolean>} whether the form was saved
 */
export function editLimits(subject) {
  const read = async () => (await get("/limits")).stored.find((s) => subjectText(s) === subjectText(subject))?.limits ?? {};
  const shown = all.filter(([name]) => applies(subject, name)), isDefault = subject.user === "*";
  const input = (own, [name, label, kind]) => {
    const value = write(own[name], kind);
    if (kind !== "switch") return field(label, { name, value, placeholder: isDefault ? "unlimited" : "inherited" });
    const unset = isDefault ? `Not set: ${name === "public" ? "allowed" : "forbidden"}` : "Inherited";
    return field(label, { name, value, options: [["", unset], ["yes", "Allowed"], ["no", "Forbidden"]] });
  };
  const save = (changed) => {
    const set = {}, inherit = [];
    for (const [name, label, kind] of shown.filter(([name]) => name in changed)) {
      const text = changed[name].trim();
      if (text) set[name] = parse(text, label, kind);
      else inherit.push(name);
    }
    return send("PATCH", "/limits", { ...subject, set, inherit });
  };
  const advice = shown.length > 1 && h("p", { class: "note" }, "Give a number, a size such as 100G, or “unlimited”. Rates hold on each node. ",
    isDefault ? "Of these, only the one on public buckets binds administrators." : "An empty field is inherited.");
  return editSettings({ title: `Limits of ${subjectText(subject)}`, read, save, fields: (own) => [advice, h("div", { class: "pairs" }, shown.map((limit) => input(own, limit)))] });
}

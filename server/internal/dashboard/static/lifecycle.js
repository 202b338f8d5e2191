// What ends in a bucket by itself, and when: its lifecycle rules.
import { send } from "./api.js";
import { ask, field, h } from "./dom.js";
import { editSettings, requireUnchanged } from "./settings.js";

const ends = [
  ["days", "Delete objects after days"],
  ["version_days", "Delete old versions after days"],
  ["upload_days", "Abort incomplete uploads after days"],
];

// changeLifecycle shows all rules in one form. What a rule says beyond that, such as tags, stays in it.
export function changeLifecycle(name) {
  const path = `/buckets/${encodeURIComponent(name)}`;
  const rules = new Map(); // number in the form → rule
  const list = h("div", { class: "rules" });
  const more = h("button", { type: "button", onclick: () => add({}).querySelector("input").focus() }, "Add a rule");
  let last = 0;

  function add(rule) {
    const n = ++last, otherwise = Boolean(rule.date) || rule.markers !== undefined; // S3 has no days beside these
    const element = h("fieldset", {}, h("legend", {}, rule.id ? `Rule ${n}: ${rule.id}` : `Rule ${n}`),
      field("Keys that begin with", { name: `prefix-${n}`, value: rule.prefix ?? "", placeholder: "any" }),
      ends.map(([what, label]) => {
        const disabled = what === "days" && otherwise;
        return field(label, { name: `${what}-${n}`, type: "number", min: 1, value: rule[what] ?? null, placeholder: "never", disabled }, disabled && "Cannot be combined with this rule's other settings: add another rule.");
      }),
      field("This rule is", { name: `off-${n}`, value: rule.off ? "off" : "on", options: [["on", "On"], ["off", "Off"]] }),
      h("p", { class: "note" }, rest(rule)),
      h("button", { type: "button", onclick: () => { rules.delete(n); element.remove(); more.focus(); } }, `Remove rule ${n}`));
    rules.set(n, rule);
    list.append(element);
    return element;
  }

  function fields({ lifecycle }) {
    if (!lifecycle) throw new Error("you may not see the rules of this bucket, and new ones would replace them unseen: ask an administrator");
    lifecycle.forEach(add);
    return [h("p", {}, "Expiry is permanent, except that objects in a versioned bucket become old versions. Periods are rounded up to the next midnight (UTC). "
      + "Rules take effect within a minute, and also apply to existing data."), list, more];
  }

  return editSettings({ title: `Lifecycle of ${name}`, read: path, fields, save: async (_, { values, shown, latest }) => {
    const wanted = [...rules].map(([n, rule]) => changedRule(rule, (what) => values[`${what}-${n}`]));
    if (wanted.some(endsAll) && !(await ask({ title: `Delete all objects of ${name}?`, action: "Delete them", danger: true, fields: [
      h("p", {}, "A rule matches all keys, so every object in this bucket will expire. Objects that are already old enough are deleted within a minute.")] }))) throw new Error("nothing was saved");
    requireUnchanged("the rules", shown.lifecycle, (await latest()).lifecycle);
    await send("PATCH", path, { lifecycle: wanted }).catch((error) => {
      // The server counts the rules that it got, while the form's numbers skip the removed ones.
      error.message = error.message.replace(/\brule (\d+)/, (_, position) => `rule ${[...rules.keys()][position - 1] ?? position}`);
      throw error;
    });
  } });
}

// changedRule is a rule with what the form says. A field has no line breaks: a prefix with some stays as it is until somebody changes the rest of it.
function changedRule(rule, said) {
  const { prefix = "" } = rule, days = Object.fromEntries(ends.map(([what]) => [what, Number(said(what)) || undefined]));
  return { ...rule, ...days, prefix: said("prefix") === prefix.replace(/[\r\n]/g, "") ? prefix : said("prefix"), off: said("off") === "off",
    keep_versions: days.version_days && rule.keep_versions };
}

function endsAll({ off, days, date, prefix, tags, above, below }) {
  return !off && (days || date) && !prefix && !tags && above === undefined && below === undefined;
}

// rest is what the form has no fields for.
function rest({ tags = {}, above, below, date, keep_versions: kept, markers }) {
  const all = [
    ...Object.entries(tags).map(([name, value]) => `only objects tagged ${name}: ${value}`), above !== undefined && `only more than ${above} bytes`, below !== undefined && `only fewer than ${below} bytes`,
    date && `objects expire on ${date.slice(0, 10)}`, kept && `the last ${kept} versions are kept`, markers && "delete markers without versions are removed",
  ].filter(Boolean);
  return all.length ? `Other settings, which are preserved: ${all.join("; ")}.` : "";
}

// The one way in which dialogs change settings, so that none undoes another client's change.
import { get } from "./api.js";
import { ask } from "./dom.js";

/**
 * editSettings reads a setting when its dialog opens, and saves only the fields that the user changed.
 * An untouched form sends nothing.
 * @template T
 * @param {object} dialog
 * @param {string} dialog.title
 * @param {string | (() => Promise<T>)} dialog.read a path of the API, or a function
 * @param {(shown: T) => unknown[]} dialog.fields
 * @param {(changed: Record<string, string>, state: {values: Record<string, string>, shown: T, latest: () => Promise<T>}) => Promise<unknown>} dialog.save
 *   Where the API replaces several fields together, it takes the untouched ones from latest, which reads again.
 * @param {(shown: T) => string | false} [dialog.action] the button's label, or false if nothing can be changed
 * @returns {Promise<boolean>} whether the form was submitted
 */
export async function editSettings({ title, read, fields, save, action = () => "Save" }) {
  const latest = typeof read === "string" ? () => get(read, { exact: true }) : read;
  const shown = await latest();
  return Boolean(await ask({ title, action: action(shown), fields: fields(shown),
    submit: (values, changed) => Object.keys(changed).length > 0 && save(changed, { values, shown, latest }) }));
}

/**
 * requireUnchanged protects a setting that is edited as a whole, in which two changes cannot be merged.
 * @param {string} what such as "the policy"
 * @param {unknown} shown
 * @param {unknown} latest
 */
export function requireUnchanged(what, shown, latest) {
  const text = (value) => JSON.stringify(value, (_, v) => (typeof v === "bigint" ? String(v) : v));
  if (text(shown) !== text(latest)) throw new Error(`another client has changed ${what} meanwhile: copy what you need, close this dialog and open it again`);
}

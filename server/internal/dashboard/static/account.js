// The user's own access keys and limits.
import { get, send } from "./api.js";
import { ask, complain, field, h, say, sentence, table } from "./dom.js";
import { when } from "./format.js";
import { limitsText } from "./limits.js";

/** @typedef {{access_key: string, secret_key: string}} Credentials */

/** @returns {{element: HTMLElement, close: () => void}} */
export function accountView() {
  const keys = h("div", {}), limits = h("p", {}), ending = new AbortController();
  async function load() {
    const [own, { effective }] = await Promise.all([get("/keys", ending), get("/limits", ending)]);
    const row = ({ access_key: id, created }) => [h("span", {}, h("code", {}, id), id === own.current && h("span", { class: "badge" }, "this login")), when(created),
      own.may_rotate && h("button", { "aria-label": `Rotate ${id}`, onclick: () => rotate(id, own.current).then(load).catch(complain) }, "Rotate…")];
    keys.replaceChildren(own.keys.length ? table(["Access key", "Created", ""], own.keys.map(row)) : "", h("p", { class: "note" }, sentence(own.refusal)));
    limits.textContent = sentence(limitsText({ ...effective, rotate_keys: undefined })) || "You have no limits.";
  }
  load().catch(complain);
  return { element: h("div", { class: "account" }, h("h1", {}, "Account"), h("h2", {}, "Access keys"), keys, h("h2", {}, "Limits"), limits), close: () => ending.abort() };
}

/** @param {number} length @returns {string} text of 5 bits a letter, from the browser's source for secrets */
function random(length) {
  return Array.from(crypto.getRandomValues(new Uint8Array(length)), (b) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[b & 31]).join("");
}

/** @returns {Credentials} */
export function generateKey() {
  return { access_key: "BD" + random(18), secret_key: random(40) };
}

/** @param {Credentials} key @param {string} name of the file @returns {HTMLElement[]} the key as a credentials file has it, and a link that saves that */
export function showKey(key, name) {
  const text = `access_key = ${key.access_key}\nsecret_key = ${key.secret_key}\n`;
  return [h("pre", { class: "secret", tabindex: 0 }, text), h("a", { class: "button", href: `data:text/plain,${encodeURIComponent(text)}`, download: name }, "Save as a file")];
}

/**
 * rotate shows the new key before it revokes the old one, so that neither a lost response nor a
 * closed page can lock the user out. The login's cookie ends with its key, so the page then logs in
 * with the new one.
 * @param {string} id the key to replace
 * @param {string} current the key of this login
 * @returns {Promise<void>}
 */
async function rotate(id, current) {
  const key = generateKey(), endsLogin = id === current;
  const logIn = () => send("POST", "/login", key, { quiet: true });
  const submit = async ({ secret }) => {
    try {
      await send("POST", `/keys/${encodeURIComponent(id)}/rotation`, { ...key, current_secret: secret }, { quiet: true });
    } catch (error) {
      // Without a clear refusal, this attempt or an earlier one may have worked. Then the new key does.
      const refused = [400, 403, 429].includes(error.status);
      const replaced = () => (endsLogin ? logIn().then(() => true) : get("/keys", { quiet: true }).then(({ keys }) => keys.some((k) => k.access_key === key.access_key)));
      if (refused) throw new Error(error.message); // its hint is for programs
      if (await replaced().catch(() => false)) return;
      throw new Error(`${error.message}. Keep the new key: if the old one no longer works, it was replaced`);
    }
    if (endsLogin) await logIn().catch(() => {}); // otherwise the next request leads to the login page
  };
  const saved = h("label", { class: "check" }, h("input", { type: "checkbox", name: "saved", required: true }), "I have saved the new key");
  const done = await ask({ title: `Rotate ${id}`, action: "Replace the key", danger: true, submit, fields: [
    h("p", {}, "This will be your new key. Save it now, because it is not shown again."), ...showKey(key, "new.credentials"), saved,
    field("Current secret key", { name: "secret", type: "password", autocomplete: "current-password", required: true }, `That of ${current}, with which you logged in.`),
    h("p", {}, "Programs that use the old key are refused from then on, and so are its links and temporary credentials.")] });
  if (done) say(`${id} is replaced by ${key.access_key}.`);
}

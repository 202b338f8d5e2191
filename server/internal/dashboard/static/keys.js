// Keys as strings. A name made on a mount may not be UTF-8: each byte of it that is not valid is held
// as the lone surrogate U+DC00 + byte, so that all keys can be joined, cut and compared alike.

/** @typedef {string | {base64: string}} WireName A name as the API's JSON has it. */

const rawBytes = /[\udc80-\udcff]/u;

/** @param {string} char @returns {string} its low byte, percent-encoded */
const percent = (char) => `%${(char.charCodeAt(0) & 0xff).toString(16).padStart(2, "0")}`;

/** @param {string} text @param {number} base @returns {string} text with each %XX as the character base + XX */
const unpercent = (text, base) => text.replace(/%(..)/g, (_, hex) => String.fromCharCode(base + parseInt(hex, 16)));

/**
 * encodeKey is encodeURIComponent for keys.
 * @param {string} key
 * @returns {string}
 */
export function encodeKey(key) {
  return Array.from(key, (char) => (rawBytes.test(char) ? percent(char) : encodeURIComponent(char))).join("");
}

/**
 * decodeKey reverses encodeKey.
 * @param {string} text
 * @returns {string}
 */
export function decodeKey(text) {
  const character = /%[cd][\da-f]%[89ab][\da-f]|%e[\da-f](%[89ab][\da-f]){2}|%f[\da-f](%[89ab][\da-f]){3}|%[\da-f]{2}/gi;
  return text.replace(character, (bytes) => {
    try {
      return decodeURIComponent(bytes);
    } catch {
      return unpercent(bytes, 0xdc00);
    }
  });
}

/** @param {WireName} name @returns {string} */
export function fromWire(name) {
  return typeof name === "string" ? name : decodeKey(Array.from(atob(name.base64), percent).join(""));
}

/** @param {string} key @returns {WireName} */
export function toWire(key) {
  return rawBytes.test(key) ? { base64: btoa(unpercent(encodeKey(key), 0)) } : key;
}

/**
 * fromField restores the bytes that a form turned into U+FFFD, if the text still begins as it did.
 * @param {string} text what the field holds now
 * @param {string} initial the key that it was filled with
 * @returns {string}
 */
export function fromField(text, initial) {
  const shown = initial.replace(new RegExp(rawBytes, "gu"), "\ufffd");
  return text.startsWith(shown) ? initial + text.slice(shown.length) : text;
}

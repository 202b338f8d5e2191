// The REST API as the page uses it. GET /openapi.json describes it.
import { encodeKey } from "./keys.js";

// The API's hints are for programs. Those that name a route, a header or a flag are replaced, by how they begin.
const hintsForPeople = [
  ["correct the request", ""],
  ["check the bucket and the key", "it may have been deleted or moved"],
  ["create the bucket first", "check its name"],
  ["send it as a multipart upload", ""],
  ["send valid credentials", "log in again"],
  ["the object does not meet the request's condition", "it exists already, or has changed"],
  ["the outcome is unknown", "the outcome is unknown: check the result before you try again"],
  ["this operation is not supported", ""],
];

// Problem is an answer that is an error: what happened, and what to do about it.
export class Problem extends Error {
  constructor(status, { kind = "", message, hint = "" }) {
    super(message);
    Object.assign(this, { status, kind, hint: hintsForPeople.find(([start]) => hint.startsWith(start))?.[1] ?? hint });
  }
}

// prefix is what a reverse proxy puts before the node's paths, or "".
const prefix = new URL("..", import.meta.url).pathname.slice(0, -1);

// located returns the address at which the browser reaches a path of the API.
export const located = (path) => prefix + path;

// headersFor returns the headers of every request. No page of another server can send the first.
// With the second, the node notices if a proxy rewrites the path.
export function headersFor(url) {
  return { "Bucketdb-Csrf": "1", "Bucketdb-Path": url.split("?")[0] };
}

// checkSender returns a Problem if a response is not a node's: a proxy's 200 or 404 says nothing
// about an object. header returns the value of a response header, or null.
export function checkSender(status, header) {
  if (header("Bucketdb-Cluster") !== null || header("Bucketdb-Error") !== null || (status >= 400 && ![404, 409, 410, 412].includes(status))) return null;
  return new Problem(502, { message: `the response ${status} did not come from a BucketDB node`, hint: "check the proxy in front of it" });
}

// problemOf reads an error answer; one of a proxy has no JSON. Unless it is quiet, a 401 leads to the login page.
export function problemOf(status, text, quiet = false) {
  let found = null;
  try {
    found = JSON.parse(text);
  } catch {
    // told below
  }
  if (status === 401 && !quiet) document.dispatchEvent(new Event("login-needed"));
  return new Problem(status, found?.message ? found : { message: `the server responded ${status}`, hint: "try again in a moment" });
}

// unreachable is the Problem of a request that got no response, or only part of one.
export function unreachable() {
  return new Problem(0, { kind: "unreachable", message: "the server is not responding", hint: "check that it is running and that you are connected" });
}

// lost rethrows a network error as a Problem. An abort stays what it is.
function lost(error) {
  throw error.name === "AbortError" ? error : unreachable();
}

// request sends a request and resolves to the Response. Every other outcome is a Problem.
export async function request(method, path, { body, signal, ...more } = {}) {
  const answer = await fetch(located(path), { method, signal, headers: { ...headersFor(path), ...more.headers }, body }).catch(lost);
  const foreign = checkSender(answer.status, (name) => answer.headers.get(name));
  if (foreign) throw foreign;
  if (!answer.ok) throw problemOf(answer.status, await answer.text().catch(lost), more.quiet);
  return answer;
}

// A Number rounds integers above 2^53. These two carry them as BigInt, in browsers that have JSON.rawJSON.
const readExactly = (_, value, { source = "" } = {}) => (!Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value);
const writeExactly = (_, value) => (typeof value === "bigint" ? JSON.rawJSON(String(value)) : value);

async function jsonOf(answer, exact = false) {
  return JSON.parse(await answer.text().catch(lost), exact ? readExactly : undefined);
}

// get resolves to the answer's JSON, send likewise (null: none), with a JSON body. The option exact is for values that are sent back.
export async function get(path, options) {
  return jsonOf(await request("GET", path, options), options?.exact);
}

export async function send(method, path, value, options) {
  const answer = await request(method, path, { ...options, body: JSON.stringify(value, writeExactly) });
  return answer.status === 204 ? null : jsonOf(answer);
}

// objectPath is the URL of an object. Every slash of the key is escaped: browsers would tidy up the rest.
export function objectPath(bucket, key) {
  return `/objects/${encodeURIComponent(bucket)}/${encodeKey(key)}`;
}

/**
 * @typedef {object} BucketPermissions
 * @property {string} name
 * @property {Set<string>} may the actions in the bucket, which GET /openapi.json lists
 * @property {boolean} [read_only] it is the read-only side of a mirror
 * @property {boolean} [public] by its policy or ACL
 * @property {boolean} [public_acls] an object's own ACL can make it public; absent if the user may not know
 */

/**
 * permissions asks the server what the user may do. A view offers a control only if its action is
 * reported, and never infers that from a role.
 * @param {string} [query]
 * @returns {Promise<{may: Set<string>, buckets: BucketPermissions[], storage?: string[]}>} by default for all buckets that the user may read
 */
export async function permissions(query = "") {
  const { actions, buckets, storage } = await get(`/permissions${query}`);
  return { may: new Set(actions), storage, buckets: buckets.map((b) => ({ ...b, may: new Set(b.actions) })) };
}

/**
 * permissionsIn is permissions for one bucket. Its actions include those that need no bucket.
 * @param {string} bucket
 * @param {string} [key] an object, or a folder, which stands for any key below it. Without one, all of the bucket's settings are covered too.
 * @returns {Promise<BucketPermissions>}
 */
export async function permissionsIn(bucket, key) {
  const { may, buckets: [found] } = await permissions(`?bucket=${encodeURIComponent(bucket)}${key === undefined ? "" : `&key=${encodeKey(key)}`}`);
  return { name: bucket, ...found, may: new Set([...may, ...(found?.may ?? [])]) };
}

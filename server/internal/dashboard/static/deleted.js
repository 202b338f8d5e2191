// The deleted files of a bucket that keeps versions. A file is deleted while its latest version is a
// delete marker.
import { get, objectPath, send } from "./api.js";
import { encodeKey, fromWire, toWire } from "./keys.js";
import { pageSize } from "./listing.js";

/**
 * @typedef {object} Version An entry of GET /buckets/BUCKET/versions.
 * @property {{key: import("./keys.js").WireName, size: number, modified: string}} object
 * @property {string} id
 * @property {boolean} [latest]
 * @property {boolean} [marker]
 */

/** @param {string} bucket @param {string} prefix @param {number} limit @returns {string} */
function versionsPath(bucket, prefix, limit) {
  return `/buckets/${encodeURIComponent(bucket)}/versions?limit=${limit}&prefix=${encodeKey(prefix)}`;
}

/**
 * history returns the delete markers that hide a key, newest first, and the version below them.
 * @param {string} bucket
 * @param {string} key
 * @param {AbortSignal} [signal]
 * @returns {Promise<{markers: Version[], content?: Version}>}
 */
async function history(bucket, key, signal) {
  const markers = [];
  let cursor = "";
  do {
    const page = await get(versionsPath(bucket, key, 10) + (cursor && `&cursor=${encodeURIComponent(cursor)}`), { signal });
    for (const version of page.versions) {
      if (fromWire(version.object.key) !== key) return { markers };
      if (!version.marker) return { markers, content: version };
      markers.push(version);
    }
    cursor = page.cursor;
  } while (cursor);
  return { markers };
}

/**
 * deletedSource lists the files that can be restored in a folder and all its subfolders, which may
 * have vanished with their files.
 * @param {string} bucket
 * @param {string} folder
 * @param {string} start what the names begin with
 * @returns {import("./listing.js").Source}
 */
export function deletedSource(bucket, folder, start) {
  async function rows({ versions, cursor }, signal) {
    const found = [];
    for (const [key, [latest, ...older]] of Map.groupBy(versions, (v) => fromWire(v.object.key))) {
      if (!latest.latest || !latest.marker) continue;
      let content = older.find((v) => !v.marker);
      if (!content && cursor && key === fromWire(versions.at(-1).object.key)) ({ content } = await history(bucket, key, signal)); // on the next page
      if (content) found.push({ key, name: key.slice(folder.length), size: content.object.size, modified: content.object.modified, lastVersion: content.id });
    }
    return found;
  }
  return { path: versionsPath(bucket, folder + start, pageSize), rows };
}

/**
 * undelete restores a file by removing its delete markers, the latest one last. While versioning is
 * suspended it copies the content instead, because a new upload would take the marker's ID, "null".
 * @param {string} bucket
 * @param {string} key
 * @returns {Promise<void>}
 */
export async function undelete(bucket, key) {
  const { markers, content } = await history(bucket, key);
  if (!markers.length || !content) throw new Error(`${key} already exists, or has no earlier version`);
  if (markers.some(({ id }) => id === "null")) {
    await send("POST", `${objectPath(bucket, key)}?copy&version=${encodeURIComponent(content.id)}`, { key: toWire(key), no_replace: true });
    return;
  }
  for (const { id } of markers.reverse()) await send("DELETE", `${objectPath(bucket, key)}?version=${encodeURIComponent(id)}`);
}

// Uploads: many files at once, large ones in parts, each of which is repeated where it fails. A pause keeps the parts that have arrived.
import { checkSender, get, headersFor, located, objectPath, Problem, problemOf, send, unreachable } from "./api.js";
import { sentence } from "./dom.js";
import { bytes, count, duration } from "./format.js";
import { job } from "./jobs.js";
import { checksum, find, forget, keep, partsOf } from "./kept.js";
import { encodeKey } from "./keys.js";
import { change } from "./session.js";

const partSize = 16 << 20; // larger files go in parts
const maxParts = 10_000;
const maxTries = 6;

// slots bound the requests under way: browsers open six connections to a server, and the page needs some.
const slots = { free: 4, waiting: [] };

async function inSlot(signal, work) {
  if (slots.free > 0) slots.free--;
  else await new Promise((resolve) => slots.waiting.push(resolve));
  try {
    signal.throwIfAborted();
    return await work();
  } finally {
    const next = slots.waiting.shift();
    if (next) next();
    else slots.free++;
  }
}

// put sends one body and tells how far it is, which fetch cannot.
function put(method, url, body, more, signal, progress) {
  return new Promise((resolve, reject) => {
    const x = new XMLHttpRequest();
    const abort = () => x.abort();
    x.open(method, located(url));
    for (const [name, value] of Object.entries({ ...headersFor(url), ...more })) x.setRequestHeader(name, value);
    x.upload.onprogress = (event) => progress?.(event.loaded);
    x.onload = () => {
      const foreign = checkSender(x.status, (name) => x.getResponseHeader(name));
      if (foreign || x.status >= 300) reject(foreign ?? problemOf(x.status, x.responseText));
      else resolve(JSON.parse(x.responseText));
    };
    x.onerror = () => reject(unreachable());
    x.onabort = () => reject(signal.reason);
    x.onloadend = () => signal.removeEventListener("abort", abort);
    signal.addEventListener("abort", abort);
    x.send(body);
  });
}

// away counts the requests that wait for the server, or for somebody to log in again.
let away = 0;

// persist repeats what failed for a reason that may pass. A server that is gone is waited for, however long that takes.
async function persist(signal, work) {
  for (let tries = 1; ; tries++) {
    try {
      return await inSlot(signal, work);
    } catch (error) {
      const passing = error instanceof Problem && ([0, 401, 502, 503, 504].includes(error.status) || error.kind === "Conflict");
      if (!passing || tries === maxTries) throw error;
      if (error.kind !== "Conflict" && (await missed(signal))) tries = 0;
      else await rest(signal, 500 * 2 ** tries);
    }
  }
}

// missed waits until the server answers who is logged in, and resolves to whether that took a while.
async function missed(signal) {
  for (let waited = false; ; waited = true) {
    const who = await get("/login", { signal }).catch((error) => { if (error.name === "AbortError") throw error; });
    if (who && (who.user || !who.required)) return waited;
    away++;
    await rest(signal, 1000).finally(() => away--);
  }
}

function rest(signal, time) {
  return new Promise((resolve, reject) => {
    const end = () => { clearTimeout(timer); reject(signal.reason); };
    const timer = setTimeout(() => { signal.removeEventListener("abort", end); resolve(); }, time);
    signal.addEventListener("abort", end);
  });
}

// Sending is one file on its way. What has arrived is kept while the upload rests.
class Sending {
  constructor(bucket, key, file) {
    Object.assign(this, { url: objectPath(bucket, key), bucket, key, file, sent: new Map(), upload: null, parts: new Map(), change: change() });
  }

  get bytes() {
    let sum = 0;
    for (const n of this.sent.values()) sum += n;
    return Math.min(sum, this.file.size);
  }

  // send stores the file; over: also where the name is taken.
  async send(signal, over, progress) {
    const type = { "Content-Type": this.file.type || "application/octet-stream" };
    const only = over ? {} : { "If-None-Match": "*" };
    const note = (part) => (n) => { this.sent.set(part, n); progress(); };
    if (this.file.size <= partSize) {
      await persist(signal, () => put("PUT", this.url, this.file, { ...type, ...only, ...this.change.headers() }, signal, note(0)));
    } else {
      if (!over && (await persist(signal, () => this.taken(signal)))) throw new Problem(412, { message: "the name already exists" });
      if (!this.upload) await this.findParts(signal, note);
      await this.sendParts(signal, type, over, note);
      const list = [...this.parts.values()].sort((a, b) => a.number - b.number);
      await persist(signal, () => put("POST", `${this.url}?upload=${this.upload}`, JSON.stringify({ parts: list }), { ...only, ...this.change.headers() }, signal));
    }
    this.sent.set(0, this.file.size);
    if (this.upload) forget(this.upload);
  }

  // piece is what a part has of the file.
  piece(number) {
    const size = Math.max(partSize, Math.ceil(this.file.size / maxParts));
    return this.file.slice((number - 1) * size, number * size);
  }

  // findParts goes on with what a page before this one sent of the same file.
  async findParts(signal, note) {
    const id = await find(this.bucket, this.key, this.file);
    if (!id) return;
    try {
      for (const part of await persist(signal, () => partsOf({ id, bucket: this.bucket, key: this.key }, signal))) {
        const piece = this.piece(part.number);
        if (part.size !== piece.size || part.sha256 !== (await checksum(piece))) continue; // cut elsewhere by another release, or changed since
        this.parts.set(part.number, part);
        note(part.number)(part.size);
      }
      this.upload = id;
    } catch (error) {
      if (error.status !== 404) throw error;
      forget(id); // the server has dropped it
    }
  }

  // taken asks before all the parts are sent in vain.
  async taken(signal) {
    const { objects } = await get(`/buckets/${encodeURIComponent(this.bucket)}/objects?limit=1&prefix=${encodeKey(this.key)}`, { signal });
    return objects[0]?.key === this.key;
  }

  async sendParts(signal, type, over, note) {
    this.upload ??= (await persist(signal, () => put("POST", `${this.url}?uploads`, null, type, signal))).upload;
    await keep(this.upload, { bucket: this.bucket, key: this.key, file: this.file, over });
    const left = [];
    for (let number = 1; this.piece(number).size > 0; number++) if (!this.parts.has(number)) left.push(number);
    const work = async () => {
      for (let number = left.shift(); number; number = left.shift()) {
        const body = this.piece(number);
        try {
          this.parts.set(number, await persist(signal, () => put("PUT", `${this.url}?upload=${this.upload}&part=${number}`, body, {}, signal, note(number))));
        } catch (error) {
          left.length = 0; // the others end, too
          throw error;
        }
        note(number)(body.size);
      }
    };
    await Promise.all([work(), work(), work()]);
  }

  // drop has the server forget the parts.
  async drop() {
    if (!this.upload) return;
    forget(this.upload);
    await send("DELETE", `${this.url}?upload=${this.upload}`).catch(() => {}); // the server drops old ones by itself
  }
}

// upload sends files, an async iterator of { file, path } below a folder, or { path } for an empty folder, and calls changed as they arrive.
export async function upload(bucket, folder, files, changed, over = false) {
  const taken = [], failed = [], active = new Set();
  let seen = 0, total = 0, arrived = 0, ready = 0, searching = true, cancelled = false;
  let turn = new AbortController(); // ends with a pause
  let resume = null;
  const title = `Upload to ${folder || bucket}`;
  const view = job(title, {
    pause: () => { resume = Promise.withResolvers?.() ?? resolvers(); turn.abort(); show(); },
    resume: () => { turn = new AbortController(); resume.resolve(); resume = null; show(); },
    cancel: () => { cancelled = true; turn.abort(); resume?.resolve(); },
  });

  const sent = () => ready + [...active].reduce((sum, s) => sum + s.bytes, 0);
  const pace = []; // of the last seconds: [time, bytes]
  function show() {
    const now = sent();
    const state = resume ? "Paused" : away ? "Waiting for the server" : left(now);
    view.show(searching || !total ? null : now / total, [`${arrived} of ${count(seen, "file")}`, `${bytes(now)} of ${bytes(total)}`, state].filter(Boolean).join(" · "));
  }

  // left is how long the rest will take if it goes on like this.
  function left(now) {
    const [since, before] = pace[0] ?? [];
    const time = (performance.now() - since) / 1000;
    return time > 2 && now > before && !searching ? `${duration(Math.ceil(((total - now) * time) / (now - before)))} left` : "";
  }
  const clock = setInterval(() => {
    if (resume || away) pace.length = 0;
    else pace.push([performance.now(), sent()]);
    if (pace.length > 10) pace.shift();
    show();
  }, 1000);

  async function work() {
    for (;;) {
      const item = !cancelled && next();
      if (!item) return;
      active.add(item);
      while (!cancelled) {
        try {
          await item.send(turn.signal, over, show);
          arrived++;
          ready += item.file.size;
          changed();
        } catch (error) {
          if (error.name === "AbortError") {
            await resume?.promise;
            continue;
          }
          if (error.status === 412) taken.push(item);
          else failed.push(Object.assign(item, { error }));
          total -= item.file.size;
          await item.drop();
        }
        break;
      }
      item.change.end();
      active.delete(item);
      show();
      if (cancelled) await item.drop();
    }
  }

  // All files are counted before the first is sent: so the bar is of the whole, and a folder that cannot be read does not arrive in part.
  const found = [];
  try {
    for await (const entry of files) {
      if (cancelled) break;
      seen = found.push(entry);
      total += entry.file?.size ?? 0;
    }
  } catch (error) {
    clearInterval(clock);
    return view.finish(`Nothing was sent: not all of it can be read. ${sentence(error.message)} Look for broken links and missing permissions.`, { stay: true });
  }
  searching = false;
  show();
  found.reverse();

  function next() {
    const entry = found.pop();
    return entry && new Sending(bucket, folder + entry.path, entry.file ?? new File([], entry.path));
  }

  await Promise.all([work(), work(), work(), work()]).finally(() => clearInterval(clock));
  changed();
  if (cancelled) return view.finish(`Cancelled; ${count(arrived, "file")} had arrived`);
  if (!taken.length && !failed.length) return view.finish(`${count(arrived, "file")} arrived`);
  const again = async function* (some) { for (const s of some) yield { file: s.file, path: s.key.slice(folder.length) }; };
  if (failed.length) {
    const [{ key, error }] = failed;
    view.finish(`${count(arrived, "file")} arrived. ${key}${failed.length > 1 ? ` and ${failed.length - 1} more` : ""} did not: ${error.message}. ${sentence(error.hint)}`,
      { stay: true, buttons: [["Try again", () => upload(bucket, folder, again(failed), changed, over)]] });
  }
  if (taken.length) {
    (failed.length ? job(title, {}) : view).finish(taken.length === 1 ? `${taken[0].key} already exists.` : `${taken.length} names already exist.`,
      { stay: true, buttons: [["Replace", () => upload(bucket, folder, again(taken), changed, true)], ["Keep existing", () => {}]] });
  }
}

function resolvers() {
  const all = {};
  all.promise = new Promise((resolve) => { all.resolve = resolve; });
  return all;
}

// chosen are the files of an input; those of a folder know their path.
export async function* chosen(input) {
  for (const file of input) yield { file, path: file.webkitRelativePath || file.name };
}

// dropped finds the files of a drop, and goes through its folders. The entries have to be taken at once: the event forgets them.
export function dropped(transfer) {
  const entries = [...transfer.items].filter((i) => i.kind === "file").map((i) => i.webkitGetAsEntry()).filter(Boolean);
  return below(entries);
}

async function* below(entries) {
  for (const entry of entries) {
    const path = entry.fullPath.slice(1);
    if (entry.isFile) {
      yield { file: await new Promise((resolve, reject) => entry.file(resolve, reject)), path };
      continue;
    }
    const reader = entry.createReader();
    let inside = 0;
    for (;;) {
      const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      if (some.length === 0) break;
      inside += some.length;
      yield* below(some);
    }
    if (inside === 0) yield { path: path + "/" };
  }
}

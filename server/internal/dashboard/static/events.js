// What happens to names and files, as GET /events tells it: the newest first, while somebody looks.
import { get, request } from "./api.js";
import { h, sentence, setText } from "./dom.js";
import { address } from "./files.js";
import { number } from "./format.js";

const most = 300; // rows
const silence = 5000; // milliseconds; the server says something twice a second
const hidden = "\0"; // stands for the folder of the versions, which no listing shows
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const kinds = { put: ["good", "put"], gone: ["bad", "deleted"], changed: ["busy", "changed"], gap: ["warn", "gap"] };

export function eventsView() {
  const state = h("p", { class: "note", role: "status" });
  const hold = h("button", { onclick: () => { held = !held; turn(); } }, "Pause");
  const list = h("ol", { class: "log" });
  const element = h("div", {}, h("div", { class: "bar" }, h("h1", {}, "Events"), hold), state, list);
  const names = new Names();
  const rows = []; // the newest first; those that are new have no element yet
  let held = false, stream = null, timer = 0, frame = 0, told = "";

  // turn begins to listen, or ends it: nobody reads what comes while the page is out of sight.
  function turn() {
    setText(hold, held ? "Resume" : "Pause");
    clearTimeout(timer);
    if (held || document.hidden) stop("Paused.");
    else if (!stream) listen((stream = new AbortController()));
  }
  function stop(why) {
    stream?.abort();
    stream = null;
    setText(state, why);
  }

  async function listen(own) {
    let alarm = 0, silent = false;
    const wait = () => { clearTimeout(alarm); alarm = setTimeout(() => { silent = true; own.abort(); }, silence); };
    try {
      wait();
      const answer = await request("GET", "/events", own);
      add({ kind: "gap", time: new Date() });
      setText(state, "Names and files of all buckets, as they change now.");
      const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ""; ;) {
        const { value, done } = await reader.read();
        if (done) throw new Error("the server has ended the stream");
        wait();
        const lines = (rest + value).split("\n");
        rest = lines.pop();
        take(lines.map((line) => JSON.parse(line)));
      }
    } catch (error) {
      if (stream !== own) return; // nobody wants it any more
      stop(`${silent ? "The server stopped responding." : sentence(error.message)} This page retries automatically.`);
      timer = setTimeout(turn, 2000);
    } finally {
      clearTimeout(alarm);
    }
  }

  // take makes rows of events. Those of one index are one change, of which the name, which comes first, says enough.
  function take(events) {
    for (const { kind, partition, index, dir, name, inode, time } of events) {
      const change = `${partition}:${index}`;
      if (kind === "entry") {
        told = change;
        if (name.includes?.("\0")) continue; // a version that is kept
        names.put(dir, readable(name), inode);
        add({ kind: inode ? "put" : "gone", dir, name: readable(name), time });
      } else if (kind === "inode" && told !== change && names.of.has(inode)) add({ kind: "changed", ...names.of.get(inode), time });
      else if (kind === "gap") add({ kind, time });
    }
  }

  // add keeps a row for the next frame. What happens to one thing again and again has one row.
  function add(row) {
    const [last] = rows;
    if (!last && row.kind === "gap") return;
    if (last && ["kind", "dir", "name"].every((k) => last[k] === row[k])) Object.assign(last, { time: row.time, times: last.times + 1 });
    else rows.unshift({ ...row, times: 1 });
    if (rows.length > most) rows.pop();
    frame ||= requestAnimationFrame(draw);
  }

  function draw() {
    frame = 0;
    const known = rows.findIndex((r) => r.element);
    const fresh = known < 0 ? rows : rows.slice(0, known);
    for (const row of fresh) show(row);
    list.prepend(...fresh.map((r) => r.element));
    while (list.children.length > rows.length) list.lastChild.remove();
    for (const row of rows.slice(0, fresh.length + 1)) {
      setText(row.at, clock.format(new Date(row.time)));
      setText(row.count, row.times > 1 && row.kind !== "gap" ? `${number(row.times)} times` : "");
    }
  }

  function show(row) {
    const [colour, word] = kinds[row.kind];
    const text = h("span", { class: "name" }, row.kind === "gap" ? "Changes may be missing here: the stream was interrupted" : row.name);
    row.at = h("time", { class: "note" });
    row.count = h("span", { class: "note" });
    row.element = h("li", {}, row.at, h("span", { class: `badge ${colour}` }, word), text, row.count);
    if (row.kind === "gap") return;
    names.path(row.dir, () => row.element.isConnected).then((path) => {
      if (path.includes(hidden)) {
        row.element.remove();
        if (rows.includes(row)) rows.splice(rows.indexOf(row), 1);
        return;
      }
      const whole = [...path, row.name].join("/"), [bucket, ...folders] = path.length ? path : [row.name];
      text.replaceChildren(row.kind === "gone" || path.includes(unknown) ? whole : h("a", { href: address(bucket, folders.map((f) => `${f}/`).join("")) }, whole));
    }, () => {}); // the folder is gone, too: the name alone has to do
  }

  document.addEventListener("visibilitychange", turn);
  turn();
  return { element, close: () => {
    document.removeEventListener("visibilitychange", turn);
    clearTimeout(timer);
    cancelAnimationFrame(frame);
    stop("");
  } };
}

const unknown = "…"; // a folder among too many to look for its name
const readable = (name) => (typeof name === "string" ? name : "�"); // not UTF-8

// Names remembers what inodes are called: events tell it and, of folders that were there before, the folders above them.
class Names {
  of = new Map(); // inode → { dir, name }
  #at = new Map(); // dir/name → inode
  #last = Promise.resolve(); // one is looked for at a time

  // put has a name lead to an inode from now on, or to nothing. An inode may have got another name before it loses this one.
  put(dir, name, inode) {
    const key = `${dir}/${name}`, before = this.#at.get(key), known = this.of.get(before);
    if (known?.dir === dir && known.name === name) this.of.delete(before);
    this.#at.delete(key);
    if (!inode) return;
    if (this.#at.size >= 20_000) [this.of, this.#at] = [new Map(), new Map()];
    this.of.set(inode, { dir, name });
    this.#at.set(key, inode);
  }

  // path resolves to the names from the bucket down to a folder, if that is still wanted when its turn comes.
  path(dir, wanted) {
    const found = this.#last.then(async () => {
      const path = [];
      for (let at = dir; at !== "0000000000000001" && path.length < 100; at = this.of.get(at).dir) { // the folder of the buckets
        if (!this.of.has(at)) await this.#find(at, wanted);
        path.unshift(this.of.get(at).name);
      }
      return path;
    });
    this.#last = found.catch(() => {});
    return found;
  }

  // find goes through the first pages of the folder above, and remembers all folders there.
  async #find(inode, wanted) {
    if (!wanted()) throw new Error("the request was cancelled");
    const { parent } = await get(`/fs/inodes/${inode}`);
    let cursor = "", found = ""; // what is remembered may be dropped on the way
    for (let pages = 0; pages < 5 && !found; pages++) {
      const page = await get(`/fs/dirs/${parent}/entries?${new URLSearchParams({ limit: 1000, ...(cursor && { cursor }) })}`);
      for (const e of page.entries) {
        if (e.type === "dir") this.put(parent, readable(e.name), e.inode);
        if (e.inode === inode) found = readable(e.name);
      }
      cursor = page.cursor;
      if (!cursor) break;
    }
    this.of.set(inode, { dir: parent, name: found || (cursor ? unknown : hidden) });
  }
}

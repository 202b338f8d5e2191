// What takes a while, in a corner of the page: uploads, and changes of many objects.
import { complain, h, icon, setText } from "./dom.js";

const panel = h("section", { class: "jobs", "aria-label": "Activity" });
let running = 0;

// A page that is closed ends what it does.
addEventListener("beforeunload", (event) => running > 0 && event.preventDefault());

// job shows what goes on until it is closed. controls are { pause, resume, cancel }, those that there are.
export function job(title, { pause, resume, cancel }) {
  running++;
  let over = false, paused = false;
  const text = h("p", { class: "note" });
  const bar = h("progress", { "aria-label": title });
  const rest = h("button", { class: "plain", "aria-label": "Pause", onclick: toggle }, icon("pause"));
  const end = h("button", { class: "plain", "aria-label": "Cancel", onclick: () => (over ? close() : cancel()) }, icon("close"));
  const more = h("div", {});
  const element = h("div", { class: "job" }, h("div", { class: "title" }, h("h2", {}, title), pause && rest, end), bar, text, more);
  if (!panel.isConnected) document.body.append(panel);
  panel.append(element);

  function toggle() {
    paused = !paused;
    rest.replaceChildren(icon(paused ? "play" : "pause"));
    rest.setAttribute("aria-label", paused ? "Resume" : "Pause");
    (paused ? pause : resume)();
  }

  function close() {
    element.remove();
    if (panel.children.length === 0) panel.remove();
  }

  // show tells how far it is: share from 0 to 1, or null where nobody knows.
  function show(share, what) {
    if (share === null) bar.removeAttribute("value");
    else bar.value = share;
    setText(text, what);
  }

  // finish ends it with a last word, and buttons where there is something to decide: [label, what to do, whether the word stays]. What went
  // well goes away by itself.
  function finish(what, { stay = false, buttons = [], more: element = null } = {}) {
    if (!over) running--;
    over = true;
    bar.hidden = rest.hidden = true;
    end.setAttribute("aria-label", "Close");
    text.setAttribute("role", "status");
    setText(text, what);
    more.replaceChildren(element ?? "", ...buttons.map(([label, act, stays]) => h("button", { onclick: () => { if (!stays) close(); act(); } }, label)));
    if (!stay) setTimeout(close, 4000);
  }
  return { show, finish, close };
}

// forEach does something with each item of an async iterator, some at a time, and shows how far it is; what act answers false of is not counted. It resolves to whether all went well.
export async function forEach(title, done, items, act) {
  const ending = new AbortController();
  const view = job(title, { cancel: () => ending.abort() });
  let n = 0, failed = null;
  const source = items(ending.signal);
  async function work() {
    for (;;) {
      const { value, done: end } = await source.next();
      if (end || ending.signal.aborted) return;
      if ((await act(value, ending.signal)) !== false) view.show(null, `${++n} ${done}`);
    }
  }
  await Promise.all(Array.from({ length: 6 }, () => work().catch((error) => {
    failed ??= error;
    ending.abort();
  })));
  const cancelled = ending.signal.aborted && (!failed || failed.name === "AbortError");
  view.finish(cancelled ? `Cancelled; ${n} ${done}` : failed ? `Stopped; ${n} ${done}` : `${n} ${done}`);
  if (failed && !cancelled) complain(failed);
  return !failed && !cancelled;
}

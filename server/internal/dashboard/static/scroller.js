// A list of any length that has only the rows in sight in the page.
import { h } from "./dom.js";

const rowHeight = 44;
const tallest = 15_000_000; // pixels that all browsers can scroll through; longer lists move faster
const spare = 8; // rows above and below what is seen

// scroller shows source.length rows, made by draw(i) — null: not there yet. It asks source.more() for the rest near the end.
export function scroller(label, source, draw) {
  const space = h("ul", { class: "rows" });
  const element = h("div", { class: "scroller", role: "region", "aria-label": label }, space);
  const shown = new Map();
  let active = 0, frame = 0;
  let late = false; // the keyboard is to be on a row that is not there yet

  const total = () => source().length * rowHeight;
  const height = () => Math.min(total(), tallest);

  // hidden is how many pixels of the whole list are above the view.
  function hidden() {
    const view = element.clientHeight, room = height() - view;
    return room > 0 ? (element.scrollTop / room) * (total() - view) : 0;
  }

  function refresh() {
    frame = 0;
    const { length } = source();
    space.style.height = `${height()}px`;
    const above = hidden();
    const first = Math.max(0, Math.floor(above / rowHeight) - spare);
    const last = Math.min(length, Math.ceil((above + element.clientHeight) / rowHeight) + spare);
    for (const [i, row] of shown) {
      if ((i >= first && i < last) || (row.element.contains(document.activeElement) && i < length)) continue;
      row.element.remove();
      shown.delete(i);
    }
    for (let i = first; i < last; i++) if (!shown.get(i)?.whole) show(i);
    for (const [i, row] of shown) row.element.style.transform = `translateY(${i * rowHeight - above + element.scrollTop}px)`;
    if (last >= length - 200) source().more();
  }

  function show(i) {
    const content = draw(i);
    const row = h("li", { class: "row", "aria-posinset": i + 1, "aria-setsize": source().done ? source().length : -1 }, content ?? h("span", { class: "note" }, "…"));
    shown.get(i)?.element.remove();
    shown.set(i, { element: row, whole: content !== null });
    const before = [...shown.keys()].filter((k) => k > i).sort((a, b) => a - b)[0];
    space.insertBefore(row, before === undefined ? null : shown.get(before).element);
    for (const control of row.querySelectorAll("a, button, input")) control.tabIndex = i === active ? 0 : -1;
    if (late && i === active && element.contains(document.activeElement)) focus(row);
  }

  function later() {
    frame ||= requestAnimationFrame(refresh);
  }

  // move puts the keyboard on a row, and scrolls to it.
  function move(to) {
    const i = Math.max(0, Math.min(source().length - 1, to));
    const above = hidden(), view = element.clientHeight;
    const want = Math.min(Math.max(above, (i + 1) * rowHeight - view), i * rowHeight);
    if (want !== above) element.scrollTop = total() > view ? (want / (total() - view)) * (height() - view) : 0;
    for (const control of shown.get(active)?.element.querySelectorAll("a, button, input") ?? []) control.tabIndex = -1;
    active = i;
    refresh();
    const row = shown.get(i)?.element;
    for (const control of row?.querySelectorAll("a, button, input") ?? []) control.tabIndex = 0;
    if (row) focus(row);
  }
  function focus(row) {
    const link = row.querySelector("a") ?? row.querySelector("button"); // a file that may not be read has only its menu
    late = !link;
    link?.focus({ preventScroll: true });
  }

  element.addEventListener("scroll", later, { passive: true });
  element.addEventListener("keydown", (event) => {
    const page = Math.max(1, Math.floor(element.clientHeight / rowHeight) - 1);
    const to = { ArrowDown: active + 1, ArrowUp: active - 1, PageDown: active + page, PageUp: active - page, Home: 0, End: source().length - 1 }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    move(to);
  });
  element.addEventListener("focusin", (event) => {
    late = false;
    for (const [i, row] of shown) if (row.element.contains(event.target)) active = i;
  });
  const resized = new ResizeObserver(later);
  resized.observe(element);

  // redraw is for rows that are others now.
  function redraw() {
    for (const row of shown.values()) row.element.remove();
    shown.clear();
    refresh();
  }
  return { element, refresh: later, redraw, close: () => { resized.disconnect(); cancelAnimationFrame(frame); } };
}

// What all views make their elements with.

// h makes an element. Attributes named on… are listeners; those that are null, undefined or false are left out.
// Children are elements and texts: text never becomes markup.
export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

// svg is h for drawings.
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(2).filter((c) => c !== null && c !== undefined && c !== false));
  return element;
}

const shapes = {
  folder: "M3 6.5A1.5 1.5 0 0 1 4.500 5h4.200l2 2.200h8.800A1.500 1.500 0 0 1 21 8.700v9.300a1.500 1.500 0 0 1-1.500 1.500h-15A1.500 1.500 0 0 1 3 18z",
  image: "M4.500 5h15a1 1 0 0 1 1 1v12a1 1 0 0 1-1 1h-15a1 1 0 0 1-1-1V6a1 1 0 0 1 1-1zM3.500 16.500l5-5 4 4 2.500-2.500 5.500 5.500M15.500 9h.01",
  video: "M4.500 5.500h15a1 1 0 0 1 1 1v11a1 1 0 0 1-1 1h-15a1 1 0 0 1-1-1v-11a1 1 0 0 1 1-1zM10 9.200l5 2.800-5 2.800z",
  audio: "M9 17.500V6l10-2v11.500M9 17.500a2.500 2.500 0 1 1-5 0 2.500 2.500 0 0 1 5 0zM19 15.500a2.500 2.500 0 1 1-5 0 2.500 2.500 0 0 1 5 0z",
  text: "M6.500 3.500h7.500l4.500 4.500v11.500a1 1 0 0 1-1 1h-11a1 1 0 0 1-1-1v-15a1 1 0 0 1 1-1zM8.500 11h7M8.500 14h7M8.500 17h4",
  previous: "M14.500 6l-6 6 6 6",
  next: "M9.500 6l6 6-6 6",
  file: "M6.500 3.500h7.500l4.500 4.500v11.500a1 1 0 0 1-1 1h-11a1 1 0 0 1-1-1v-15a1 1 0 0 1 1-1zM13.500 3.500v5h5",
  bucket: "M4.500 6.500h15l-1.800 12.300a1.800 1.800 0 0 1-1.800 1.700H8.100a1.800 1.800 0 0 1-1.800-1.700zM4.500 6.500c0-1.700 3.300-2.700 7.500-2.700s7.500 1 7.500 2.700",
  more: "M5.500 12h.01M12 12h.01M18.500 12h.01",
  close: "M6 6l12 12M18 6L6 18",
  up: "M12 19V5.500M6 11l6-6 6 6",
  down: "M12 5v13.500M6 13l6 6 6-6",
  pause: "M9 6v12M15 6v12",
  play: "M8 5.500l10 6.500-10 6.500z",
};

// icon is a small drawing that says nothing to screen readers: the text or label beside it does.
export function icon(name) {
  return svg("svg", { class: `icon icon-${name}`, viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: shapes[name] ?? shapes.file }));
}

// setText changes a text only where it is another one: what stands still is not read out again.
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// say shows a message for some seconds, and has screen readers read it out. Errors stay until they are closed. undo, where there is one, takes
// back what the message tells of: there is more time for that.
export function say(text, problem = false, undo = null) {
  let box = document.querySelector(".messages");
  if (!box) document.body.append((box = h("div", { class: "messages", role: "status", "aria-live": "polite" })));
  const message = h("div", { class: problem ? "message problem" : "message" }, h("p", {}, text),
    undo && h("button", { onclick: () => { message.remove(); undo(); } }, "Undo"));
  message.append(h("button", { class: "plain", "aria-label": "Close this message", onclick: () => message.remove() }, icon("close")));
  while (box.children.length >= 4) box.firstChild.remove();
  box.append(message);
  if (!problem) setTimeout(() => message.remove(), undo ? 20000 : 5000);
}

// complain shows what went wrong, and what to do about it.
export function complain(error) {
  if (error.name === "AbortError") return;
  say(explain(error), true);
}

/** @param {{message: string, hint?: string}} error @returns {string} it in sentences */
export function explain({ message, hint }) {
  return [message, hint].filter(Boolean).map(sentence).join(" ");
}

/** @param {string} text @param {HTMLFormElement} form @returns {string} text with the form's labels in place of API names such as quota_bytes */
function withLabels(text, form) {
  return text.replace(/\b[a-z]+(_[a-z]+)+\b/g, (name) => {
    const label = form.elements.namedItem(name)?.labels?.[0];
    return label ? `“${label.textContent}”` : name;
  });
}

// sentence begins with a capital letter and has an end.
export function sentence(text) {
  if (!text) return "";
  const whole = text.charAt(0).toUpperCase() + text.slice(1);
  return /[.!?]$/.test(whole) ? whole : whole + ".";
}

// ask opens a dialog with a form and resolves to its values, or to null where it was given up. submit, if given, does the work while the
// dialog is open: what it throws is shown in there, and the values are not lost. Its second argument has only the values that the user changed,
// with undefined for a field that was removed. Without an action, the dialog only informs.
export function ask({ title, fields = [], action, danger = false, submit }) {
  return new Promise((resolve) => {
    let result = null;
    const problem = h("p", { class: "problem", role: "alert", hidden: true });
    const go = h("button", { class: danger ? "danger" : "primary", type: "submit" }, action);
    const form = h("form", {}, h("h2", {}, title), fields, problem,
      h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => dialog.close() }, action ? "Cancel" : "Close"), action && go));
    const dialog = h("dialog", { "aria-label": title, onclose: () => { dialog.remove(); resolve(result); } }, form);
    const valuesNow = () => Object.fromEntries(new FormData(form)), initial = valuesNow();
    form.addEventListener("submit", async (event) => {
      event.preventDefault();
      if (!action) return;
      const values = valuesNow();
      const changed = Object.keys({ ...initial, ...values }).filter((name) => values[name] !== initial[name]).map((name) => [name, values[name]]);
      go.disabled = true;
      problem.hidden = true;
      try {
        if (submit) await submit(values, Object.fromEntries(changed));
        result = values;
        dialog.close();
      } catch (error) {
        problem.textContent = explain({ message: withLabels(error.message, form), hint: error.hint });
        problem.hidden = false;
      }
      go.disabled = false;
    });
    document.body.append(dialog);
    dialog.showModal();
  });
}

// field is a labelled input of a form; one with rows or options is a text area or a choice.
export function field(label, attributes, note) {
  const id = `field-${attributes.name}`;
  const { options, ...rest } = attributes;
  const { value = "", ...area } = rest;
  const input = rest.rows ? h("textarea", { id, spellcheck: "false", ...area }, value) : options
    ? h("select", { id, ...rest }, options.map(([value, text]) => h("option", { value, selected: value === attributes.value }, text)))
    : h("input", { id, autocomplete: "off", spellcheck: "false", ...rest });
  return h("div", { class: "field" }, h("label", { for: id }, label), input, note && h("p", { class: "note" }, note));
}

/** @typedef {[label: string, act: () => void, destroys?: boolean] | false | undefined | ""} MenuItem */

/**
 * menu is a button that opens a list of actions. Those that are falsy are left out.
 * @param {string} label
 * @param {() => MenuItem[] | Promise<MenuItem[]>} actions is called each time
 * @param {boolean} [named] show the label, and not three dots
 * @returns {HTMLElement}
 */
export function menu(label, actions, named = false) {
  const button = h("button", { class: !named && "plain", "aria-label": label, "aria-haspopup": "menu", title: label }, named ? label : icon("more"));
  let opening = false;
  button.addEventListener("click", async (event) => {
    event.stopPropagation();
    if (opening) return;
    opening = true;
    const at = button.getBoundingClientRect(); // a list may replace the button meanwhile
    try {
      openMenu(button, at, (await actions()).filter(Boolean));
    } catch (error) {
      complain(error);
    }
    opening = false;
  });
  return button;
}

function openMenu(button, at, actions) {
  if (!actions.length) return say("You may do nothing with this.");
  const items = actions.map(([text, act, danger]) =>
    h("button", { role: "menuitem", class: danger ? "danger-text" : null, onclick: () => { list.close(); act(); } }, text));
  const list = h("dialog", { class: "menu", "aria-label": button.title, onclose: () => { list.remove(); button.focus(); } }, h("div", { role: "menu" }, items));
  list.addEventListener("click", (event) => event.target === list && list.close());
  list.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    items[(items.indexOf(document.activeElement) + step + items.length) % items.length].focus();
  });
  document.body.append(list);
  list.showModal();
  const size = list.getBoundingClientRect();
  list.style.left = `${Math.max(8, Math.min(at.right - size.width, innerWidth - size.width - 8))}px`;
  list.style.top = `${Math.max(8, Math.min(at.bottom + 4, innerHeight - size.height - 8))}px`;
}

/**
 * table has a row for each list of cells. A column with an empty heading holds the rows' menus.
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 * @returns {HTMLElement}
 */
export function table(heads, rows) {
  return h("div", { class: "wide" }, h("table", {}, h("thead", {}, h("tr", {}, heads.map((text) => (text ? h("th", { scope: "col" }, text) : h("td", {}))))),
    h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell, i) => h("td", { "data-head": heads[i] }, cell)))))));
}

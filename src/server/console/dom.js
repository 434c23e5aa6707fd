// Elements and dialogs. Text is inserted as text, never as markup.

const byId = (id) => document.getElementById(id);

/**
 * Creates an element. Functions among the properties are event handlers; all others are attributes, and left out if they
 * are null or false. The same applies to children.
 */
function h(name, properties = {}, ...children) {
  return complete(document.createElement(name), properties, children);
}

/** Creates an element of a drawing. */
function svg(name, properties = {}, ...children) {
  return complete(document.createElementNS("http://www.w3.org/2000/svg", name), properties, children);
}

const isPresent = (value) => value !== null && value !== undefined && value !== false;

function complete(element, properties, children) {
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (isPresent(value)) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

/**
 * Replaces the content of an element, unless the user has selected text in it. The focus stays on the element with the same
 * `data-focus`.
 */
function show(container, ...children) {
  const selection = document.getSelection();
  if (!selection.isCollapsed && container.contains(selection.anchorNode)) return;
  const focused = document.activeElement;
  const name = container.contains(focused) ? focused.dataset.focus : null;
  container.replaceChildren(...children.flat(Infinity).filter(isPresent));
  if (name) container.querySelector(`[data-focus="${CSS.escape(name)}"]`)?.focus({ preventScroll: true });
}

/** Returns a notice of the level `bad`, `warn` or `info`. */
function notice(level, ...children) {
  return h("div", { class: `notice ${level}`, role: level === "bad" ? "alert" : null }, h("div", {}, ...children));
}

/** Splits a text into its parts, of which those between backticks become code. */
function withCode(text) {
  return text.split(/`([^`]+)`/).map((part, at) => (at % 2 === 1 ? h("code", {}, part) : part));
}

/** Shows a short message for some seconds. */
function toast(text) {
  const box = byId("toast");
  box.textContent = text;
  box.classList.add("shown");
  clearTimeout(toast.timer);
  toast.timer = setTimeout(() => box.classList.remove("shown"), 4000);
}

/** Returns a table whose rows are lists of cells. */
function listTable(titles, rows) {
  const row = (name, cells) => h("tr", {}, cells.map((cell) => h(name, {}, cell)));
  return h("table", { class: "list" }, h("thead", {}, row("th", titles)), h("tbody", {}, rows.map((cells) => row("td", cells))));
}

/** Returns a labelled field of a form. */
function field(label, input, hint = null) {
  return h("label", { class: "field" }, h("span", {}, label), input, hint && h("small", {}, hint));
}

/**
 * Opens a dialog with a form and returns the value of `run`, or null if the user cancels. `run` is called when the user
 * confirms; if it fails, the dialog shows the error and stays open. `isReady` enables the button.
 */
function openDialog({ title, content, action, run, isDangerous = false, isReady = () => true }) {
  return new Promise((resolve) => {
    let result = null;
    const error = h("div", { class: "errors" });
    const confirm = h("button", { type: "submit", class: isDangerous ? "danger" : "primary" }, action);
    const update = () => (confirm.disabled = !isReady());
    const submit = async (event) => {
      event.preventDefault();
      if (confirm.disabled) return;
      confirm.disabled = true;
      error.replaceChildren();
      try {
        result = (await run()) ?? true;
        dialog.close();
      } catch (cause) {
        error.replaceChildren(notice("bad", cause.message));
        update();
      }
    };
    const cancel = h("button", { type: "button", click: () => dialog.close() }, run ? "Cancel" : "Close");
    const buttons = h("div", { class: "buttons" }, cancel, run && confirm);
    const form = h("form", { submit, input: update }, h("h2", {}, title), content, error, buttons);
    const dialog = h("dialog", { close: () => (dialog.remove(), resolve(result)) }, form);
    document.body.append(dialog);
    update();
    dialog.showModal();
  });
}

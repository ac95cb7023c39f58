// The fields of forms.

import { h } from "./vendor/preact.js";

/** @typedef {Record<string, string>} Entered */

/** @param {string} label @param {Children} control @param {string} [hint] */
export const labelled = (label, control, hint) =>
  h("label", null, h("span", null, label), control, hint && h("small", null, hint));

/**
 * @param {string} label @param {string} name
 * @param {{hint?: string, defaultValue?: string, placeholder?: string, required?: boolean,
 *   pattern?: string, type?: "number" | "password" | "search", min?: number,
 *   autocomplete?: string}} [options]
 */
export function field(label, name, { hint, ...options } = {}) {
  const usual = { name, autocomplete: "off", spellcheck: false };
  return labelled(label, h("input", /** @type {object} */ ({ ...usual, ...options })), hint);
}

/** @param {string} label @param {string} name @param {string[]} choices @param {string} [chosen] */
export function choice(label, name, choices, chosen) {
  const options = choices.map((it) => h("option", { defaultSelected: it === chosen }, it));
  return labelled(label, h("select", { name }, options));
}

/**
 * @param {string} label @param {string} name
 * @param {{rows: number, hint?: string, defaultValue?: string, required?: boolean}} options
 */
export const textArea = (label, name, { hint, ...options }) =>
  labelled(label, h("textarea", { name, spellcheck: false, ...options }), hint);

/** @param {string} label @param {string} name */
export const check = (label, name) =>
  h("label", { class: "check" }, h("input", { type: "checkbox", name }), label);

/** Takes a form's values in place of the browser. @param {(values: Entered) => void} take */
export const submit = (take) => (/** @type {Event} */ event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.currentTarget);
  take(Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)])));
};

/**
 * A field for an offset or a time, with a date picker. `absolute` reads what is entered.
 * @param {string} label @param {string} name @param {Parameters<typeof field>[2]} [options]
 */
export function positionField(label, name, options) {
  /** @param {Event} event */
  const inputs = (event) => {
    const wrapper = /** @type {Element} */ (event.currentTarget).closest(".position");
    return /** @type {[HTMLInputElement, HTMLInputElement]} */ ([
      ...(wrapper?.querySelectorAll("input") ?? []),
    ]);
  };
  /** @param {Event} event */
  const onInput = (event) => {
    const [text, picker] = inputs(event);
    text.value = picker.value && `@${picker.value.replace("T", " ")}`;
  };
  /** @param {Event} event */
  const onClick = (event) => {
    const [, picker] = inputs(event);
    picker.showPicker();
  };
  const icon = h("path", { d: "M3 5h14v12H3zM3 9h14M7 3v4M13 3v4" });
  return h(
    "div",
    { class: "position" },
    field(label, name, options),
    h("input", { type: "datetime-local", tabIndex: -1, "aria-hidden": true, onInput }),
    h(
      "button",
      { type: "button", class: "slight", title: `Pick a time for "${label}"`, onClick },
      h("svg", { viewBox: "0 0 20 20", "aria-hidden": true }, icon),
    ),
  );
}

// Fields, and the dialog that every change goes through.

import { button, problem } from "./parts.js";
import { useContext, useEffect, useRef, useState } from "./vendor/hooks.js";
import { createContext, Fragment, h } from "./vendor/preact.js";

/** Whether the broker refuses changes at this port. */
export const ReadOnly = createContext(false);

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
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb What the button says that makes the change.
 * @property {string} [label] What the button says that opens the dialog.
 * @property {string} [kind] The class of that button.
 * @property {Children} [fields]
 * @property {(values: Entered) => Promise<Children>} [preview] Says what would happen, first.
 * @property {string} [confirm] A name that must be typed, because something is lost.
 * @property {(values: Entered) => Promise<unknown>} apply
 */

/** A button that opens the dialog for a change. @param {Change} change */
export function Action(change) {
  const [isOpen, setOpen] = useState(false);
  if (useContext(ReadOnly)) return null;
  return h(
    Fragment,
    null,
    button(change.label ?? change.verb, () => setOpen(true), change.kind),
    isOpen && h(Dialog, { ...change, onClose: () => setOpen(false) }),
  );
}

/** @param {Change & {onClose: () => void}} props */
function Dialog({ title, verb, fields, preview, confirm, apply, onClose }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [previewed, setPreviewed] = useState(/** @type {Children} */ (null));
  const [error, setError] = useState(/** @type {Error | null} */ (null));
  const [isBusy, setBusy] = useState(false);
  const [typed, setTyped] = useState("");
  const isFinal = !preview || previewed !== null;
  /** @param {Entered} values */
  const step = (values) => {
    setError(null);
    setBusy(true);
    const work = isFinal
      ? apply(values).then(() => dialog.current?.close())
      : preview(values).then(setPreviewed);
    work.catch(setError).finally(() => setBusy(false));
  };
  useEffect(() => {
    dialog.current?.showModal();
    if (preview && !fields) step({});
  }, []);
  const isConfirming = isFinal && confirm !== undefined;
  const name = h("input", {
    autocomplete: "off",
    onInput: (it) => setTyped(it.currentTarget.value),
  });
  const disabled = isBusy || (isConfirming && typed !== confirm);
  return h(
    "dialog",
    { ref: dialog, onClose, "aria-label": title },
    h(
      "form",
      { onSubmit: submit(step) },
      h("h2", null, title),
      fields && h("fieldset", { disabled: isBusy, onInput: () => setPreviewed(null) }, fields),
      previewed,
      isConfirming && labelled(`To confirm, type ${confirm}`, name),
      error && problem(error),
      h(
        "div",
        { class: "actions" },
        button("Cancel", () => dialog.current?.close()),
        h(
          "button",
          { class: isConfirming ? "danger" : "primary", disabled },
          isFinal ? verb : "Preview",
        ),
      ),
    ),
  );
}

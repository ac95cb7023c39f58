// The dialog that every change goes through. It previews the change, shows the broker's warnings,
// applies what it previewed, and reports how that ended.

import { change } from "./api.js";
import { labelled, submit } from "./forms.js";
import { button, notice, problem, prose, warnings } from "./parts.js";
import { Session } from "./session.js";
import { useContext, useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import { createContext, h } from "./vendor/preact.js";

/** @typedef {import("./forms.js").Entered} Entered */

/**
 * What a preview or a change works with.
 * @typedef {object} Step
 * @property {typeof change} send Sends a request, and keeps the broker's notes for the user.
 * @property {(...notes: string[]) => void} note Adds other notes.
 * @property {(text: string) => void} progress Shows how far the work has got.
 * @property {AbortSignal} signal Aborts when the dialog closes.
 */

/**
 * Makes the change, and says in a sentence what was done.
 * @typedef {(step: Step) => Promise<string>} Apply
 */

/**
 * @typedef {object} Plan
 * @property {Children} preview What would happen.
 * @property {string} [confirm] A name that must be typed, because something is lost.
 * @property {Apply} [apply] Absent if the change cannot be made.
 */

/**
 * Has `plan` if the change is previewed first, and `apply` otherwise.
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb The text of the button that makes the change.
 * @property {string} [label] The text of the button that opens the dialog.
 * @property {string} [kind] The class of that button.
 * @property {boolean} [onlyReads] Then a read-only listener allows it, and it can be cancelled.
 * @property {Children} [fields]
 * @property {() => Promise<Children>} [loadFields] For fields that depend on the broker's state.
 * @property {(values: Entered, step: Step) => Promise<Plan>} [plan]
 * @property {(values: Entered, step: Step) => Promise<string>} [apply]
 */

/** @typedef {{message: string, notes: string[]} | {error: Error}} Outcome */

const OpenDialog = createContext((/** @type {Change} */ _) => {});

/** A button that opens the dialog for a change. @param {Change} props */
export function Action(props) {
  const open = useContext(OpenDialog);
  if (useContext(Session).isReadOnly && !props.onlyReads) return null;
  const onClick = async () =>
    open({ ...props, fields: props.fields ?? (await props.loadFields?.()) });
  return button(props.label ?? props.verb, onClick, props.kind);
}

/**
 * Holds the open dialog and the last outcome above the page, so that both outlive a row or a page
 * that disappears.
 * @param {{children?: Children}} props
 */
export function Dialogs({ children }) {
  const [opened, setOpened] = useState(/** @type {Change | null} */ (null));
  const [last, setLast] = useState(/** @type {{outcome: Outcome, hash: string} | null} */ (null));
  useEffect(() => {
    // A change may itself lead to another page, and its outcome belongs there.
    const forget = () => setLast((old) => (old?.hash === location.hash ? old : null));
    addEventListener("hashchange", forget);
    return () => removeEventListener("hashchange", forget);
  }, []);
  /** @param {Outcome} outcome */
  const onEnd = (outcome) => setLast({ outcome, hash: location.hash });
  /** @param {Change} next */
  const open = (next) => {
    setLast(null);
    // A dialog whose fields were slow to load must not replace one that was opened meanwhile.
    setOpened((current) => current ?? next);
  };
  const onClose = () => setOpened(null);
  const dismiss = button("Dismiss", () => setLast(null), "slight");
  return h(
    OpenDialog.Provider,
    { value: open },
    last && h("div", { class: "outcome" }, report(last.outcome), dismiss),
    children,
    opened && h(Dialog, { ...opened, onEnd, onClose }),
  );
}

/** @param {Outcome} outcome */
function report(outcome) {
  if ("error" in outcome) return problem(outcome.error);
  const { message, notes } = outcome;
  const tone = notes.length > 0 ? "warning" : "good";
  const lines = notes.map((note) => h("p", null, prose(note)));
  return notice(tone, h("p", null, h("b", null, message)), ...lines);
}

/** The notes in which a command restates what it was asked to do. */
const RESTATEMENT = /^(at \S+:|delete|abort|forget|restore) /;

/** The broker's notes, without what only makes sense in a terminal. @param {string[]} notes */
function forDialog(notes) {
  const useful = notes
    .filter((note) => !/^dry run:|resumes as follows$/.test(note))
    .map((note) => note.replace(/^at \S+: |^warning: /, ""))
    .map((note) => note.replace("without --dry-run ", ""));
  return [...new Set(useful)];
}

/**
 * Replaces the name of a command-line option in an error by the label of its field.
 * @param {Error} error @param {HTMLDialogElement | null} dialog
 */
function withLabels(error, dialog) {
  error.message = error.message.replace(/'--([a-z]+) <[A-Z_]+>'/, (option, name) => {
    const label = dialog?.querySelector(`label:has([name=${name}]) > span`);
    return label ? `"${label.textContent}"` : option;
  });
  return error;
}

/** @param {Change & {onEnd: (outcome: Outcome) => void, onClose: () => void}} props */
function Dialog({ title, verb, fields, onlyReads, onEnd, onClose, ...steps }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [closing] = useState(() => new AbortController());
  const [plan, setPlan] = useState(/** @type {Plan & {notes: string[]} | null} */ (null));
  const [error, setError] = useState(/** @type {Error | null} */ (null));
  const [progress, setProgress] = useState("");
  const [typed, setTyped] = useState("");
  const isBusy = progress !== "";
  const isFinal = !steps.plan || plan !== null;
  // A request that was sent cannot be taken back, so the dialog stays until the change has ended.
  const isLocked = isBusy && isFinal && !onlyReads;
  const close = () => dialog.current?.close();
  /** @param {Event} event */
  const onCancel = (event) => {
    if (isLocked) event.preventDefault();
  };

  /** @param {Entered} values */
  const advance = async (values) => {
    /** @type {string[]} */
    const notes = [];
    /** @type {Step} */
    const step = {
      send: async (...request) => {
        const answer = await change(...request);
        notes.push(...answer.notes);
        return answer;
      },
      note: (...more) => notes.push(...more),
      progress: setProgress,
      signal: closing.signal,
    };
    setError(null);
    setProgress("Working…");
    try {
      if (steps.plan && !plan) {
        const planned = await steps.plan(values, step);
        setTyped("");
        setPlan({ ...planned, notes: forDialog(notes) });
      } else {
        const message = await (plan ? plan.apply?.(step) : steps.apply?.(values, step));
        const news = forDialog(notes.filter((note) => !RESTATEMENT.test(note)));
        const unseen = news.filter((note) => !plan?.notes.includes(note));
        onEnd({ message: message ?? "", notes: unseen });
        close();
      }
    } catch (thrown) {
      const failure = withLabels(/** @type {Error} */ (thrown), dialog.current);
      setError(failure);
      // Browsers close even a locked dialog if the user insists.
      if (closing.signal.aborted && isFinal && !onlyReads) onEnd({ error: failure });
    }
    setProgress("");
  };

  useLayoutEffect(() => {
    dialog.current?.showModal();
    if (steps.plan && !fields) advance({});
    return () => closing.abort();
  }, []);
  useEffect(() => {
    if (!isLocked) addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, [isLocked]);
  // The controls are disabled during a step, which takes the focus from them.
  useLayoutEffect(() => {
    if (isBusy || !(plan || error)) return;
    const next =
      dialog.current?.querySelector(error ? ".failure" : ".confirm input") ??
      dialog.current?.querySelector(".preview");
    if (next instanceof HTMLElement) next.focus();
  }, [isBusy]);

  const confirm = plan?.confirm;
  const nameInput = h("input", {
    autocomplete: "off",
    value: typed,
    onInput: (event) => setTyped(event.currentTarget.value),
  });
  const isBlocked = plan !== null && (!plan.apply || (confirm !== undefined && typed !== confirm));
  return h(
    "dialog",
    { ref: dialog, onClose, onCancel, "aria-label": title },
    h(
      "form",
      { onSubmit: submit(advance) },
      h("h2", null, title),
      fields && h("fieldset", { disabled: isBusy, onInput: () => setPlan(null) }, fields),
      plan && h("div", { class: "preview", tabIndex: -1 }, warnings(plan.notes), plan.preview),
      confirm && h("div", { class: "confirm" }, labelled(`To confirm, type ${confirm}`, nameInput)),
      error && h("div", { class: "failure", tabIndex: -1 }, problem(error)),
      h(
        "div",
        { class: "actions" },
        h("small", { role: "status" }, progress),
        h("button", { type: "button", disabled: isLocked, onClick: close }, "Cancel"),
        h(
          "button",
          { class: confirm ? "danger" : "primary", disabled: isBusy || isBlocked },
          isFinal ? verb : "Preview",
        ),
      ),
    ),
  );
}

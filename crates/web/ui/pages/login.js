import { basic, logIn } from "../api.js";
import { field, submit } from "../forms.js";
import { notice, problem } from "../parts.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

const ENDED =
  "Your session has ended. That happens when it is idle for too long, when the broker restarts, " +
  "and when your user is blocked or gets a new password. Log in again to continue.";

/** @param {{methods: string[], hasEnded: boolean, onDone: () => void}} props */
export function Login({ methods, hasEnded, onDone }) {
  const [error, setError] = useState(/** @type {Error | null} */ (null));
  const enter = (/** @type {string} */ credential) => logIn(credential).then(onDone, setError);
  const byPassword = h(
    "form",
    { onSubmit: submit(({ user = "", password = "" }) => enter(basic(user, password))) },
    field("User", "user", { required: true, autocomplete: "username" }),
    field("Password", "password", {
      required: true,
      type: "password",
      autocomplete: "current-password",
    }),
    h("button", { class: "primary" }, "Log in"),
  );
  const byToken = h(
    "form",
    { onSubmit: submit(({ token }) => enter(`Bearer ${token?.trim()}`)) },
    field("Token", "token", { required: true, type: "password", pattern: "[ -~]+" }),
    h("button", null, "Log in with the token"),
  );
  const [takesPasswords, takesTokens] = [methods.includes("plain"), methods.includes("token")];
  const hint =
    "The console logs in with a password, a token or your browser's certificate. " +
    "For passwords, add plain to the broker's auth.methods.";
  return h(
    "main",
    { class: "alone" },
    h("h1", { class: "brand" }, h("img", { src: "icon.svg", alt: "" }), "Highwater"),
    hasEnded && notice("plain", ENDED),
    takesPasswords && byPassword,
    takesTokens && byToken,
    !takesPasswords && !takesTokens && notice("warning", hint),
    error && problem(error),
  );
}

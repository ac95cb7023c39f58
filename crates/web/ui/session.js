// The user of this tab, and what the broker allows.

import { createContext } from "./vendor/preact.js";

/**
 * `isReadOnly`: the listener refuses all changes. `isRestricted`: ACLs apply to the user.
 * `method`: how the user has logged in, such as `plain` or `token`.
 */
export const Session = createContext({
  isReadOnly: false,
  isRestricted: false,
  user: "",
  method: "none",
});

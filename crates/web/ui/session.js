// What the broker allows the user of this tab.

import { createContext } from "./vendor/preact.js";

/** `isReadOnly`: the listener refuses all changes. `isRestricted`: ACLs apply to the user. */
export const Session = createContext({ isReadOnly: false, isRestricted: false });

// Each view has an address: #/PART/PART?NAME=VALUE. No address changes anything.

import { useEffect, useState } from "./vendor/hooks.js";

/** @typedef {{parts: string[], query: Record<string, string>}} Place */

/** @returns {Place} */
function current() {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const decode = (/** @type {string} */ part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  };
  return {
    parts: path.split("/").filter(Boolean).map(decode),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

export function usePlace() {
  const [place, setPlace] = useState(current);
  useEffect(() => {
    const follow = () => setPlace(current());
    addEventListener("hashchange", follow);
    follow();
    return () => removeEventListener("hashchange", follow);
  }, []);
  return place;
}

/** @param {string[]} parts @param {Record<string, string | undefined>} [query] */
export function href(parts, query = {}) {
  const given = Object.entries(query).flatMap(([name, value]) => (value ? [[name, value]] : []));
  const search = new URLSearchParams(given).toString();
  return `#/${parts.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** Changes the query of this view. @param {Record<string, string | undefined>} changes */
export function setQuery(changes) {
  const { parts, query } = current();
  location.replace(href(parts, { ...query, ...changes }));
}

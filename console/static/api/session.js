// Holds the user's token. Session storage keeps it for this tab only.

const ITEM = "rdb.token";

/** Fires `change` after signing in or out, and `rejected` when a request gets 401. */
export const session = new EventTarget();

/** Remains `null` in a browser that blocks storage, until the user signs in. */
let current = stored();

function stored() {
  try {
    return sessionStorage.getItem(ITEM);
  } catch {
    return null;
  }
}

export function token() {
  return current;
}

/** @param {string | null} secret `null` signs out. */
export function setToken(secret) {
  current = secret;
  try {
    if (secret === null) sessionStorage.removeItem(ITEM);
    else sessionStorage.setItem(ITEM, secret);
  } catch {
    // Without storage, the token lasts until the page is reloaded.
  }
  session.dispatchEvent(new Event("change"));
}

// Builds links to views of the dashboard and to functions.

import { html } from "./preact-htm.js";

// The view's state is kept in the URL fragment, so that it can be bookmarked and shared.
export const hashParams = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

// hashLink returns the link to the current view with some parameters changed.
export function hashLink(change) {
  const all = new URLSearchParams(Object.entries({ ...hashParams(), ...change }).filter(([, value]) => value));
  return `#${all}`;
}

// callsLink returns the link to the Calls tab with these filters.
export const callsLink = (fn, state) => hashLink({ tab: "calls", c: "", fn, state });

export const callIDPattern = /([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|stream_[0-9a-f]{32})/;

// callLink renders a call's ID as a link. It shows the end, because IDs begin with a timestamp.
export const callLink = (id) =>
  html`<a class="call-id" href=${hashLink({ tab: "calls", c: id })} title=${id}>${id.slice(-8)}</a>`;

// go changes the current view without adding an entry to the browser's history.
export function go(change) {
  history.replaceState(null, "", hashLink(change));
  dispatchEvent(new Event("hashchange"));
}

// functionURL turns the address that the edge has chosen for a function into a URL, or "" if this browser has none.
export function functionURL(name, { Host, Port, TLS } = {}) {
  const scheme = TLS ? "https" : "http";
  const isLocal = /^(127\.0\.0\.1|\[::1\]|localhost)$/.test(location.hostname);
  const hostIsReachable = Host?.endsWith(".localhost") ? isLocal && Port : Host;
  if (hostIsReachable) return `${scheme}://${Host}${Port ? `:${Port}` : ""}/`;
  return Port ? `${scheme}://${location.hostname}:${Port}/function/${name}/` : "";
}

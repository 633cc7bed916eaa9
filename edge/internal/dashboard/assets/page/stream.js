// The client for an edge's event stream. It reconnects automatically, and reports when the stream is down.

export const streamTimeoutMs = 2200; // the edge sends a message every second
const connectTimeoutMs = 5000;
const reconnectDelayMs = 700;

// emptyState returns the state that the page renders. The shared worker and each tab build it from messages. ahead
// is how far the edge's clock is ahead of the browser's, in milliseconds.
export function emptyState() {
  return {
    live: false, system: null, functions: new Map(), addresses: new Map(), followers: [], issues: [], notes: [],
    ahead: 0,
  };
}

// merge applies a message to a state.
export function merge(state, message) {
  if (message.live !== undefined) state.live = message.live;
  if (message.whole) Object.assign(state, { functions: new Map(), addresses: new Map() });
  if (message.whole || message.Troubles) state.issues = message.Troubles ?? [];
  if (message.whole || message.Notes) state.notes = message.Notes ?? [];
  if (message.whole || message.Followers) state.followers = message.Followers ?? [];
  if (message.System) state.system = message.System;
  if (message.Now) state.ahead = message.Now - Date.now();
  for (const f of message.Functions ?? []) state.functions.set(f.Name, f);
  for (const name of message.Gone ?? []) state.functions.delete(name);
  for (const [name, address] of Object.entries(message.Addresses ?? {})) {
    if (address.Host || address.Port) state.addresses.set(name, address);
    else state.addresses.delete(name);
  }
}

// fullSnapshot returns the message that makes any state equal to this one.
export function fullSnapshot(state) {
  return {
    whole: true, live: state.live, System: state.system, Functions: [...state.functions.values()],
    Addresses: Object.fromEntries(state.addresses), Troubles: state.issues, Notes: state.notes,
    Followers: state.followers, Now: state.system && Date.now() + state.ahead,
  };
}

// follow connects to address and calls onMessage with each message.
export function follow(address, onMessage) {
  let source, lastMessageAt, openedAt, reconnectTimer;
  const open = () => {
    clearTimeout(reconnectTimer);
    source?.close();
    lastMessageAt = 0;
    openedAt = Date.now();
    source = new EventSource(address);
    for (const name of ["whole", "change", "ping"]) {
      source.addEventListener(name, (event) => {
        lastMessageAt = Date.now();
        onMessage({ ...JSON.parse(event.data), whole: name === "whole", live: true });
      });
    }
    source.onerror = lost; // EventSource does not reconnect after a 502
  };
  const lost = () => {
    source.close();
    lastMessageAt = 0;
    openedAt = Date.now();
    onMessage({ live: false });
    clearTimeout(reconnectTimer);
    reconnectTimer = setTimeout(open, reconnectDelayMs);
  };
  open();
  setInterval(() => {
    const now = Date.now();
    if (lastMessageAt ? now - lastMessageAt > streamTimeoutMs : now - openedAt > connectTimeoutMs) lost();
  }, 200);
}

// The stream of an edge: it comes back by itself, and says when it is gone.

export const silence = 2200; // ms without a message after which the stream is dead; the edge says something each second
const patience = 5000; // ms for a connection to come about
const pause = 700; // ms before the next try

// State is what the page shows. It is put together from messages, in the stream and in each tab.
export function fresh() {
  return { live: false, system: null, functions: new Map(), troubles: [], ahead: 0 };
}

// merge a message into a state.
export function merge(state, message) {
  if (message.live !== undefined) state.live = message.live;
  if (message.whole) state.functions = new Map();
  if (message.whole || message.Troubles) state.troubles = message.Troubles ?? [];
  if (message.System) state.system = message.System;
  if (message.Now) state.ahead = message.Now - Date.now();
  for (const f of message.Functions ?? []) state.functions.set(f.Name, f);
  for (const name of message.Gone ?? []) state.functions.delete(name);
}

// whole is the message that makes any state equal to this one.
export function whole(state) {
  return {
    whole: true, live: state.live, System: state.system, Functions: [...state.functions.values()],
    Troubles: state.troubles, Now: state.system && Date.now() + state.ahead,
  };
}

// follow an address, and tell every message.
export function follow(address, tell) {
  let source, heard, opened, again;
  const open = () => {
    clearTimeout(again);
    source?.close();
    heard = 0;
    opened = Date.now();
    source = new EventSource(address);
    for (const name of ["whole", "change", "ping"]) {
      source.addEventListener(name, (event) => {
        heard = Date.now();
        tell({ ...JSON.parse(event.data), whole: name === "whole", live: true });
      });
    }
    source.onerror = lost; // a browser gives up for good after a 502
  };
  const lost = () => {
    source.close();
    heard = 0;
    opened = Date.now();
    tell({ live: false });
    clearTimeout(again);
    again = setTimeout(open, pause);
  };
  open();
  setInterval(() => {
    const now = Date.now();
    if (heard ? now - heard > silence : now - opened > patience) lost();
  }, 200);
}

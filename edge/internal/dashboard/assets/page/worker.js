// One stream for all tabs of a browser: over HTTP/1.1 a browser has six connections to an edge.

import { follow, fresh, merge, whole } from "./stream.js";

const tabs = new Set();
const state = fresh();

self.onconnect = ({ ports: [tab] }) => {
  tab.onmessage = ({ data }) => {
    if (data === "bye") {
      tabs.delete(tab);
      return;
    }
    tabs.add(tab);
    if (state.live) tab.postMessage(whole(state)); // if not, the next try to connect says so
  };
};

follow(new URL("../live", import.meta.url), (message) => {
  merge(state, message);
  for (const tab of tabs) tab.postMessage(message);
});

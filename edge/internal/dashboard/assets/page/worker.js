// This shared worker serves all tabs from one stream, because a browser opens at most six HTTP/1.1 connections to
// an edge.

import { follow, emptyState, merge, fullSnapshot } from "./stream.js";

const tabs = new Set();
const state = emptyState();

self.onconnect = ({ ports: [tab] }) => {
  tab.onmessage = ({ data }) => {
    if (data === "bye") {
      tabs.delete(tab);
      return;
    }
    tabs.add(tab);
    if (state.live) tab.postMessage(fullSnapshot(state)); // otherwise the next connection attempt reports the state
  };
};

follow(new URL("../live", import.meta.url), (message) => {
  merge(state, message);
  for (const tab of tabs) tab.postMessage(message);
});

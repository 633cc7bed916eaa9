// The page's layout, keyboard shortcuts and startup.

import { Component, html, render } from "./preact-htm.js";
import { formatCount, pluralize } from "./format.js";
import { BriefHeader, Header, summarizeHealth } from "./header.js";
import { go, hashLink, hashParams } from "./links.js";
import { follow, emptyState, merge, streamTimeoutMs } from "./stream.js";
import { Filters, Table, afterPaint, filterAndSort, numericColumns, pageSize } from "./table.js";

// The components that are loaded after the first render. Until then, they render nothing.
const nothing = () => null;
const parts = {
  BulkActions: nothing, Calls: nothing, Data: nothing, FunctionDetails: nothing, Jobs: nothing, Metrics: nothing,
  Followers: nothing, Streams: nothing,
};

const tabs = { "": "Overview", calls: "Calls", metrics: "Metrics", jobs: "Jobs", data: "Data", streams: "Streams" };
const sparklineMinutes = 3; // the time span of the sparkline

// Sparkline plots the call rate of the last few minutes.
function Sparkline({ history, now }) {
  const peak = Math.max(1, ...history.map(([, n]) => n));
  const length = Math.max(3000, now - history[0]?.[0]); // use the full width from the start
  const points = history.map(([at, n]) =>
    `${(100 - ((now - at) / length) * 100).toFixed(2)},${(29 - (n / peak) * 27).toFixed(2)}`);
  return html`
    <svg class="line" viewBox="0 0 100 30" preserveAspectRatio="none" aria-hidden="true">
      <polyline points=${points.join(" ")} />
    </svg>
  `;
}

// Totals shows the current load of all functions.
function Totals({ all, now }) {
  const sum = (name) => formatCount(Math.round(all.reduce((n, f) => n + numericColumns[name][2](f), 0) * 10) / 10);
  return html`
    <dl class="totals">
      <div><dt>Calls/s</dt><dd>${sum("calls")} <${Sparkline} history=${seen.history} now=${now} /></dd></div>
      <div><dt title=${numericColumns.errors[1]}>Errors/s</dt><dd>${sum("errors")}</dd></div>
      <div><dt>In flight</dt><dd>${sum("flight")}</dd></div>
      <div><dt>Queued</dt><dd>${sum("queued")}</dd></div>
    </dl>
  `;
}

// Footer describes the edges, queue nodes and scaler.
function Footer({ Version, Edge, Edges, Nodes, Queue, Scaler }) {
  return html`
    <footer>
      <strong>SlimFaas ${Version}</strong>
      <span>${pluralize(Edges, "edge")}, connected to ${Edge}</span>
      ${Nodes > 0 && html`<span>${pluralize(Nodes, "queue node")}, ${Queue ? `leader ${Queue}` : "no leader"}</span>`}
      <span>${Scaler ? `Scaler leader: ${Scaler}` : "No scaler leader"}</span>
      <a href="https://github.com/slimfaas/slimfaas/blob/main/docs/operations/dashboard.md">Documentation</a>
    </footer>
  `;
}

// tabOf returns the selected tab. Links to jobs and calls need not name it.
function tabOf({ tab, job, jobs, c }) {
  if (tab && Object.hasOwn(tabs, tab)) return tab;
  if (c) return "calls";
  return job || jobs ? "jobs" : "";
}

class Page extends Component {
  state = { ...hashParams(), limit: pageSize };

  componentDidMount() {
    addEventListener("hashchange", () => {
      const to = {
        tab: "", view: "", find: "", sort: "", f: "", c: "", fn: "", state: "", jobs: "", job: "", range: "",
        ...hashParams(),
      };
      const same = ["view", "find", "sort"].every((key) => to[key] === (this.state[key] ?? ""));
      this.setState({ ...to, limit: same ? this.state.limit : pageSize });
    });
    addEventListener("keydown", (event) => this.key(event));
  }

  getSnapshotBeforeUpdate(_, { f }) {
    return { focused: document.activeElement, top: f === this.state.f ? this.top() : undefined };
  }

  // Restore the focus if its element was moved or removed, and keep the expanded function in view if its row moved.
  componentDidUpdate(_, { f }, { focused, top }) {
    if (document.activeElement === document.body && focused !== document.body) {
      const focusTarget = focused.isConnected ? focused : this.link(focused.dataset.name ?? f);
      focusTarget?.focus({ preventScroll: true });
    }
    if (top >= 0 && top < innerHeight) scrollBy(0, this.top() - top || 0);
  }

  // top returns the viewport offset of the expanded function, if there is one.
  top() {
    return this.link(this.state.f)?.getBoundingClientRect().top;
  }

  link(name) {
    return name ? document.querySelector(`a[data-name="${CSS.escape(name)}"]`) : null;
  }

  key(event) {
    if (event.ctrlKey || event.altKey || event.metaKey || document.querySelector("dialog")) return;
    const search = document.querySelector(".filters input");
    if (!search) return;
    const typing = event.target === search;
    if (!typing && event.target.matches?.(event.key === "Escape" ? "input, select" : "input, select, pre")) return;
    if (event.key.startsWith("Arrow") && event.target.closest?.("section")) return; // these scroll an open panel
    if (event.key === "/" && !typing) {
      search.focus();
      search.select();
    } else if (event.key === "Escape") {
      if (typing || !hashParams().f) go({ find: "" });
      else go({ f: "" });
      if (typing) search.blur();
    } else if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      const links = [...document.querySelectorAll("a[data-name]")];
      const at = links.findIndex((link) => link.dataset.name === document.activeElement?.dataset?.name);
      const to = event.key === "ArrowDown" ? links[at + 1] : links[at - 1];
      if (!to && at >= 0 && event.key === "ArrowUp") search.focus();
      to?.focus();
    } else if (event.key === "Enter" && typing) {
      document.querySelector("a[data-name]")?.focus();
    } else {
      return;
    }
    event.preventDefault();
  }

  renderOverview(now, range) {
    const { view, find, sort, f: open } = this.state;
    const limit = isPrinting ? Infinity : this.state.limit;
    const all = [...seen.functions.values()];
    const rows = filterAndSort(seen.functions, { view, find, sort });
    return html`
      <${Filters} all=${all} view=${view} find=${find} />
      ${(find || (view && view !== "all")) && html`<${parts.BulkActions} functions=${rows} />`}
      <${Table} rows=${rows} limit=${limit} more=${() => this.setState({ limit: limit + pageSize })} sort=${sort}
        open=${open} detail=${parts.FunctionDetails} range=${range} now=${now}
        system=${seen.system} addresses=${seen.addresses} issues=${seen.issues} />
      ${rows.length === 0 && all.length > 0 && html`<p class="more">No functions match the filter.</p>`}
      ${(!view || view === "all") && html`<${parts.Followers} followers=${seen.followers} find=${find} />`}
      ${all.length > 0 && rows.length <= limit && html`
        <div class="metrics card"><${parts.Metrics} range=${range} /></div>`}
    `;
  }

  render({ now }, state) {
    const range = state.range === "week" ? "week" : "hour";
    const tab = tabOf(state);
    return html`
      <nav class="tabs" aria-label="Sections">
        <strong>SlimFaas</strong>
        ${Object.entries(tabs).map(([name, text]) => html`
          <a href=${hashLink({ tab: name, job: "", jobs: "", c: "" })}
            aria-current=${name === tab ? "page" : null}>${text}</a>`)}
      </nav>
      <${tab === "" || !seen.system ? Header : BriefHeader} ...${summarizeHealth(seen)} notes=${seen.notes} />
      ${seen.system && html`
        <main class=${seen.live ? "" : "old"}>
          <${Totals} all=${[...seen.functions.values()]} now=${now} />
          <div class="content" key=${tab}>
            ${tab === "" && this.renderOverview(now, range)}
            ${tab === "calls" && html`
              <${parts.Calls} functions=${seen.functions} id=${state.c} name=${state.fn} state=${state.state}
                now=${now} />`}
            ${tab === "metrics" && html`<div class="metrics card large"><${parts.Metrics} range=${range} /></div>`}
            ${tab === "jobs" && html`<${parts.Jobs} job=${state.job} functions=${seen.functions} now=${now} />`}
            ${tab === "data" && html`<${parts.Data} now=${now} />`}
            ${tab === "streams" && html`<${parts.Streams} functions=${seen.functions} />`}
          </div>
        </main>
        <${Footer} ...${seen.system} />
      `}
    `;
  }
}

// seen is the state received from the edge, with the recent history of the call rate.
const seen = { ...emptyState(), history: [], lost: false };

let isPrinting = false; // a printed page lists all functions

function setPrinting(printing) {
  isPrinting = printing;
  renderPage();
}

function renderPage() {
  const { tone, text } = summarizeHealth(seen);
  document.title = tone === "bad" ? `⚠ ${text} SlimFaas` : "SlimFaas";
  if (isPrinting || !document.hidden) render(html`<${Page} now=${Date.now() + seen.ahead} />`, document.body);
}

function handleMessage(message) {
  // Browsers do not retry a failed module import.
  if (moduleLoadFailed && message.live && mayReload()) location.reload();
  if (message.live && seen.lost && !seen.live) dispatchEvent(new Event("reconnect"));
  merge(seen, message);
  if (message.live === false) seen.lost = true;
  const now = Date.now() + seen.ahead;
  const last = seen.history.at(-1);
  if (message.live && (!last || now - last[0] >= 1000)) {
    let calls = 0;
    for (const f of seen.functions.values()) calls += f.Calls ?? 0;
    seen.history.push([now, calls]);
    while (seen.history[0][0] < now - sparklineMinutes * 60000) seen.history.shift();
  }
  renderPage();
}

// start renders the first snapshot, which index.html has preloaded. The other components and the stream start after
// the first paint, so that they do not delay it.
async function start() {
  try {
    const response = await fetch(new URL("../live?once", import.meta.url), { signal: AbortSignal.timeout(3000) });
    const event = await response.text();
    if (response.ok) handleMessage({ ...JSON.parse(event.slice(event.indexOf("{"))), whole: true, live: true });
  } catch {} // the stream will report the problem
  afterPaint(() => {
    loadLazyParts();
    (globalThis.SharedWorker ? followInSharedWorker : followInThisTab)();
  });
}

let moduleLoadFailed = false; // a lazily loaded component could not be fetched

// mayReload is false shortly after a reload, to avoid a reload loop if a proxy permanently blocks a module.
const mayReload = () => performance.now() > 30_000 || performance.getEntriesByType("navigation")[0]?.type !== "reload";

// loadLazyParts imports the components that the first render does not need.
async function loadLazyParts() {
  try {
    const modules = [
      import("./data.js"), import("./bulk.js"), import("./function.js"), import("./jobs.js"), import("./metrics.js"),
      import("./streams.js"), import("./asynccalls.js"), import("./followers.js"),
    ];
    Object.assign(parts, ...(await Promise.all(modules)));
    renderPage();
  } catch {
    moduleLoadFailed = true;
  }
}

const followInThisTab = () => follow(new URL("../live", import.meta.url), handleMessage);

// followInSharedWorker shares one stream among all tabs. If the worker fails, this tab opens its own.
function followInSharedWorker() {
  const script = { createScriptURL: () => new URL("worker.js", import.meta.url).href };
  const policy = globalThis.trustedTypes?.createPolicy("slimfaas", script) ?? script;
  const worker = new SharedWorker(policy.createScriptURL(""), { type: "module", name: "slimfaas" });
  worker.onerror = followInThisTab;
  // The edge may stop before the worker connects.
  const connectTimer = setTimeout(() => handleMessage({ live: false }), streamTimeoutMs);
  worker.port.onmessage = ({ data }) => {
    clearTimeout(connectTimer);
    handleMessage(data);
  };
  worker.port.postMessage("hello");
  addEventListener("pagehide", () => worker.port.postMessage("bye"));
  addEventListener("pageshow", (event) => event.persisted && worker.port.postMessage("hello"));
}

// ignoreRepeatedClick makes a double click count once. Its second click would repeat an action, or hit the button that
// has replaced the first.
function ignoreRepeatedClick(event) {
  if (event.detail > 1 && event.target.closest("button:not(.pager *)")) event.stopPropagation();
}

document.body.replaceChildren();
addEventListener("click", ignoreRepeatedClick, { capture: true });
addEventListener("visibilitychange", renderPage);
addEventListener("beforeprint", () => setPrinting(true));
addEventListener("afterprint", () => setPrinting(false));
setTimeout(() => seen.system || renderPage(), 300); // show "Connecting" only if it takes a while
start();

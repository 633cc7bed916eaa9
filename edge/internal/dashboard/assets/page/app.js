import { Component, html, render } from "./preact-htm.js";
import { follow, emptyState, merge, streamTimeoutMs } from "./stream.js";
import { alarms, awake, componentSummary, headline, formatDuration, needsAttention, next, rank, issueOf, why } from "./words.js";

// The components that are loaded after the first render. Until then, they render nothing.
const nothing = () => null;
const parts = { Data: nothing, Failed: nothing, Function: nothing, Jobs: nothing, UsageHistory: nothing };

const views = {
  all: ["All", () => true],
  attention: ["Need you", needsAttention],
  awake: ["Awake", awake],
  asleep: ["Asleep", (f) => f.State === "Asleep"],
};

// The numeric columns: title, tooltip and value.
const numericColumns = {
  replicas: ["Replicas", "that are ready, of those that are wanted", (f) => f.Running],
  flight: ["In flight", "calls under way, and requests that wait for a replica", (f) => (f.InFlight ?? 0) + (f.Parked ?? 0)],
  calls: ["Calls/s", "that ended in the last seconds", (f) => f.Calls ?? 0],
  errors: ["Errors/s", "answers from 500 on, and calls that broke off", (f) => f.Errors ?? 0],
  queued: ["Queued", "async calls that wait", (f) => f.Queued ?? 0],
};

const pageSize = 25; // rows rendered at first, and added each time the end scrolls into view
const renderMargin = "900px"; // how far outside the viewport rows are rendered
const sparklineMinutes = 3; // the time span of the sparkline

const formatNumber = (n) => (n >= 10000 ? `${Math.round(n / 1000)}k` : n >= 100 ? String(Math.round(n)) : String(n));

// afterPaint calls then once the browser has painted the last render, or after a second in a hidden tab.
function afterPaint(then) {
  const once = () => {
    then?.();
    then = null;
  };
  requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(once)));
  setTimeout(once, 1000);
}

// The view's state is kept in the URL fragment, so that it can be bookmarked and shared.
const hashParams = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

function hashLink(change) {
  const all = new URLSearchParams(Object.entries({ ...hashParams(), ...change }).filter(([, value]) => value));
  return `#${all}`;
}

const go = (change) => {
  history.replaceState(null, "", hashLink(change));
  dispatchEvent(new Event("hashchange"));
};

function filterAndSort(functions, { view, find = "", sort = "" }) {
  const [, inView] = views[view] ?? views.all;
  const terms = find.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = ({ Name, State, Why, TroubleText = "" }) => {
    const text = `${Name} ${State} ${Why} ${TroubleText}`.toLowerCase();
    return terms.every((word) => text.includes(word));
  };
  const rows = [...functions.values()].filter((f) => inView(f) && (terms.length === 0 || matches(f)));
  const byName = (a, b) => (a.Name < b.Name ? -1 : 1);
  const value = numericColumns[sort]?.[2];
  if (value) return rows.sort((a, b) => value(b) - value(a) || byName(a, b));
  return rows.sort(sort === "name" ? byName : (a, b) => rank(a) - rank(b) || byName(a, b));
}

class Row extends Component {
  shouldComponentUpdate(props) {
    return ["f", "next", "waits", "detail", "call", "range", "tone"].some((key) => props[key] !== this.props[key]);
  }

  render({ f, next, waits, now, detail, call, range, tone }) {
    const reason = why(f);
    const wanted = f.Running === f.Wanted ? f.Running || "" : `${f.Running} of ${f.Wanted}`;
    const flight = (f.InFlight ?? 0) + (f.Parked ?? 0);
    const cell = (n, name) => html`<td class=${`figure ${name}`}>${n ? formatNumber(n) : ""}</td>`;
    return html`
      <tr class=${f.State.toLowerCase()} data-tone=${tone}>
        <th scope="row"><a href=${hashLink({ f: detail ? "" : f.Name, c: "" })} data-name=${f.Name} aria-expanded=${String(Boolean(detail))}>${f.Name}</a></th>
        <td class="state"><i></i>${f.Paused && f.State === "Asleep" ? "Paused" : f.State}</td>
        <td class="why" title=${reason}>${alarms(f).map((text) => html`<b>${text}</b> `)}${reason} ${next}</td>
        <td class="figure replicas">${wanted}</td>
        ${cell(flight, "flight")} ${cell(f.Calls, "calls")} ${cell(f.Errors, "errors")} 
        <td class="figure queued">${waits && html`<small title="the oldest waits">${waits}</small> `}${f.Queued ? formatNumber(f.Queued) : ""}</td>
      </tr>
      ${detail && html`
        <tr class="detail" data-tone=${tone}>
          <td colspan="8"><${detail} f=${f} now=${now} call=${call} range=${range} link=${hashLink} go=${go} /></td>
        </tr>`}
    `;
  }
}

// slices splits the rows into slices of up to pageSize. The expanded function gets its own slice, so that it keeps
// its state when rows are reordered. It is included even if it lies beyond limit.
function slices(rows, limit, open) {
  const all = [];
  for (let i = 0; i < Math.min(limit, rows.length); i += pageSize) all.push([i, rows.slice(i, i + pageSize)]);
  const at = rows.findIndex((f) => f.Name === open);
  if (at < 0) return all;
  const [key, around] = all[Math.floor(at / pageSize)] ?? [limit, []];
  const parts = [[key, around.slice(0, at % pageSize)], ["open", [rows[at]]], ["after", around.slice((at % pageSize) + 1)]];
  all.splice(Math.floor(at / pageSize), 1, ...parts.filter(([, part]) => part.length > 0));
  return all;
}

// Slice is a part of the table. Far from the viewport it renders only a placeholder, to keep layout cheap.
class Slice extends Component {
  state = { near: true, height: 0 };

  componentDidMount() {
    this.observer = new IntersectionObserver((seen) => {
      const { isIntersecting: near, boundingClientRect: box } = seen.at(-1);
      if (near !== this.state.near) this.setState({ near, height: box.height });
    }, { rootMargin: renderMargin });
    this.observer.observe(this.base);
  }

  componentWillUnmount() {
    this.observer.disconnect();
  }

  render({ rows, row, open }, { near, height }) {
    if (near || rows.some((f) => f.Name === open)) return html`<tbody>${rows.map(row)}</tbody>`;
    return html`<tbody aria-hidden="true"><tr style=${{ height: `${height}px` }}><td colspan="8"></td></tr></tbody>`;
  }
}

// LoadMore requests more rows when the end of the table scrolls into view.
class LoadMore extends Component {
  componentDidMount() {
    this.observer = new IntersectionObserver((seen) => seen.some((s) => s.isIntersecting) && this.props.more(), { rootMargin: renderMargin });
    afterPaint(() => this.base && this.observer.observe(this.base));
  }

  componentDidUpdate() { // it may still be in view
    this.observer.unobserve(this.base);
    this.observer.observe(this.base);
  }

  componentWillUnmount() {
    this.observer.disconnect();
  }

  render({ left }) {
    return html`<p class="more">${left} more</p>`;
  }
}

// Sparkline plots the call rate of the last few minutes.
function Sparkline({ history, now }) {
  const peak = Math.max(1, ...history.map(([, n]) => n));
  const length = Math.max(3000, now - history[0]?.[0]); // use the full width from the start
  const points = history.map(([at, n]) => `${(100 - ((now - at) / length) * 100).toFixed(2)},${(29 - (n / peak) * 27).toFixed(2)}`);
  return html`<svg class="line" viewBox="0 0 100 30" preserveAspectRatio="none" aria-hidden="true"><polyline points=${points.join(" ")} /></svg>`;
}

// renderBackticks renders text between backticks as code.
const renderBackticks = (text) => text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));

// renderAdvice renders a health issue's reason and remedy, with a link to its function or job.
function renderAdvice({ Why, Do, Function: f, Job: job }) {
  const to = f ? { f, c: "", find: "", view: "" } : { job };
  const reveal = () => afterPaint(() => document.querySelector(f ? "tbody:has(section)" : ".jobs")?.scrollIntoView());
  const link = (f || job) && html`<a href=${hashLink(to)} onClick=${reveal}>Show ${f || job}</a>`;
  return html`${Why} <span class="do">${renderBackticks(Do)} ${link}</span>`;
}

class Page extends Component {
  state = { ...hashParams(), limit: pageSize };

  componentDidMount() {
    addEventListener("hashchange", () => {
      const to = { view: "", find: "", sort: "", f: "", c: "", jobs: "", job: "", range: "", ...hashParams() };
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
    const search = document.querySelector("input");
    if (event.target !== search && event.key !== "Escape" && event.target.matches?.("input, select")) return;
    const typing = event.target === search;
    if (event.key === "/" && !typing) {
      search.focus();
      search.select();
    } else if (event.key === "Escape") {
      if (typing || !hashParams().f) go({ find: "" });
      else go(hashParams().c ? { c: "" } : { f: "" });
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

  render({ now }, { view, find, sort, f: open, c: call, jobs, job, limit }) {
    const range = this.state.range === "week" ? "week" : "hour";
    const summary = headline(seen);
    const all = [...seen.functions.values()];
    const rows = filterAndSort(seen.functions, { view, find, sort });
    const sum = (name) => formatNumber(Math.round(all.reduce((n, f) => n + numericColumns[name][2](f), 0) * 10) / 10);
    const title = (name, text, about) => {
      const by = sort === name;
      return html`
        <th scope="col" class=${name in numericColumns ? `figure ${name}` : name} aria-sort=${by ? (name === "name" ? "ascending" : "descending") : "none"}>
          <a href=${hashLink({ sort: by ? "" : name })} title=${about}>${text}</a>
        </th>
      `;
    };
    const row = (f) => html`
      <${Row} key=${f.Name} f=${f} next=${next(f, now)} waits=${f.WaitsSince ? formatDuration(f.WaitsSince, now) : ""} now=${now}
        range=${range} tone=${issueOf(f, seen.issues)?.Tone}
        detail=${open === f.Name ? parts.Function : null} call=${open === f.Name ? call : ""} />
    `;
    return html`
      <header class=${summary.tone}>
        <div role="status"><h1><i></i>${summary.text}</h1></div>
        <p>${summary.worst ? renderAdvice(summary.worst) : renderBackticks(summary.more)}</p>
        ${summary.also?.map((t) => html`
          <details key=${`${t.Kind} ${t.Function} ${t.Job}`} class=${`also ${t.Tone}`}>
            <summary>${t.Text}</summary>
            <p>${renderAdvice(t)}</p>
          </details>`)}
      </header>
      ${seen.system && html`
        <main class=${seen.live ? "" : "old"}>
          <dl>
            <div class="wide"><dt>Calls a second</dt><dd>${sum("calls")} <${Sparkline} history=${seen.history} now=${now} /></dd></div>
            <div><dt>Errors a second</dt><dd>${sum("errors")}</dd></div>
            <div><dt>In flight</dt><dd>${sum("flight")}</dd></div>
            <div><dt>Queued</dt><dd>${sum("queued")}</dd></div>
          </dl>
          ${all.length > 0 && html`<div class="past"><${parts.UsageHistory} range=${range} go=${go} /></div>`}
          <nav>
            ${Object.entries(views).map(([name, [text, inView]]) => html`
              <a href=${hashLink({ view: name === "all" ? "" : name })} aria-current=${(view || "all") === name ? "page" : null}>${text} <span>${all.filter(inView).length}</span></a>
            `)}
            <input type="search" placeholder="Find  /" aria-label="Find functions" value=${find} onInput=${(event) => go({ find: event.target.value })} />
          </nav>
          ${(find || (view && view !== "all")) && html`<${parts.Failed} functions=${rows} />`}
          <table>
            <thead>
              <tr>
                ${title("name", "Function", "by name")}
                <th scope="col" class="state"><a href=${hashLink({ sort: "" })} title="what needs you first">State</a></th>
                <th scope="col" class="why">Why</th>
                ${Object.entries(numericColumns).map(([name, [text, about]]) => title(name, text, about))}
              </tr>
            </thead>
            ${slices(rows, limit, open).map(([key, part]) => html`<${Slice} key=${key} rows=${part} open=${open} row=${row} />`)}
          </table>
          ${rows.length === 0 && all.length > 0 && html`<p class="more">No function is like that.</p>`}
          ${rows.length > limit && html`<${LoadMore} left=${rows.length - limit} more=${() => this.setState({ limit: limit + pageSize })} />`}
          <${parts.Jobs} open=${Boolean(jobs || job)} job=${job} go=${go} />
          <${parts.Data} now=${now} />
        </main>
        <footer>
          <strong>SlimFaas ${seen.system.Version}</strong>
          ${componentSummary(seen.system).map((text) => html`<span>${text}</span>`)}
          <span>seen from ${seen.system.Edge}</span>
          <a href="https://github.com/slimfaas/slimfaas/blob/main/docs/operations/dashboard.md">Documentation</a>
        </footer>
      `}
    `;
  }
}

// seen is the state received from the edge, with the recent history of the call rate.
const seen = { ...emptyState(), history: [], lost: false };

function renderPage() {
  const { tone, text } = headline(seen);
  document.title = tone === "bad" ? `⚠ ${text} SlimFaas` : "SlimFaas";
  if (!document.hidden) render(html`<${Page} now=${Date.now() + seen.ahead} />`, document.body);
}

function handleMessage(message) {
  if (moduleLoadFailed && message.live && mayReload()) location.reload(); // browsers do not retry a failed module import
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
      import("./data.js"), import("./failed.js"), import("./function.js"), import("./jobs.js"), import("./past.js"),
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
  const connectTimer = setTimeout(() => handleMessage({ live: false }), streamTimeoutMs); // the edge may stop before the worker connects
  worker.port.onmessage = ({ data }) => {
    clearTimeout(connectTimer);
    handleMessage(data);
  };
  worker.port.postMessage("hello");
  addEventListener("pagehide", () => worker.port.postMessage("bye"));
  addEventListener("pageshow", (event) => event.persisted && worker.port.postMessage("hello"));
}

document.body.replaceChildren();
addEventListener("visibilitychange", renderPage);
setTimeout(() => seen.system || renderPage(), 300); // show "Connecting" only if it takes a while
start();

import { Component, html, render } from "./preact-htm.js";
import { follow, fresh, merge, silence } from "./stream.js";
import { alarms, awake, crew, headline, lasts, needsPerson, next, rank, troubleOf, why } from "./words.js";

// parts of the page that come after the first rows. Until then they show nothing.
const nothing = () => null;
const parts = { Data: nothing, Failed: nothing, Function: nothing, Jobs: nothing, Past: nothing };

const views = {
  all: ["All", () => true],
  attention: ["Need you", needsPerson],
  awake: ["Awake", awake],
  asleep: ["Asleep", (f) => f.State === "Asleep"],
};

// columns with figures: title, what it means, value
const figures = {
  replicas: ["Replicas", "that are ready, of those that are wanted", (f) => f.Running],
  flight: ["In flight", "calls under way, and requests that wait for a replica", (f) => (f.InFlight ?? 0) + (f.Parked ?? 0)],
  calls: ["Calls/s", "that ended in the last seconds", (f) => f.Calls ?? 0],
  errors: ["Errors/s", "answers from 500 on, and calls that broke off", (f) => f.Errors ?? 0],
  queued: ["Queued", "async calls that wait", (f) => f.Queued ?? 0],
};

const shown = 25; // rows at first, and as many more when their end comes into view
const ahead = "900px"; // how far outside the window rows are made
const minutes = 3; // of the line above the table

const number = (n) => (n >= 10000 ? `${Math.round(n / 1000)}k` : n >= 100 ? String(Math.round(n)) : String(n));

// onceShown calls then when the browser has shown what was rendered last. In a hidden tab, which shows nothing, that takes a second.
function onceShown(then) {
  const once = () => {
    then?.();
    then = null;
  };
  requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(once)));
  setTimeout(once, 1000);
}

// The address of a view is behind the #, so that it can be kept and sent.
const place = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

function address(change) {
  const all = new URLSearchParams(Object.entries({ ...place(), ...change }).filter(([, value]) => value));
  return `#${all}`;
}

const go = (change) => {
  history.replaceState(null, "", address(change));
  dispatchEvent(new Event("hashchange"));
};

function chosen(functions, { view, find = "", sort = "" }) {
  const [, belongs] = views[view] ?? views.all;
  const words = find.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = ({ Name, State, Why, TroubleText = "" }) => {
    const text = `${Name} ${State} ${Why} ${TroubleText}`.toLowerCase();
    return words.every((word) => text.includes(word));
  };
  const rows = [...functions.values()].filter((f) => belongs(f) && (words.length === 0 || matches(f)));
  const byName = (a, b) => (a.Name < b.Name ? -1 : 1);
  const value = figures[sort]?.[2];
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
    const cell = (n, name) => html`<td class=${`figure ${name}`}>${n ? number(n) : ""}</td>`;
    return html`
      <tr class=${f.State.toLowerCase()} data-tone=${tone}>
        <th scope="row"><a href=${address({ f: detail ? "" : f.Name, c: "" })} data-name=${f.Name} aria-expanded=${String(Boolean(detail))}>${f.Name}</a></th>
        <td class="state"><i></i>${f.Paused && f.State === "Asleep" ? "Paused" : f.State}</td>
        <td class="why" title=${reason}>${alarms(f).map((text) => html`<b>${text}</b> `)}${reason} ${next}</td>
        <td class="figure replicas">${wanted}</td>
        ${cell(flight, "flight")} ${cell(f.Calls, "calls")} ${cell(f.Errors, "errors")} 
        <td class="figure queued">${waits && html`<small title="the oldest waits">${waits}</small> `}${f.Queued ? number(f.Queued) : ""}</td>
      </tr>
      ${detail && html`
        <tr class="detail" data-tone=${tone}>
          <td colspan="8"><${detail} f=${f} now=${now} call=${call} range=${range} link=${address} go=${go} /></td>
        </tr>`}
    `;
  }
}

// slices of the table, with up to as many rows as are shown at first. The open function has one of its own, so that it stays as it is while
// rows change their places. It is there even if it is further down than the table is shown.
function slices(rows, limit, open) {
  const all = [];
  for (let i = 0; i < Math.min(limit, rows.length); i += shown) all.push([i, rows.slice(i, i + shown)]);
  const at = rows.findIndex((f) => f.Name === open);
  if (at < 0) return all;
  const [key, around] = all[Math.floor(at / shown)] ?? [limit, []];
  const parts = [[key, around.slice(0, at % shown)], ["open", [rows[at]]], ["after", around.slice((at % shown) + 1)]];
  all.splice(Math.floor(at / shown), 1, ...parts.filter(([, part]) => part.length > 0));
  return all;
}

// Slice is a part of the table. While it is far from view it only leaves room for its rows, so that a browser never has many to lay out.
class Slice extends Component {
  state = { near: true, height: 0 };

  componentDidMount() {
    this.observer = new IntersectionObserver((seen) => {
      const { isIntersecting: near, boundingClientRect: box } = seen.at(-1);
      if (near !== this.state.near) this.setState({ near, height: box.height });
    }, { rootMargin: ahead });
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

// More shows further rows when the end of the table comes into view.
class More extends Component {
  componentDidMount() {
    this.observer = new IntersectionObserver((seen) => seen.some((s) => s.isIntersecting) && this.props.more(), { rootMargin: ahead });
    onceShown(() => this.base && this.observer.observe(this.base));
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

// Line is the calls a second of the last minutes.
function Line({ history, now }) {
  const most = Math.max(1, ...history.map(([, n]) => n));
  const length = Math.max(3000, now - history[0]?.[0]); // the line has its whole width from the start
  const points = history.map(([at, n]) => `${(100 - ((now - at) / length) * 100).toFixed(2)},${(29 - (n / most) * 27).toFixed(2)}`);
  return html`<svg class="line" viewBox="0 0 100 30" preserveAspectRatio="none" aria-hidden="true"><polyline points=${points.join(" ")} /></svg>`;
}

// coded shows what stands between backticks as a command.
const coded = (text) => text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));

// advice is the reason of a trouble, what to do, and a link to the function or the job.
function advice({ Why, Do, Function: f, Job: job }) {
  const to = f ? { f, c: "", find: "", view: "" } : { job };
  const reveal = () => onceShown(() => document.querySelector(f ? "tbody:has(section)" : ".jobs")?.scrollIntoView());
  const link = (f || job) && html`<a href=${address(to)} onClick=${reveal}>Show ${f || job}</a>`;
  return html`${Why} <span class="do">${coded(Do)} ${link}</span>`;
}

class Page extends Component {
  state = { ...place(), limit: shown };

  componentDidMount() {
    addEventListener("hashchange", () => {
      const to = { view: "", find: "", sort: "", f: "", c: "", jobs: "", job: "", range: "", ...place() };
      const same = ["view", "find", "sort"].every((key) => to[key] === (this.state[key] ?? ""));
      this.setState({ ...to, limit: same ? this.state.limit : shown });
    });
    addEventListener("keydown", (event) => this.key(event));
  }

  getSnapshotBeforeUpdate(_, { f }) {
    return { focused: document.activeElement, top: f === this.state.f ? this.top() : undefined };
  }

  // What is moved or removed loses the focus, and the open function would leave the window when its row moves.
  componentDidUpdate(_, { f }, { focused, top }) {
    if (document.activeElement === document.body && focused !== document.body) {
      const heir = focused.isConnected ? focused : this.link(focused.dataset.name ?? f);
      heir?.focus({ preventScroll: true });
    }
    if (top >= 0 && top < innerHeight) scrollBy(0, this.top() - top || 0);
  }

  // top of the open function in the window, if there is one.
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
      if (typing || !place().f) go({ find: "" });
      else go(place().c ? { c: "" } : { f: "" });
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
    const says = headline(seen);
    const all = [...seen.functions.values()];
    const rows = chosen(seen.functions, { view, find, sort });
    const sum = (name) => number(Math.round(all.reduce((n, f) => n + figures[name][2](f), 0) * 10) / 10);
    const title = (name, text, about) => {
      const by = sort === name;
      return html`
        <th scope="col" class=${name in figures ? `figure ${name}` : name} aria-sort=${by ? (name === "name" ? "ascending" : "descending") : "none"}>
          <a href=${address({ sort: by ? "" : name })} title=${about}>${text}</a>
        </th>
      `;
    };
    const row = (f) => html`
      <${Row} key=${f.Name} f=${f} next=${next(f, now)} waits=${f.WaitsSince ? lasts(f.WaitsSince, now) : ""} now=${now}
        range=${range} tone=${troubleOf(f, seen.troubles)?.Tone}
        detail=${open === f.Name ? parts.Function : null} call=${open === f.Name ? call : ""} />
    `;
    return html`
      <header class=${says.tone}>
        <div role="status"><h1><i></i>${says.text}</h1></div>
        <p>${says.worst ? advice(says.worst) : coded(says.more)}</p>
        ${says.also?.map((t) => html`
          <details key=${`${t.Kind} ${t.Function} ${t.Job}`} class=${`also ${t.Tone}`}>
            <summary>${t.Text}</summary>
            <p>${advice(t)}</p>
          </details>`)}
      </header>
      ${seen.system && html`
        <main class=${seen.live ? "" : "old"}>
          <dl>
            <div class="wide"><dt>Calls a second</dt><dd>${sum("calls")} <${Line} history=${seen.history} now=${now} /></dd></div>
            <div><dt>Errors a second</dt><dd>${sum("errors")}</dd></div>
            <div><dt>In flight</dt><dd>${sum("flight")}</dd></div>
            <div><dt>Queued</dt><dd>${sum("queued")}</dd></div>
          </dl>
          ${all.length > 0 && html`<div class="past"><${parts.Past} range=${range} go=${go} /></div>`}
          <nav>
            ${Object.entries(views).map(([name, [text, belongs]]) => html`
              <a href=${address({ view: name === "all" ? "" : name })} aria-current=${(view || "all") === name ? "page" : null}>${text} <span>${all.filter(belongs).length}</span></a>
            `)}
            <input type="search" placeholder="Find  /" aria-label="Find functions" value=${find} onInput=${(event) => go({ find: event.target.value })} />
          </nav>
          ${(find || (view && view !== "all")) && html`<${parts.Failed} functions=${rows} />`}
          <table>
            <thead>
              <tr>
                ${title("name", "Function", "by name")}
                <th scope="col" class="state"><a href=${address({ sort: "" })} title="what needs you first">State</a></th>
                <th scope="col" class="why">Why</th>
                ${Object.entries(figures).map(([name, [text, about]]) => title(name, text, about))}
              </tr>
            </thead>
            ${slices(rows, limit, open).map(([key, part]) => html`<${Slice} key=${key} rows=${part} open=${open} row=${row} />`)}
          </table>
          ${rows.length === 0 && all.length > 0 && html`<p class="more">No function is like that.</p>`}
          ${rows.length > limit && html`<${More} left=${rows.length - limit} more=${() => this.setState({ limit: limit + shown })} />`}
          <${parts.Jobs} open=${Boolean(jobs || job)} job=${job} go=${go} />
          <${parts.Data} now=${now} />
        </main>
        <footer>
          <strong>SlimFaas ${seen.system.Version}</strong>
          ${crew(seen.system).map((text) => html`<span>${text}</span>`)}
          <span>seen from ${seen.system.Edge}</span>
          <a href="https://github.com/slimfaas/slimfaas/blob/main/docs/dashboard.md">Documentation</a>
        </footer>
      `}
    `;
  }
}

// seen is what the edge has told, with the calls a second of the last minutes.
const seen = { ...fresh(), history: [], lost: false };

function show() {
  const { tone, text } = headline(seen);
  document.title = tone === "bad" ? `⚠ ${text} SlimFaas` : "SlimFaas";
  if (!document.hidden) render(html`<${Page} now=${Date.now() + seen.ahead} />`, document.body);
}

function hear(message) {
  if (torn && message.live && mayReload()) location.reload(); // a browser does not fetch a module again that it could not get
  merge(seen, message);
  if (message.live === false) seen.lost = true;
  const now = Date.now() + seen.ahead;
  const last = seen.history.at(-1);
  if (message.live && (!last || now - last[0] >= 1000)) {
    let calls = 0;
    for (const f of seen.functions.values()) calls += f.Calls ?? 0;
    seen.history.push([now, calls]);
    while (seen.history[0][0] < now - minutes * 60000) seen.history.shift();
  }
  show();
}

// listen shows the first state, for which index.html has asked already. The other parts and the worker come when the first rows are shown,
// for they would delay them.
async function listen() {
  try {
    const answer = await fetch(new URL("../live?once", import.meta.url), { signal: AbortSignal.timeout(3000) });
    const event = await answer.text();
    if (answer.ok) hear({ ...JSON.parse(event.slice(event.indexOf("{"))), whole: true, live: true });
  } catch {} // the stream tells what is wrong
  onceShown(() => {
    complete();
    (globalThis.SharedWorker ? share : alone)();
  });
}

let torn = false; // a part could not be fetched

// mayReload is false shortly after a reload: somebody between the browser and the edge may refuse a part for good.
const mayReload = () => performance.now() > 30_000 || performance.getEntriesByType("navigation")[0]?.type !== "reload";

// complete the page with the parts that come after the first rows.
async function complete() {
  try {
    const modules = [
      import("./data.js"), import("./failed.js"), import("./function.js"), import("./jobs.js"), import("./past.js"),
    ];
    Object.assign(parts, ...(await Promise.all(modules)));
    show();
  } catch {
    torn = true;
  }
}

const alone = () => follow(new URL("../live", import.meta.url), hear);

// share the stream of one worker with all tabs. Browsers that refuse the worker have a stream for each tab.
function share() {
  const script = { createScriptURL: () => new URL("worker.js", import.meta.url).href };
  const policy = globalThis.trustedTypes?.createPolicy("slimfaas", script) ?? script;
  const worker = new SharedWorker(policy.createScriptURL(""), { type: "module", name: "slimfaas" });
  worker.onerror = alone;
  const unheard = setTimeout(() => hear({ live: false }), silence); // the edge may go before the worker has reached it
  worker.port.onmessage = ({ data }) => {
    clearTimeout(unheard);
    hear(data);
  };
  worker.port.postMessage("hello");
  addEventListener("pagehide", () => worker.port.postMessage("bye"));
  addEventListener("pageshow", (event) => event.persisted && worker.port.postMessage("hello"));
}

document.body.replaceChildren();
addEventListener("visibilitychange", show);
setTimeout(() => seen.system || show(), 300); // it says that it is connecting only if that takes a while
listen();

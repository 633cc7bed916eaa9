// The list of functions.

import { Component, html } from "./preact-htm.js";
import { formatCount, formatDuration } from "./format.js";
import { functionURL, go, hashLink } from "./links.js";
import {
  alertsOf, describeNext, describeReason, isAwake, issueOf, needsAttention, phaseOf, rank, stateOf,
} from "./status.js";

const views = {
  all: ["All", () => true],
  attention: ["Needs attention", needsAttention],
  awake: ["Awake", isAwake],
  asleep: ["Asleep", (f) => stateOf(f) === "Asleep"],
};

// The numeric columns: title, tooltip and value.
export const numericColumns = {
  replicas: ["Replicas", "Ready replicas, out of the desired number", (f) => f.Running],
  flight: ["In flight", "Calls in progress or waiting for a replica", (f) => (f.InFlight ?? 0) + (f.Parked ?? 0)],
  calls: ["Calls/s", "Completed calls per second", (f) => f.Calls ?? 0],
  errors: ["Errors/s", "Calls per second that got a 5xx response or no response", (f) => f.Errors ?? 0],
  queued: ["Queued", "Async calls waiting in the queue", (f) => f.Queued ?? 0],
};

const columnCount = 9;
export const pageSize = 25; // rows rendered at first, and added each time the end scrolls into view
const maxEagerRows = 100; // a table up to this length renders all rows, wherever the viewport is
const renderMargin = "900px"; // how far outside the viewport rows are rendered

// afterPaint calls then once the browser has painted the last render, or after a second in a hidden tab.
export function afterPaint(then) {
  const once = () => {
    then?.();
    then = null;
  };
  requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(once)));
  setTimeout(once, 1000);
}

export function filterAndSort(functions, { view, find = "", sort = "" }) {
  const [, inView] = views[view] ?? views.all;
  const terms = find.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = ({ Name, State, Why, TroubleText = "", Warning = "" }) => {
    const text = `${Name} ${State} ${Why} ${TroubleText} ${Warning}`.toLowerCase();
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
    const keys = ["f", "next", "oldest", "address", "detail", "range", "issue"];
    const hasCountdowns = Boolean(props.detail && props.f.Queued);
    return hasCountdowns || keys.some((key) => props[key] !== this.props[key]);
  }

  render({ f, next, oldest, address, detail, issue, ...detailProps }) {
    const alerts = alertsOf(f);
    const reason = [describeReason(f), next, f.Blocked && `${f.Blocked} waiting for an ordering key`]
      .filter(Boolean).join(", ");
    const statements = [...alerts.map((text) => html`<b>${text}</b>`), reason].filter(Boolean);
    const replicas = f.Running === f.Wanted ? f.Running || "" : `${f.Running}/${f.Wanted}`;
    const cell = (name) => {
      const n = numericColumns[name][2](f);
      return html`<td class=${`figure ${name}`}>${n ? formatCount(n) : ""}</td>`;
    };
    return html`
      <tr class=${phaseOf(f).toLowerCase()} data-tone=${issue?.Tone}>
        <th scope="row">
          <a href=${hashLink({ f: detail ? "" : f.Name, c: "" })} data-name=${f.Name}
            aria-expanded=${String(Boolean(detail))}>${f.Name}</a>
        </th>
        <td class="state" data-replicas=${replicas || null}><i></i>${stateOf(f)}</td>
        <td class="why" title=${[...alerts, reason].join("\n")}>
          <span class=${needsAttention(f) ? "wrapped" : null}>
            ${statements.map((statement, i) => [i > 0 && " · ", statement])}
          </span>
        </td>
        <td class="figure replicas">${replicas}</td>
        ${cell("flight")}${cell("calls")}${cell("errors")}
        <td class="figure queued">
          ${oldest && html`<small title="Age of the oldest queued call">${oldest}</small> `}
          ${f.Queued ? formatCount(f.Queued) : ""}
        </td>
        <td class="url">
          ${address && html`
            <a href=${address} title=${address} aria-label=${`Open ${f.Name}`}
              target="_blank" rel="noopener noreferrer">Open</a>`}
          ${f.TCPOnly && html`<span class="quiet" title="Has only TCP ports">${f.Ports ?? "TCP"}</span>`}
        </td>
      </tr>
      ${detail && html`
        <tr class="detail" data-tone=${issue?.Tone}>
          <td colspan=${columnCount}><${detail} f=${f} issue=${issue} address=${address} ...${detailProps} /></td>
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
  const [before, after] = [around.slice(0, at % pageSize), around.slice((at % pageSize) + 1)];
  const parts = [[key, before], ["open", [rows[at]]], ["after", after]];
  all.splice(Math.floor(at / pageSize), 1, ...parts.filter(([, part]) => part.length > 0));
  return all;
}

// Slice is a part of the table. Far from the viewport it renders only a placeholder, to keep layout cheap,
// unless eager is set. A placeholder is replaced a frame late, so it appears blank in print and in page captures.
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

  render({ rows, row, open, eager }, { near, height }) {
    if (eager || near || rows.some((f) => f.Name === open)) return html`<tbody>${rows.map(row)}</tbody>`;
    return html`
      <tbody aria-hidden="true"><tr style=${{ height: `${height}px` }}><td colspan=${columnCount}></td></tr></tbody>
    `;
  }
}

// LoadMore requests more rows when the end of the table scrolls into view.
class LoadMore extends Component {
  componentDidMount() {
    const loadIfVisible = (entries) => entries.some((entry) => entry.isIntersecting) && this.props.more();
    this.observer = new IntersectionObserver(loadIfVisible, { rootMargin: renderMargin });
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

// Filters selects the functions to list, by state and by text.
export function Filters({ all, view, find }) {
  return html`
    <nav class="filters" aria-label="Filters">
      ${Object.entries(views).map(([name, [text, inView]]) => html`
        <a href=${hashLink({ view: name === "all" ? "" : name })}
          aria-current=${(view || "all") === name ? "page" : null}>
          ${text} <span>${all.filter(inView).length}</span>
        </a>`)}
      <input type="search" placeholder="Search (/)" aria-label="Search functions" value=${find}
        onInput=${(event) => go({ find: event.target.value })} />
    </nav>
  `;
}

// Table lists the first limit rows. The function named open is expanded with the component detail.
export function Table({ rows, limit, more, sort, open, detail, range, now, system, addresses, issues }) {
  const eager = limit === Infinity || Math.min(limit, rows.length) <= maxEagerRows;
  const title = (name, text, about) => {
    const order = sort !== name ? "none" : name === "name" ? "ascending" : "descending";
    return html`
      <th scope="col" class=${name in numericColumns ? `figure ${name}` : name} aria-sort=${order}>
        <a href=${hashLink({ sort: sort === name ? "" : name })} title=${about}>${text}</a>
      </th>
    `;
  };
  const row = (f) => html`
    <${Row} key=${f.Name} f=${f} next=${describeNext(f, now)}
      oldest=${f.WaitsSince ? formatDuration(f.WaitsSince, now) : ""}
      address=${f.TCPOnly || f.Unreachable ? "" : functionURL(f.Name, addresses.get(f.Name))}
      issue=${issueOf(f, issues)} now=${now} range=${range} system=${system}
      detail=${open === f.Name ? detail : null} />
  `;
  return html`
    <table class="functions">
      <thead>
        <tr>
          ${title("name", "Function", "Sort by name")}
          <th scope="col" class="state">
            <a href=${hashLink({ sort: "" })} title="Sort by state, problems first">State</a>
          </th>
          <th scope="col" class="why">Reason</th>
          ${Object.entries(numericColumns).map(([name, [text, about]]) => title(name, text, about))}
          <th scope="col" class="url">URL</th>
        </tr>
      </thead>
      ${slices(rows, limit, open).map(([key, part]) => html`
        <${Slice} key=${key} rows=${part} open=${open} row=${row} eager=${eager} />`)}
    </table>
    ${rows.length > limit && html`<${LoadMore} left=${rows.length - limit} more=${more} />`}
  `;
}

// The Calls tab, and the calls in a function's details.

import { Component, html } from "./preact-htm.js";
import { Call, describeOutcome, hasFailed } from "./call.js";
import { CallTable, DeadLetterActions } from "./calltable.js";
import { escapeBidi, formatCount, formatLatency, formatTime } from "./format.js";
import { callIDPattern, callLink, callsLink, go, hashLink } from "./links.js";

// The title of each state filter, and the text for an empty list.
const filters = {
  Pending: ["All pending", "No pending calls."],
  Retrying: ["Retrying", "No call waits for a retry."],
  Queued: ["Queued", "No call waits for a replica or for its ordering key."],
  Running: ["Running", "No running calls."],
  Delayed: ["Delayed", "No call waits for a requested delay."],
  Finished: ["Finished", "No call has finished recently."],
  Dead: ["Dead letters", "No call has failed permanently."],
};

const queryOf = (name, filter) => ({ function: name, state: filter === "Pending" ? "" : filter });

const shortIDPattern = /^[0-9a-f]{8}$/;

// total adds up a count of the chosen function, or of all functions.
const total = ({ functions, name }, count) =>
  (name ? [functions.get(name)] : [...functions.values()]).reduce((n, f) => n + (f?.[count] ?? 0), 0);

// Calls is the tab. It shows one call, or a filtered table. Until a filter is chosen, that has the pending calls. If
// none is pending, it has the dead letters once there have been any, and otherwise the finished calls. Only a call
// that has to wait switches back, so that the table does not flicker.
export class Calls extends Component {
  state = { search: "", isIdle: false, hasSeenDead: false };

  static getDerivedStateFromProps(props, { name, isIdle, hasSeenDead }) {
    const continues = props.name === name && total(props, "Queued") === 0;
    const hasDead = total(props, "Dead") > 0;
    return { name: props.name, isIdle: continues && isIdle, hasSeenDead: hasDead || (continues && hasSeenDead) };
  }

  open(id) {
    this.setState({ search: "" });
    location.hash = hashLink({ c: id });
  }

  find = ({ target, key }) => {
    const search = target.value.trim().toLowerCase();
    const [id] = search.match(callIDPattern) ?? [];
    const isInvalid = key === "Enter" && !id && !shortIDPattern.test(search);
    target.setCustomValidity(isInvalid ? "Enter a call's ID, or its last 8 characters." : "");
    target.reportValidity();
    if (id) this.open(id);
    else this.setState({ search });
  };

  renderMatches(shortId, now, open = (id) => this.open(id)) {
    return html`
      <${CallTable} key=${shortId} query=${{ shortId }} limit=${100} now=${now}
        none="No call has this short ID. Finished calls expire, and stream deliveries are not kept."
        loaded=${(rows) => rows.length === 1 && open(rows[0].Id)} />
    `;
  }

  renderList(name, chosen, now) {
    const f = this.props.functions.get(name);
    return html`
      ${f && chosen === "Dead" && html`
        <${DeadLetterActions} key=${name} f=${f} done=${() => this.setState({ stamp: {} })} />`}
      <${CallTable} key=${`${name} ${chosen}`} query=${queryOf(name, chosen)} limit=${25}
        none=${filters[chosen][1]} stamp=${this.state.stamp} now=${now}
        loaded=${(rows) => chosen === "Pending" && this.setState({ isIdle: rows.length === 0 })} />
    `;
  }

  render({ functions, id, name = "", state, now }, { search, isIdle, hasSeenDead }) {
    if (shortIDPattern.test(id)) return this.renderMatches(id, now, (c) => go({ c }));
    if (id) return html`<${Call} key=${id} id=${id} now=${now} />`;
    const asked = state === "Waiting" ? "Delayed" : state; // a bookmark may have this name
    const whenIdle = hasSeenDead ? "Dead" : "Finished";
    const byDefault = isIdle ? whenIdle : "Pending";
    const chosen = Object.hasOwn(filters, asked) ? asked : byDefault;
    const names = [...new Set([...functions.keys(), name])].filter(Boolean).sort();
    const dead = total(this.props, "Dead");
    const isSearching = shortIDPattern.test(search);
    const endSearch = () => this.setState({ search: "" });
    return html`
      <div class="actions call-filters">
        <nav aria-label="State">
          ${Object.entries(filters).map(([value, [title]]) => html`
            <a href=${hashLink({ state: value })} onClick=${endSearch}
              aria-current=${value === chosen && !isSearching ? "true" : null}>
              ${title}${value === "Dead" && dead > 0 && ` ${formatCount(dead)}`}
            </a>`)}
        </nav>
        <select aria-label="Function" value=${name} onChange=${({ target }) => (endSearch(), go({ fn: target.value }))}>
          <option value="">All functions</option>
          ${names.map((value) => html`<option key=${value} value=${value}>${value}</option>`)}
        </select>
        <input type="search" aria-label="Find a call by ID" placeholder="Find a call by ID" value=${search}
          onInput=${this.find} onKeyDown=${this.find} />
      </div>
      ${isSearching ? this.renderMatches(search, now) : this.renderList(name, chosen, now)}
    `;
  }
}

function Attempts({ attempts }) {
  return html`
    ${attempts.length === 0 && html`<p class="quiet">No recent attempts.</p>`}
    <ul class="lines">
      ${attempts.map((a) => html`
        <li class=${hasFailed(a) ? "bad" : ""}>
          <time>${formatTime(a.At)}</time>${callLink(a.Call)}
          <span>
            ${a.Method && html`<code>${escapeBidi(`${a.Method} ${a.Path}`)}</code>`}
            Attempt ${a.Number} on ${a.Replica}: ${describeOutcome(a)} after ${formatLatency(a.DurationMs)}
          </span>
        </li>`)}
    </ul>
  `;
}

const lists = { Pending: "Pending", Dead: "Dead letters", attempts: "Recent attempts" };

// AsyncCalls shows a function's first calls, starting with its dead letters if it has any.
export class AsyncCalls extends Component {
  render({ f, attempts, now }, { list, stamp }) {
    const chosen = list ?? (f.Dead ? "Dead" : "Pending");
    return html`
      <div class="async">
        <div class="heading"><h2>Async calls</h2><a href=${callsLink(f.Name, list ?? (f.Dead ? "Dead" : ""))}>Open in Calls</a></div>
        <${DeadLetterActions} f=${f} done=${() => this.setState({ stamp: {} })} />
        <p class="actions choice">
          ${Object.entries(lists).map(([name, title]) =>
            html`<button aria-pressed=${String(name === chosen)}
              onClick=${() => this.setState({ list: name })}>${title}</button>`)}
        </p>
        ${chosen === "attempts"
          ? html`<${Attempts} attempts=${attempts} />`
          : html`<${CallTable} key=${chosen} query=${queryOf(f.Name, chosen)} limit=${5}
            none=${filters[chosen][1]} stamp=${stamp} now=${now} />`}
      </div>
    `;
  }
}

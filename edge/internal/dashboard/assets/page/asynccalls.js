// The Calls tab, and the calls in a function's details.

import { Component, html } from "./preact-htm.js";
import { Call, describeOutcome, hasFailed } from "./call.js";
import { CallTable, FunctionActions } from "./calltable.js";
import { formatCount, formatLatency, formatTime } from "./format.js";
import { callIDPattern, callLink, callsLink, go, hashLink } from "./links.js";

// The title of each state filter, and the text for an empty list.
const filters = {
  "": ["All pending", "No pending calls. A call that has finished can still be found by its ID."],
  Retrying: ["Retrying", "No call waits for a retry."],
  Queued: ["Queued", "No call waits for a replica or for its ordering key."],
  Running: ["Running", "No running calls."],
  Waiting: ["Delayed", "No call waits for a retry or for a requested delay."],
  Dead: ["Dead letters", "No call has failed permanently."],
};

function findCall({ target, key }) {
  const [id] = target.value.toLowerCase().match(callIDPattern) ?? [];
  const isInvalid = key === "Enter" && !id;
  target.setCustomValidity(isInvalid ? "Enter a whole call ID, as in the header SlimFaas-Element-Id." : "");
  target.reportValidity();
  if (id) location.hash = hashLink({ c: id });
}

// Calls is the tab. It shows one call, or a filtered table.
export class Calls extends Component {
  render({ functions, id, name = "", state, now }, { stamp }) {
    if (id) return html`<${Call} key=${id} id=${id} now=${now} />`;
    const chosen = Object.hasOwn(filters, state) ? state : "";
    const f = functions.get(name);
    const listed = { ...f, [chosen === "Dead" ? "Queued" : "Dead"]: 0 }; // no actions for the calls of the other list
    const names = [...new Set([...functions.keys(), name])].filter(Boolean).sort();
    const dead = (name ? [f] : [...functions.values()]).reduce((n, each) => n + (each?.Dead ?? 0), 0);
    return html`
      <div class="actions call-filters">
        <nav aria-label="State">
          ${Object.entries(filters).map(([value, [title]]) => html`
            <a href=${hashLink({ state: value })} aria-current=${value === chosen ? "true" : null}>
              ${title}${value === "Dead" && dead > 0 && ` ${formatCount(dead)}`}
            </a>`)}
        </nav>
        <select aria-label="Function" value=${name} onChange=${(event) => go({ fn: event.target.value })}>
          <option value="">All functions</option>
          ${names.map((value) => html`<option key=${value} value=${value}>${value}</option>`)}
        </select>
        <input type="search" aria-label="Find a call by ID" placeholder="Find a call by ID"
          onInput=${findCall} onKeyDown=${findCall} />
      </div>
      ${f && html`<${FunctionActions} key=${name} f=${listed} done=${() => this.setState({ stamp: {} })} />`}
      <${CallTable} key=${`${name} ${chosen}`} query=${{ function: name, state: chosen }} limit=${25}
        none=${filters[chosen][1]} stamp=${stamp} now=${now} />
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
          <span>Attempt ${a.Number} on ${a.Replica}: ${describeOutcome(a)} after ${formatLatency(a.DurationMs)}</span>
        </li>`)}
    </ul>
  `;
}

// AsyncCalls shows a function's first calls, starting with its dead letters if it has any.
export class AsyncCalls extends Component {
  render({ f, attempts, now }, { list, stamp }) {
    const chosen = list ?? (f.Dead ? "Dead" : "");
    return html`
      <div class="async">
        <div class="heading"><h2>Async calls</h2><a href=${callsLink(f.Name, chosen)}>Open in Calls</a></div>
        <${FunctionActions} f=${f} done=${() => this.setState({ stamp: {} })} />
        <p class="actions choice">
          ${Object.entries({ "": "Pending", Dead: "Dead letters", attempts: "Recent attempts" }).map(([name, title]) =>
            html`<button aria-pressed=${String(name === chosen)}
              onClick=${() => this.setState({ list: name })}>${title}</button>`)}
        </p>
        ${chosen === "attempts"
          ? html`<${Attempts} attempts=${attempts} />`
          : html`<${CallTable} key=${chosen} query=${{ function: f.Name, state: chosen }} limit=${5}
            none=${filters[chosen][1]} stamp=${stamp} now=${now} />`}
      </div>
    `;
  }
}

// The table of async calls, and what the views of calls have in common.

import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { ConfirmDialog } from "./confirm.js";
import { escapeBidi, formatDuration, formatTime, pluralize } from "./format.js";
import { callLink, hashLink } from "./links.js";

const minPollMs = 1000;
const maxPollMs = 15000;

// Polled is a view that calls its load method for as long as it is visible, and after each of its actions.
export class Polled extends Component {
  pauseFactor = 0; // how many times as long as a load a pause lasts

  componentDidMount() {
    this.poll();
  }

  componentDidUpdate({ stamp }) {
    if (stamp !== this.props.stamp) this.poll();
  }

  componentWillUnmount() {
    this.isUnmounted = true;
  }

  // What the user has just done may have more effects soon, so only a routine load is followed by a long pause.
  async poll(isRoutine) {
    if (this.isUnmounted) return;
    clearTimeout(this.timer);
    const turn = {};
    this.turn = turn;
    const startedAt = performance.now();
    const loaded = document.hidden ? {} : await this.load().catch((error) => ({ error }));
    if (this.turn !== turn) return;
    this.setState({ error: null, ...loaded });
    const loadMs = performance.now() - startedAt;
    const costMs = isRoutine ? Math.min(loadMs, this.lastLoadMs) : 0; // a single slow load says little
    this.lastLoadMs = loadMs;
    const pause = Math.min(maxPollMs, this.pauseFactor * costMs);
    this.timer = setTimeout(() => this.poll(true), Math.max(minPollMs, pause));
  }

  async act(method, path, notice) {
    this.setState({ confirmation: null, note: "…" });
    this.setState({ note: await request(method, path).then(() => notice, (error) => error.message) });
    this.poll();
  }

  // renderRemedy returns the button that gives a call another attempt, if it can have one.
  renderRemedy(call) {
    const retry = () => this.act("POST", `async-calls/retry?id=${call.Id}`, "Retry requested.");
    const redrive = () => this.act("POST", `dead-letters/${call.Function}/redrive?id=${call.Id}`, "Call redriven.");
    if (call.State === "Dead") return html`<button class="primary" onClick=${redrive}>Redrive</button>`;
    return isRetrying(call) && html`<button class="primary" onClick=${retry}>Retry now</button>`;
  }
}

export const renderConfirmation = (view) => view.state.confirmation &&
  html`<${ConfirmDialog} ...${view.state.confirmation} no=${() => view.setState({ confirmation: null })} />`;

const isRetrying = (call) => call.State === "Waiting" && call.StartedAt && !call.WaitsForOrderingKey;

export function renderState(call) {
  let name = { Waiting: "Delayed", Dead: "Dead letter" }[call.State] ?? call.State;
  if (isRetrying(call)) name = "Retrying";
  if (call.WaitsForOrderingKey) name = "Blocked";
  return html`<span class="badge" data-state=${name}>${name}</span>`;
}

export const describeAttempts = ({ Tries, MaxTries, FinishedAt }) =>
  (FinishedAt || !MaxTries ? String(Tries) : `${Tries} of ${MaxTries}`);

export const describeResult = ({ LastError, LastStatus }) => LastError || (LastStatus ? `status ${LastStatus}` : "");

export function renderNextAttempt({ State, BlockedBy, NextTryAt }, now) {
  if (BlockedBy) return html`after ${callLink(BlockedBy)}`;
  if (State !== "Queued" && State !== "Waiting") return "";
  const at = Date.parse(NextTryAt);
  return at > now ? html`<time title=${formatTime(at)}>in ${formatDuration(now, at)}</time>` : "due now";
}

const columns = {
  id: "Call", fn: "Function", path: "Path", phase: "State", tries: "Attempts", key: "Key", next: "Next attempt",
  result: "Last result", buttons: "Action",
};

// The dead letters of all functions are merged from the lists of this many.
const maxMergedFunctions = 10;

// CallTable lists the calls that match query, one page at a time. Give it another key when the query changes.
export class CallTable extends Polled {
  state = { rows: null, after: "", note: "" };
  pauseFactor = 50; // a list scans the queue, and should take at most 2 % of its time

  async load() {
    const { query, limit } = this.props;
    const { after } = this.state;
    const list = (more) => request("GET", `async-calls?${new URLSearchParams({ ...query, limit, ...more })}`);
    if (query.state === "Dead" && !query.function) {
      const counts = await request("GET", "dead-letters");
      const lists = await Promise.all(counts.slice(0, maxMergedFunctions).map((f) => list({ function: f.Function })));
      return { counts, rows: lists.flat().sort((a, b) => (a.FinishedAt < b.FinishedAt ? 1 : -1)).slice(0, limit) };
    }
    const rows = after ? await list({ after }).catch(() => []) : []; // the cursor's call may be gone
    return rows.length > 0 ? { rows } : { rows: await list(), after: "" };
  }

  renderRow(call) {
    const cell = (name, content) => html`<td class=${name} data-label=${columns[name]}>${content || null}</td>`;
    const path = escapeBidi(`${call.Method} ${call.Path}`);
    return html`
      <tr key=${call.Id} aria-current=${call.Id === this.props.current ? "true" : null}>
        <th scope="row" class="id">${callLink(call.Id)}</th>
        ${cell("fn", call.Function)}
        ${cell("path", html`
          <code class="cause" title=${path}>${path}</code>
          ${call.Stream && html`<span class="quiet">from stream ${call.Stream}</span>`}`)}
        ${cell("phase", renderState(call))}
        ${cell("tries", describeAttempts(call))}
        ${cell("key", call.OrderingKey && html`
          <a href=${hashLink({ tab: "calls", c: call.Id })}
            title="Show the calls with this key">${escapeBidi(call.OrderingKey)}</a>`)}
        ${cell("next", renderNextAttempt(call, this.props.now))}
        ${cell("result", describeResult(call) && html`
          <span class="cause">${describeResult(call)}</span>
          ${call.LastResponse && html`<code class="cause quiet">${escapeBidi(call.LastResponse)}</code>`}`)}
        ${cell("buttons", this.renderRemedy(call))}
      </tr>
    `;
  }

  render({ limit, none }, { rows, counts, after, note, error }) {
    const turnTo = (id) => this.setState({ after: id }, () => this.poll());
    const hasMore = !counts && rows?.length === limit;
    return html`
      <div class="call-list">
        ${counts?.length > 0 && html`
          <p class="actions">
            <span class="quiet">Full lists:</span>
            ${counts.map((f) => html`<a href=${hashLink({ fn: f.Function })}>${f.Function} (${f.Dead})</a>`)}
          </p>`}
        ${rows?.length > 0 && html`
          <table>
            <thead>
              <tr>
                ${Object.entries(columns).map(([name, text]) => html`<th scope="col" class=${name}>${text}</th>`)}
              </tr>
            </thead>
            <tbody>${rows.map((call) => this.renderRow(call))}</tbody>
          </table>`}
        ${!rows?.length && !error && html`<p class="quiet none">${rows ? none : "Loading…"}</p>`}
        <p class="actions">
          ${after && html`<button onClick=${() => turnTo("")}>First page</button>`}
          ${hasMore && html`<button onClick=${() => turnTo(rows.at(-1).Id)}>Next page</button>`}
          <output role="status">${error?.message ?? note}</output>
        </p>
      </div>
    `;
  }
}

// FunctionActions acts on all waiting calls or all dead letters of a function. It calls done after each action.
export class FunctionActions extends Component {
  async act(method, path, describe) {
    this.setState({ confirmation: null, note: "…" });
    this.setState({ note: await request(method, path).then(describe, (error) => error.message) });
    this.props.done();
  }

  render({ f: { Name, Dead, Queued } }, { note }) {
    const confirm = (text, yes, ...how) => this.setState({ confirmation: { text, yes, do: () => this.act(...how) } });
    const deadLetters = (n) => pluralize(n, "dead letter");
    const redrive = () => confirm(`Redrive ${deadLetters(Dead)} of ${Name}?`, "Redrive",
      "POST", `dead-letters/${Name}/redrive`, (result) => `${deadLetters(result.Redriven)} redriven.`);
    const purge = () => confirm(`Delete ${deadLetters(Dead)} of ${Name}? This cannot be undone.`, "Delete",
      "DELETE", `dead-letters/${Name}`, (result) => `${deadLetters(result.Purged)} deleted.`);
    const retry = () => this.act("POST", `async-calls/retry?function=${Name}`,
      ({ Retried }) => (Retried ? `Retry requested for ${pluralize(Retried, "call")}.` : "No call waits for a retry."));
    const cancel = () => confirm(`Cancel ${pluralize(Queued, "queued call")} of ${Name}? This cannot be undone.`,
      "Cancel calls", "DELETE", `async-calls?function=${Name}`, (r) => `${pluralize(r.Cancelled, "call")} cancelled.`);
    return html`
      <div class="actions bulk">
        ${Queued > 0 && html`
          <span key="queued" class="actions">
            <strong>${pluralize(Queued, "call")} queued.</strong>
            <button onClick=${retry}>Retry all now</button>
            <button onClick=${cancel}>Cancel all…</button>
          </span>`}
        ${Dead > 0 && html`
          <span key="dead" class="actions">
            <strong>${pluralize(Dead, "call")} failed permanently.</strong>
            <button onClick=${redrive}>Redrive all…</button>
            <button onClick=${purge}>Delete all…</button>
          </span>`}
        <output role="status">${note}</output>
        ${renderConfirmation(this)}
      </div>
    `;
  }
}

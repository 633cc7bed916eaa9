// The table of async calls, and what the views of calls have in common.

import { Component, html } from "./preact-htm.js";
import { countCalls, request, send } from "./api.js";
import { ConfirmDialog } from "./confirm.js";
import { escapeBidi, formatDuration, formatSeconds, formatTime, pluralize } from "./format.js";
import { callLink, hashLink } from "./links.js";
import { Notice, report } from "./notice.js";
import { Pager } from "./pager.js";

const minPollMs = 1000;
const maxPollMs = 15000;

// Polled is a view that calls its load method for as long as it is visible, and after each of its actions.
export class Polled extends Component {
  pauseFactor = 0; // how many times as long as a load a pause lasts
  loadsOnce = false; // except after an action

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
    const loaded = document.hidden && !this.loadsOnce ? {} : await this.load().catch((error) => ({ error }));
    if (this.turn !== turn || this.isUnmounted) return;
    this.setState({ error: null, ...loaded });
    if (loaded.rows) this.props.loaded?.(loaded.rows);
    if (this.loadsOnce) return;
    const loadMs = performance.now() - startedAt;
    const costMs = isRoutine ? Math.min(loadMs, this.lastLoadMs) : 0; // a single slow load says little
    this.lastLoadMs = loadMs;
    const pause = Math.min(maxPollMs, this.pauseFactor * costMs);
    this.timer = setTimeout(() => this.poll(true), Math.max(minPollMs, pause));
  }

  // act sends a request. describe turns its response into the message to show.
  async act(method, path, describe) {
    await report(this, request(method, path).then(describe));
    this.poll();
  }

  // renderRemedy returns the button that gives a call another attempt, if it can have one.
  renderRemedy(call) {
    const retry = () => this.act("POST", `async-calls/retry?id=${call.Id}`,
      ({ Retried }) => (Retried ? "Retry requested." : "Nothing to retry: the call does not wait for a retry."));
    const redrive = () => this.act("POST", `dead-letters/${call.Function}/redrive?id=${call.Id}`,
      ({ Redriven }) => (Redriven ? "Call redriven." : "Nothing to redrive."));
    if (call.State === "Dead") return html`<button class="primary" onClick=${redrive}>Redrive</button>`;
    return isRetrying(call) && html`<button class="primary" onClick=${retry}>Retry now</button>`;
  }
}

export const renderConfirmation = (view) => view.state.confirmation &&
  html`<${ConfirmDialog} ...${view.state.confirmation} no=${() => view.setState({ confirmation: null })} />`;

const isRetrying = (call) => call.State === "Waiting" && call.StartedAt && !call.WaitsForOrderingKey;

// renderState uses the same names as the command line.
export function renderState(call) {
  let name = call.State === "Waiting" ? "Delayed" : call.State;
  if (isRetrying(call)) name = "Retrying";
  if (call.WaitsForOrderingKey) name = "Blocked";
  return html`<span class="badge" data-state=${name}>${name}</span>`;
}

export const describeAttempts = ({ Tries, MaxTries, FinishedAt }) =>
  (FinishedAt || !MaxTries ? String(Tries) : `${Tries} of ${MaxTries}`);

export const describeResult = ({ LastError, LastStatus }) => LastError || (LastStatus ? `status ${LastStatus}` : "");

export function renderNextAttempt({ State, BlockedBy, NextTryAt, Paused }, now) {
  if (Paused) return "function is paused";
  if (BlockedBy) return html`after ${callLink(BlockedBy)}`;
  if (State !== "Queued" && State !== "Waiting") return "";
  const at = Date.parse(NextTryAt);
  return at > now ? html`<time title=${formatTime(at)}>in ${formatDuration(now, at)}</time>` : "due now";
}

const usualColumns = {
  id: "Call", fn: "Function", path: "Path", phase: "State", tries: "Attempts", key: "Key", next: "Next attempt",
  result: "Last result", buttons: "Action",
};

// The queue deletes the request of a finished call, and with it the key. The edges remember the path for a while.
const finishedColumns = {
  id: "Call", fn: "Function", path: "Path", phase: "State", tries: "Attempts", sent: "Sent", ended: "Finished",
  result: "Last result",
};

// The dead letters of all functions are merged from the lists of this many.
const maxMergedFunctions = 10;

// CallTable lists the calls that match query, one page at a time. Give it another key when the query changes.
// It passes each page to loaded, if that is given.
export class CallTable extends Polled {
  historyKey = JSON.stringify(this.props.query); // of the page's cursor, so that Back returns to that page
  state = { rows: null, after: history.state?.[this.historyKey] ?? "", note: "" };
  pauseFactor = 50; // a list scans the queue, and should take at most 2 % of its time
  loadsOnce = Boolean(this.props.query.shortId); // a search scans every call
  isFinished = this.props.query.state === "Finished";
  columns = this.isFinished ? finishedColumns : usualColumns;

  async load() {
    const { query, limit } = this.props;
    const { after } = this.state;
    const list = async (more) => {
      const response = await send("GET", `async-calls?${new URLSearchParams({ ...query, limit, ...more })}`);
      this.retention = response.headers.get("SlimFaas-Retention");
      return response.json();
    };
    if (query.state === "Dead" && !query.function) {
      const counts = await request("GET", "dead-letters");
      const lists = await Promise.all(counts.slice(0, maxMergedFunctions).map((f) => list({ function: f.Function })));
      return { counts, rows: lists.flat().sort((a, b) => (a.FinishedAt < b.FinishedAt ? 1 : -1)).slice(0, limit) };
    }
    const rows = after ? await list({ after }).catch(() => []) : []; // the cursor's call may be gone
    return rows.length > 0 ? { rows } : { rows: await list(), after: "" };
  }

  renderRow(call) {
    const cell = (name, content) => name in this.columns &&
      html`<td class=${name} data-label=${this.columns[name]}>${content || null}</td>`;
    const path = escapeBidi(`${call.Method} ${call.Path}`);
    return html`
      <tr key=${call.Id} aria-current=${call.Id === this.props.current ? "true" : null}>
        <th scope="row" class="id">${callLink(call.Id)}</th>
        ${cell("fn", call.Function)}
        ${cell("path", html`
          ${call.Method
            ? html`<code class="cause" title=${path}>${path}</code>`
            : html`<span class="quiet">not recorded</span>`}
          ${call.Stream && html`<span class="quiet">from stream ${call.Stream}</span>`}`)}
        ${cell("phase", renderState(call))}
        ${cell("tries", describeAttempts(call))}
        ${cell("key", call.OrderingKey && html`
          <a href=${hashLink({ tab: "calls", c: call.Id })}
            title="Show the calls with this key">${escapeBidi(call.OrderingKey)}</a>`)}
        ${cell("next", renderNextAttempt(call, this.props.now))}
        ${cell("sent", formatTime(call.EnqueuedAt))}
        ${cell("ended", call.FinishedAt && formatTime(call.FinishedAt))}
        ${cell("result", describeResult(call) && html`
          <span class="cause">${describeResult(call)}</span>
          ${call.LastResponse && html`<code class="cause quiet">${escapeBidi(call.LastResponse)}</code>`}`)}
        ${cell("buttons", this.renderRemedy(call))}
      </tr>
    `;
  }

  render({ query, limit, none }, { rows, counts, after, note, error }) {
    const turnTo = (id) => {
      history.replaceState({ [this.historyKey]: id }, "");
      this.setState({ after: id }, () => this.poll());
    };
    const hasMore = !counts && !query.shortId && rows?.length === limit;
    return html`
      <div class=${this.isFinished ? "call-list finished" : "call-list"}>
        ${rows && query.function && cancellableStates.includes(query.state) && html`
          <${WaitingCallActions} query=${query} isEmpty=${rows.length === 0} hasPages=${after || hasMore}
            done=${() => this.poll()} />`}
        ${query.shortId && rows?.length > 1 && html`<p class="quiet">${rows.length} calls have this short ID.</p>`}
        ${this.retention && html`
          <p class="quiet">
            Succeeded and cancelled calls stay for ${formatSeconds(this.retention)},${" "}
            or as long as their stored response. Stream deliveries are not listed.
          </p>`}
        ${counts?.length > 0 && html`
          <p class="actions">
            <span class="quiet">Full lists:</span>
            ${counts.map((f) => html`<a href=${hashLink({ fn: f.Function })}>${f.Function} (${f.Dead})</a>`)}
          </p>`}
        ${rows?.length > 0 && html`
          <table>
            <thead>
              <tr>
                ${Object.entries(this.columns).map(([name, text]) => html`<th scope="col" class=${name}>${text}</th>`)}
              </tr>
            </thead>
            <tbody>${rows.map((call) => this.renderRow(call))}</tbody>
          </table>`}
        ${!rows?.length && !error && html`<p class="quiet none">${rows ? none : "Loading…"}</p>`}
        <p class="actions">
          <${Pager} after=${after} next=${hasMore && rows.at(-1).Id} turnTo=${turnTo} />
          <${Notice} text=${error?.message ?? note} />
        </p>
      </div>
    `;
  }
}

// BulkAction is a row of buttons that act on many calls. It calls done after each action.
class BulkAction extends Component {
  async act(method, path, describe) {
    await report(this, request(method, path).then(describe));
    this.props.done();
  }

  // confirm asks about the calls that match query now, and acts only on those. question turns their number into text.
  async confirm(query, question, yes, method, path, describe) {
    try {
      const { count, counted } = await countCalls(query.function, query.state);
      const act = () => this.act(method, `${path}?${new URLSearchParams({ ...query, counted })}`, describe);
      this.setState({ confirmation: { text: question(count), yes, do: act } });
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  render(props, { note }) {
    return html`
      <div class="actions bulk">
        ${this.renderButtons(props)}
        <${Notice} text=${note} />
        ${renderConfirmation(this)}
      </div>
    `;
  }
}

// The states whose calls can all be cancelled. "All pending" is not among them, because it includes running calls.
const cancellableStates = ["Retrying", "Queued", "Delayed"];

// WaitingCallActions acts on all calls of a function in one state.
class WaitingCallActions extends BulkAction {
  renderButtons({ query: { function: name, state }, isEmpty, hasPages }) {
    if (isEmpty) return null;
    const noun = `${state.toLowerCase()} call`;
    const which = (n) =>
      (hasPages ? `the ${noun}s of ${name} on all pages (${n} in all)` : `${pluralize(n, noun)} of ${name}`);
    const retry = () => this.act("POST", `async-calls/retry?${new URLSearchParams({ function: name })}`,
      ({ Retried }) => (Retried ? `Retry requested for ${pluralize(Retried, "call")}.` : "No call waits for a retry."));
    const cancel = () => this.confirm({ function: name, state },
      (n) => `Cancel ${which(n)}? This cannot be undone.`, "Cancel calls",
      "DELETE", "async-calls", ({ Cancelled }) => `${pluralize(Cancelled, "call")} cancelled.`);
    return html`
      <span class="actions">
        ${state === "Retrying" && html`<button onClick=${retry}>Retry all now</button>`}
        <button onClick=${cancel}>Cancel all…</button>
      </span>
    `;
  }
}

// DeadLetterActions acts on all dead letters of a function.
export class DeadLetterActions extends BulkAction {
  renderButtons({ f: { Name, Dead } }) {
    const deadLetters = (n) => pluralize(n, "dead letter");
    const query = { function: Name, state: "Dead" };
    const redrive = () => this.confirm(query, (n) => `Redrive ${deadLetters(n)} of ${Name}?`, "Redrive",
      "POST", `dead-letters/${Name}/redrive`, (result) => `${deadLetters(result.Redriven)} redriven.`);
    const purge = () => this.confirm(query, (n) => `Delete ${deadLetters(n)} of ${Name}? This cannot be undone.`,
      "Delete", "DELETE", `dead-letters/${Name}`, (result) => `${deadLetters(result.Purged)} deleted.`);
    return Dead > 0 && html`
      <span class="actions">
        <strong>${pluralize(Dead, "call")} failed permanently.</strong>
        <button onClick=${redrive}>Redrive all…</button>
        <button onClick=${purge}>Delete all…</button>
      </span>
    `;
  }
}

import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { Call, describeOutcome, hasFailed } from "./call.js";
import { ConfirmDialog } from "./confirm.js";
import { escapeBidi, formatLatency, formatTime, pluralize } from "./format.js";
import { hashLink } from "./links.js";
import { Paged } from "./paged.js";

// The lists: title, the state to filter by, the text if it is empty, and what it contains.
const lists = {
  dead: ["Dead letters", "Dead", "No dead letters.", "Calls that failed permanently and are no longer retried."],
  pending: ["Pending", "", "No pending calls.", "All unfinished calls: queued, running and delayed."],
  queued: ["Queued", "Queued", "No queued calls.", "Calls that are due and wait for a free replica."],
  running: ["Running", "Running", "No running calls.", "Calls that a replica is working on."],
  delayed: ["Delayed", "Waiting", "No delayed calls.", "Calls that wait for a retry or for a requested delay."],
  attempts: ["Recent attempts"],
};

// describeProgress summarizes the state of an async call.
function describeProgress(call) {
  const last = call.LastError || (call.LastStatus && `status ${call.LastStatus}`);
  if (call.State === "Dead") return `${last || "failed"} (${pluralize(call.Tries, "attempt")})`;
  if (call.WaitsForOrderingKey) return `Waiting for the ordering key ${call.OrderingKey ?? ""}`;
  return [
    call.State === "Waiting" ? "Delayed" : call.State,
    call.State === "Waiting" && call.NextTryAt && ` until ${formatTime(call.NextTryAt)}`,
    call.Replica && ` on ${call.Replica}`,
    call.Tries && `, attempt ${call.Tries} of ${call.MaxTries}`,
    last && `; last result: ${last}`,
    call.OrderingKey && `; holds the ordering key ${call.OrderingKey}`,
  ].filter(Boolean).join("");
}

function Attempts({ attempts }) {
  return html`
    ${attempts.length === 0 && html`<p class="quiet">No recent attempts.</p>`}
    <ul class="lines">
      ${attempts.map((a) => html`
        <li class=${hasFailed(a) ? "bad" : ""}>
          <a href=${hashLink({ c: a.Call })}>${formatTime(a.At)}</a>
          <span>Attempt ${a.Number} on ${a.Replica}: ${describeOutcome(a)} after ${formatLatency(a.DurationMs)}</span>
        </li>`)}
    </ul>
  `;
}

// AsyncCalls lists a function's async calls, starting with its dead letters if it has any.
export class AsyncCalls extends Component {
  state = { list: "", confirmation: null, note: "" };

  // confirm sends a request after the user has confirmed it. describe turns the response into a notice.
  confirm(text, yes, method, path, describe) {
    const act = async () => {
      this.setState({ confirmation: null, note: "…" });
      this.setState({ note: await request(method, path).then(describe, (error) => error.message) });
    };
    this.setState({ confirmation: { text, yes, do: act } });
  }

  renderBulkActions({ Name, Dead, Queued }) {
    const deadLetters = (n) => pluralize(n, "dead letter");
    const redrive = () => this.confirm(`Redrive ${deadLetters(Dead)} of ${Name}?`, "Redrive",
      "POST", `dead-letters/${Name}/redrive`, (result) => `${deadLetters(result.Redriven)} redriven.`);
    const purge = () => this.confirm(`Delete ${deadLetters(Dead)} of ${Name}? This cannot be undone.`, "Delete",
      "DELETE", `dead-letters/${Name}`, (result) => `${deadLetters(result.Purged)} deleted.`);
    const cancel = () => this.confirm(`Cancel ${pluralize(Queued, "queued call")} of ${Name}?`, "Cancel calls",
      "DELETE", `async-calls?function=${Name}`, (result) => `${pluralize(result.Cancelled, "call")} cancelled.`);
    return html`
      ${Dead > 0 && html`
        <p class="actions">
          <strong>${pluralize(Dead, "call")} failed permanently.</strong>
          <button onClick=${redrive}>Redrive all…</button>
          <button onClick=${purge}>Delete all…</button>
        </p>`}
      ${Queued > 0 && html`
        <p class="actions">
          <strong>${pluralize(Queued, "call")} queued.</strong>
          <button onClick=${cancel}>Cancel all…</button>
        </p>`}
    `;
  }

  render({ f, call, attempts }, { list, confirmation, note }) {
    const chosen = list || (f.Dead ? "dead" : "pending");
    const [, state, none, about] = lists[chosen];
    const stamp = `${f.Queued} ${f.InFlight} ${f.Dead}`;
    const line = (c) => html`
      <a href=${hashLink({ c: c.Id })}
        aria-current=${c.Id === call ? "true" : null}>${formatTime(c.FinishedAt ?? c.EnqueuedAt)}</a>
      <span>
        ${c.Method && html`<code>${c.Method} ${c.Path}</code> `}${c.Stream && `from stream ${c.Stream}: `}
        ${describeProgress(c)}
        ${c.LastResponse && html`<code class="cause quiet">Response: ${escapeBidi(c.LastResponse)}</code>`}
      </span>
    `;
    return html`
      <div class="async">
        <div class="heading"><h2>Async calls</h2><output role="status">${note}</output></div>
        ${this.renderBulkActions(f)}
        <p class="actions choice">
          ${Object.entries(lists).map(([name, [title]]) => html`
            <button aria-pressed=${String(name === chosen)}
              onClick=${() => this.setState({ list: name })}>${title}</button>`)}
        </p>
        ${about && html`<p class="quiet">${about}</p>`}
        ${chosen === "attempts"
          ? html`<${Attempts} attempts=${attempts} />`
          : html`<${Paged} path=${`async-calls?function=${f.Name}&state=${state}&`}
            stamp=${stamp} line=${line} none=${none} />`}
        ${call && html`<${Call} key=${call} id=${call} stamp=${stamp} close=${hashLink({ c: "" })} />`}
        ${confirmation && html`
          <${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
      </div>
    `;
  }
}

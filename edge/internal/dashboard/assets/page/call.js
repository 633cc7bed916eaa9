import { html } from "./preact-htm.js";
import { request } from "./api.js";
import {
  CallTable, Polled, describeAttempts, describeResult, renderConfirmation, renderNextAttempt, renderState,
} from "./calltable.js";
import { Copy } from "./commands.js";
import { escapeBidi, formatLatency, formatSize, formatTime } from "./format.js";
import { hashLink } from "./links.js";
import { Notice } from "./notice.js";

// describeOutcome returns the result of one attempt to deliver an async call or an event.
export const describeOutcome = ({ Status, Postponed, Error }) =>
  (Status ? `${Postponed ? "postponed with " : ""}status ${Status}` : Error || "no response");

export const hasFailed = ({ Status, Postponed, Error }) => !Postponed && (Boolean(Error) || !Status || Status >= 400);

// renderMessage renders a stored request or response, with the body before the headers.
const renderMessage = ({ Line, Headers, Body, Omitted }) => html`
  <pre tabindex="0">${[Line, Body, Omitted && `(${Omitted})`].filter(Boolean).join("\n\n").trim()}</pre>
  ${Headers.length > 0 && html`<pre class="quiet" tabindex="0">${Headers.join("\n")}</pre>`}
`;

// responseOf returns the stored response of a call, or the beginning of its last failed one.
function responseOf(call) {
  if (call.Answer?.Body || !call.LastResponse) return call.Answer;
  return { Line: `Status ${call.LastStatus}, up to 1 KiB of the body:`, Headers: [], Body: call.LastResponse };
}

const Message = ({ title, message, missing }) => html`
  <div>
    <h3>${title}</h3>
    ${message ? renderMessage(message) : html`<p class="quiet">${missing}</p>`}
  </div>
`;

// usedAttempts returns how many attempts a call has certainly used once this one has ended. One that was postponed, or
// got no response, may be repeated under the same number.
const usedAttempts = (a) => (a.Status && hasFailed(a) ? a.Number : a.Number - 1);

// roundsOf splits a call's attempts, oldest first, at its redrives. The queue keeps no record of those, but nothing
// else restarts the count of attempts. A failed extra attempt only repeats its number.
function roundsOf(call) {
  const rounds = [[]];
  let used = 0;
  for (const a of [...call.Attempts].reverse()) {
    if (a.Number === 1 && used > 0) rounds.push([]);
    rounds.at(-1).push(a);
    used = usedAttempts(a);
  }
  return call.Tries === 0 && used > 0 ? [...rounds, []] : rounds;
}

// timeline returns the events in a call's history, each as [time, description, failed].
function timeline(call) {
  const requestLine = call.Method && html`: <code>${escapeBidi(`${call.Method} ${call.Path}`)}</code>`;
  const origin = call.Stream ? `Read from stream ${call.Stream}` : "Accepted";
  const all = [[call.EnqueuedAt, html`${origin}${requestLine} (${formatSize(call.Size)} including headers).`]];
  const rounds = roundsOf(call);
  for (const round of rounds) {
    if (round !== rounds[0]) all.push(["", "Failed permanently.", true], ["", "Redriven, with new attempts."]);
    for (const a of round) {
      const outcome = `${describeOutcome(a)} after ${formatLatency(a.DurationMs)}`;
      all.push([a.At, `Attempt ${a.Number} on ${a.Replica} via ${a.Edge}: ${outcome}.`, hasFailed(a)]);
    }
  }
  const recorded = rounds.at(-1).length;
  if (call.Tries > recorded) all.push(["", `Only ${recorded} of ${call.Tries} attempts are still recorded.`]);
  const last = describeResult(call);
  const blocker = call.BlockedBy ? html`<a href=${hashLink({ c: call.BlockedBy })}>an earlier call</a>` : "a call";
  const forKey = html`Waiting for ${blocker} with the ordering key ${call.OrderingKey}.`;
  if (call.Paused) all.push(["", `Waiting until ${call.Function} or its paused dependency is resumed.`]);
  else if (call.WaitsForOrderingKey) all.push(["", forKey]);
  else if (call.State === "Waiting" && call.NextTryAt) all.push([call.NextTryAt, "Next attempt."]);
  else if (call.State === "Queued") all.push(["", "Waiting for a replica."]);
  else if (call.State === "Running") all.push([call.StartedAt, `Running${call.Replica && ` on ${call.Replica}`}.`]);
  else if (call.State === "Dead") all.push([call.FinishedAt, `Failed permanently${last ? `: ${last}` : ""}.`, true]);
  else all.push([call.FinishedAt, `${call.State}.`]);
  return all;
}

// Call is the page of one async call.
export class Call extends Polled {
  state = { call: null, note: "" };

  componentDidMount() {
    super.componentDidMount();
    scrollTo(0, 0);
    this.base.focus({ preventScroll: true });
  }

  async load() {
    return { call: await request("GET", `async-calls/${encodeURIComponent(this.props.id)}/details`) };
  }

  confirmCancel({ Id, OrderingKey }) {
    const skipped = OrderingKey ? ` Later calls with the key ${escapeBidi(OrderingKey)} will run without it.` : "";
    const text = `Cancel this call? It cannot be retried afterwards.${skipped}`;
    const cancel = () => this.act("DELETE", `async-calls/${Id}`, () => "Call cancelled.");
    this.setState({ confirmation: { text, yes: "Cancel call", do: cancel } });
  }

  renderDetails(call, now) {
    const functionLink = hashLink({ tab: "", c: "", f: call.Function, find: "", view: "" });
    const facts = {
      Function: html`<a href=${functionLink}>${call.Function}</a>`,
      State: renderState(call),
      Attempts: describeAttempts(call) + (roundsOf(call).length > 1 ? " since the redrive" : ""),
      Key: escapeBidi(call.OrderingKey ?? ""),
      "Next attempt": renderNextAttempt(call, now),
      "Last result": describeResult(call),
    };
    return html`
      <dl class="facts">
        ${Object.entries(facts).map(([name, value]) => value && html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}
      </dl>
      ${call.OrderingKey && html`
        <h3>Pending calls with this key, in order</h3>
        <${CallTable} query=${{ function: call.Function, sameKeyAs: call.Id }} limit=${10} current=${call.Id}
          none="None." stamp=${call.State} now=${now} />`}
      <h3>History</h3>
      <ol class="steps">
        ${timeline(call).map(([at, text, bad]) => html`
          <li class=${bad ? "bad" : ""}><time>${at && formatTime(at)}</time><span>${text}</span></li>`)}
      </ol>
      <div class="parts">
        <${Message} title="Request" message=${call.Request}
          missing="Deleted when the call succeeded or was cancelled." />
        <${Message} title="Response" message=${responseOf(call)} missing=${call.FinishedAt
          ? "Not stored. To store responses, send the SlimFaas-Keep-Result header with the call."
          : "No response body is recorded."} />
      </div>
    `;
  }

  render({ id, now }, { call: lastSeen, note, error }) {
    const isGone = error?.status === 404;
    const call = isGone ? null : lastSeen;
    return html`
      <article class="call card" aria-label="Call details" tabindex="-1">
        <p class="actions crumbs">
          <a href=${hashLink({ tab: "calls", c: "" })}>← All calls</a><${Copy} text=${id} />
        </p>
        <div class="actions title">
          <h2>${call?.Method ? escapeBidi(`${call.Method} ${call.Path}`) : "Async call"}</h2>
          <${Notice} text=${error && !isGone ? error.message : note} />
          ${call && this.renderRemedy(call)}
          ${["Queued", "Waiting"].includes(call?.State) && html`
            <button onClick=${() => this.confirmCancel(call)}>Cancel call…</button>`}
        </div>
        ${isGone && html`
          <p class="quiet">
            ${lastSeen?.Stream
              ? "This delivery has ended. Its stream keeps no record of one that was redriven, cancelled or deleted."
              : "No call has this ID. Finished calls expire, and a stream's deliveries are dropped when they end."}
          </p>`}
        ${call && this.renderDetails(call, now)}
        ${renderConfirmation(this)}
      </article>
    `;
  }
}

import { html } from "./preact-htm.js";
import { request } from "./api.js";
import { AsyncCalls } from "./asynccalls.js";
import { describeOutcome } from "./call.js";
import { Polled } from "./calltable.js";
import { Commands } from "./commands.js";
import { Configuration } from "./configuration.js";
import { Controls } from "./controls.js";
import { formatDuration, formatTime } from "./format.js";
import { renderCause } from "./header.js";
import { Logs } from "./logs.js";
import { Metrics } from "./metrics.js";
import { Output } from "./output.js";
import { describeNext, describeReason, failedStartOf, isAwake, isCrashing, stateOf } from "./status.js";
import { TestRequest } from "./testrequest.js";

const tail = 20; // lines of a replica's output
const maxEvents = 10;
const minVisiblePx = 300; // how much of an expanded function must be in the viewport

const localizeTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, formatTime);

// renderActivity renders what has woken a function or keeps it awake. Its text quotes a caller.
const renderActivity = (label, activity) => activity && html`
  <p>${label}, ${formatDuration(0, Math.max(1000, activity.AgoMs))} ago: ${activity.Text}</p>`;

// Summary says what state a function is in and why, and lists its problems and warnings.
function Summary({ f, issue, now, explanation }) {
  const reason = [describeReason(f), describeNext(f, now)].filter(Boolean).join(", ");
  const problems = [explanation?.Problems, explanation?.NotReady].flatMap((list) => list ?? []); // null if empty
  const warnings = explanation?.Warnings ?? [f.Warning].filter(Boolean);
  const repeatsReason = (text) => reason.includes(text) || text.endsWith(`: ${f.Why}`);
  const shown = [...problems.filter((text) => !repeatsReason(text)), ...warnings];
  const stateIsIssue = isCrashing(f) || f.State === "Broken";
  const failure = failedStartOf(f);
  const isOwnIssue = issue?.Function === f.Name; // a shared entry has the cause of another function
  return html`
    ${f.Trouble && f.Trouble !== "dead-letters" && !stateIsIssue && html`
      <p class="lead">
        <strong class="problem">${f.TroubleText}</strong> ${isOwnIssue && renderCause(issue)}
      </p>`}
    <p class="lead">
      <strong class=${stateIsIssue ? "problem" : ""}>${stateOf(f)}${reason && ":"}</strong>
      ${reason && ` ${reason.replace(/\.$/, "")}.`}
      ${f.WaitsSince && ` The oldest queued call has been waiting for ${formatDuration(f.WaitsSince, now)}.`}
      ${explanation?.WhatWouldChangeIt && html`
        ${" "}<span class="quiet">Next: ${localizeTimes(explanation.WhatWouldChangeIt)}.</span>`}
    </p>
    ${f.State === "Starting" && stateIsIssue && isOwnIssue && html`<p>${renderCause(issue)}</p>`}
    ${failure && html`
      <p>
        <strong class="problem">The last start failed (${failure.Cause})</strong>
        ${` ${formatDuration(Math.min(failure.At, now), now)} ago: ${failure.Detail}`}
      </p>`}
    ${renderActivity("Last wake", explanation?.LastWake)}
    ${renderActivity("Last call", explanation?.LastCall)}
    ${explanation?.RateLimit && html`<p>Rate limit: ${explanation.RateLimit}</p>`}
    ${shown.length > 0 && html`<ul class="warnings">${shown.map((text) => html`<li>${text}</li>`)}</ul>`}
  `;
}

function Replicas({ name, replicas }) {
  const readLog = (r) => request("GET", `logs/${name}?replica=${encodeURIComponent(r.Name)}&tail=${tail}`);
  return html`
    <div>
      <h2>Replicas</h2>
      ${replicas.length === 0 && html`<p class="quiet">No replicas.</p>`}
      <ul class="lines">
        ${replicas.map((r) => html`
          <li key=${r.Name} class=${r.Detail ? "bad" : ""}>
            <span><strong>${r.Name}</strong> ${r.State.toLowerCase()}${r.Detail && `: ${r.Detail}`}</span>
            <${Output} title="Logs" stamp=${`${r.State} ${r.Detail}`} read=${() => readLog(r)} />
          </li>`)}
      </ul>
    </div>
  `;
}

function Events({ Hears: subscriptions, Events: deliveries }) {
  return html`
    <div>
      <h2>Events</h2>
      <p>Subscribed to ${subscriptions.map((name, i) => html`${i > 0 && ", "}<code>${name}</code>`)}.</p>
      ${deliveries.length === 0 && html`<p class="quiet">No recent events.</p>`}
      <ul class="lines">
        ${deliveries.slice(0, maxEvents).map((e) => html`
          <li class=${e.Error ? "bad" : ""}>
            <time>${formatTime(e.At)}</time>
            <span>
              <code>${e.Event}</code> ${e.Replica ? `sent to ${e.Replica}` : "not delivered"}: ${describeOutcome(e)}
            </span>
          </li>`)}
      </ul>
    </div>
  `;
}

// FunctionDetails is the expanded view of one function. What explains a failure comes first.
export class FunctionDetails extends Polled {
  state = { explanation: null, activity: null };

  componentDidMount() {
    super.componentDidMount();
    const { top } = this.base.getBoundingClientRect();
    if (top < 0 || top > innerHeight - minVisiblePx) this.base.closest("tbody").scrollIntoView();
  }

  // load fetches the scaler's explanation and the edges' recent activity. Neither waits for the other to be shown.
  async load() {
    const { Name } = this.props.f;
    const requestedAt = performance.now();
    const [explained] = await Promise.allSettled([
      request("GET", `explain/${Name}`).then((result) => this.setState({ explanation: { ...result, requestedAt } })),
      request("GET", `activity/${Name}`).then((activity) => this.setState({ activity })),
    ]);
    return { error: explained.reason }; // the header reports an unreachable edge
  }

  render({ f, issue, address, system, now, range }, { explanation, activity, error }) {
    const noCalls = Boolean(f.TCPOnly || f.Unreachable); // it cannot be called over HTTP
    const hasAsyncCalls = !noCalls || f.Queued > 0 || f.Dead > 0; // calls may be left from before
    return html`
      <section class="card" aria-label=${f.Name}>
        <${Summary} f=${f} issue=${issue} now=${now} explanation=${explanation} />
        ${error && html`<p class="quiet">${error.message}</p>`}
        <${Controls} f=${f} address=${address} explanation=${explanation} refresh=${() => this.poll()} />
        <div class="diagnosis">
          <div class="stack">
            <${Logs} name=${f.Name} asleep=${!isAwake(f)} stamp=${`${f.State} ${f.Why} ${f.Running} ${f.Dead}`}
              hasCrashed=${f.Trouble === "crashing" || Boolean(f.LastFailedStart)} />
            ${hasAsyncCalls && html`<${AsyncCalls} f=${f} now=${now} attempts=${activity?.Calls ?? []} />`}
          </div>
          <div class="stack">
            <${Configuration} settings=${activity?.Settings} noCalls=${noCalls} explanation=${explanation} />
            ${activity && html`<${Replicas} name=${f.Name} replicas=${activity.Replicas} />`}
          </div>
        </div>
        <div class="metrics"><${Metrics} name=${f.Name} range=${range} noCalls=${noCalls} /></div>
        <div class="parts">
          ${!noCalls && html`<${TestRequest} name=${f.Name} />`}
          <${Commands} name=${f.Name} system=${system} noCalls=${noCalls} />
          ${activity?.Hears.length > 0 && html`<${Events} ...${activity} />`}
        </div>
      </section>
    `;
  }
}

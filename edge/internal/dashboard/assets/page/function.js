import { Component, html } from "./preact-htm.js";
import { Call } from "./call.js";
import { Logs } from "./logs.js";
import { Output, Paged, ConfirmDialog, request, throttle, edge } from "./paged.js";
import { UsageHistory } from "./past.js";
import { Commands, Copy, addressOf } from "./reach.js";
import { awake, calls, formatTime, formatDuration, milliseconds, next, pluralize, why } from "./words.js";

const tail = 20; // lines of a replica's output
const minVisiblePx = 200; // how much of an expanded function must be in the viewport
const sleepSeconds = 10; // how long "Sleep now" holds zero replicas, as `slimfaas sleep` does

// The tabs of a function's async calls: title, and the state to filter by.
const lists = { open: ["Not ended", ""], Queued: ["Queued", "Queued"], Running: ["Running", "Running"], Waiting: ["Waiting", "Waiting"], Dead: ["Failed", "Dead"], last: ["Last tries"] };

const localizeTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, formatTime);
const describeOutcome = (a) => (a.Status ? `status ${a.Status}` : a.Error || "no answer");

// describeProgress summarizes the state of an async call.
function describeProgress(call) {
  const last = call.LastError || (call.LastStatus && `status ${call.LastStatus}`);
  if (call.State === "Dead") return `${last || "failed"}, after ${call.Tries} ${call.Tries === 1 ? "try" : "tries"}`;
  const at = call.State === "Waiting" && call.NextTryAt ? ` until ${formatTime(call.NextTryAt)}` : "";
  return `${call.State}${at}${call.Replica && ` at ${call.Replica}`}${call.Tries ? `, try ${call.Tries} of ${call.MaxTries}` : ""}${last ? `; the last one ended with ${last}` : ""}`;
}

// Function is the detail view of one function, with its actions.
export class Function extends Component {
  state = { explanation: null, known: null, note: "", confirmation: null, list: "", response: "", explainError: "", restarting: false };
  refresh = throttle(() => this.load());

  componentDidMount() {
    this.refresh();
    const { top } = this.base.getBoundingClientRect();
    if (top < 0 || top > innerHeight - minVisiblePx) this.base.closest("tbody").scrollIntoView(); // it may open far below
  }

  componentWillUnmount() {
    this.unmounted = true;
  }

  componentDidUpdate({ f: was }) {
    const { f } = this.props;
    if (["State", "Why", "Running", "Wanted", "InFlight", "Queued", "Dead"].some((key) => f[key] !== was[key])) this.refresh();
  }

  // load fetches the scaler's explanation and the edges' recent activity.
  async load() {
    const { Name } = this.props.f;
    const { restarting } = this.state;
    const [explanation, known] = await Promise.allSettled([request("GET", `explain/${Name}`), request("GET", `activity/${Name}`)]);
    this.setState({ explanation: explanation.value ?? this.state.explanation, known: known.value ?? this.state.known });
    if (explanation.reason) {
      this.setState({ explainError: explanation.reason.message });
      if (!this.unmounted) this.refresh(); // retry until a scaler responds
    } else {
      this.setState({ explainError: "" });
      const { Restarting, Facts } = explanation.value;
      if (restarting && !Restarting) this.setState({ restarting: false, note: `${Name} is restarted.` });
      if (!this.unmounted && (Restarting || Facts.Override)) this.refresh(); // the stream does not report when these end
    }
  }

  // act sends a request, shows its outcome, and refreshes the view.
  async act(method, path, body, notice) {
    this.setState({ note: "…", confirmation: null });
    try {
      const result = await request(method, path, body);
      this.setState({ note: notice(result), restarting: Boolean(result.Restarting) });
    } catch (error) {
      this.setState({ note: error.message });
    }
    this.refresh();
  }

  scale(Replicas, ForSeconds, notice) {
    this.act("PUT", `scale/${this.props.f.Name}`, { Replicas, ForSeconds }, () => notice);
  }

  // wake wakes the function. It first ends any override to zero replicas, which would put it back to sleep.
  async wake() {
    const { Name } = this.props.f;
    try {
      const { Facts } = await request("GET", `explain/${Name}`);
      if (Facts.Override?.Replicas === 0) await request("PUT", `scale/${Name}`, { Replicas: 0, ForSeconds: 1 });
    } catch {} // waking works without a leading scaler
    this.act("POST", `wake-function/${Name}`, null, () => `${Name} is being woken.`);
  }

  // renderScaleControls renders the scaling actions. Wake and Sleep share one button, so that it keeps the focus.
  renderScaleControls({ f }, { explanation, known, note }) {
    const { Name } = f;
    if (f.Paused) {
      return html`
        <p class="actions hands">
          <button onClick=${() => this.act("DELETE", `pause/${Name}`, null, () => `${Name} is resumed.`)}>Resume</button>
          <span>Paused: sync calls get a 503, and async calls wait.</span>
        </p>
        <p><output role="status">${note}</output></p>
      `;
    }
    const override = explanation?.Facts.Override;
    const pinned = override && (override.Replicas > 0 || override.ForMs > sleepSeconds * 1000);
    const address = addressOf(Name, known?.Public);
    const sleep = () => this.scale(0, sleepSeconds, `${Name} goes to sleep. Its next call wakes it.`);
    const restart = () => this.act("POST", `restart/${Name}`, null, () => `${Name} gets new replicas.`);
    const scale = () => this.scale(Number(this.field("replicas")), Number(this.field("time")), "");
    const staysAwake = awake(f) && explanation?.Facts.ReplicasMin > 0;
    return html`
      <p class="actions hands">
        ${!staysAwake && html`
          <button onClick=${awake(f) ? sleep : () => this.wake()}>${awake(f) ? "Sleep now" : "Wake"}</button>`}
        ${awake(f) && html`<button onClick=${restart}>Restart</button>`}
        <span class="actions">
          ${pinned
            ? html`
              <span role="status">An operator asked for ${pluralize(override.Replicas, "replica", "replicas")}.</span>
              <span class="quiet">${formatDuration(0, override.ForMs)} left</span>`
            : html`
              <label>
                Keep <input name="replicas" type="number" min="0" defaultValue=${Math.max(1, f.Wanted)} /> replicas
              </label>
              <label>for <select name="time">
                <option value="600">10 minutes</option><option value="3600">an hour</option>
                <option value="28800">8 hours</option>
              </select></label>`}
          <button onClick=${pinned ? () => this.scale(override.Replicas, 1, "That ends now.") : scale}>
            ${pinned ? "End that" : "Scale"}
          </button>
        </span>
        ${address && html`<${Copy} text=${address} link />`}
      </p>
      <p><output role="status">${note}</output></p>
    `;
  }

  field(name) {
    return this.base.querySelector(`[name=${name}]`).value;
  }

  // call calls the function and shows its response as text.
  async call(routePrefix) {
    this.setState({ response: "…" });
    const path = this.field("path").replace(/^\//, "");
    const began = performance.now();
    try {
      const response = await fetch(new URL(`${routePrefix}/${this.props.f.Name}/${path}`, edge), { method: this.field("method"), redirect: "manual" });
      const text = response.type === "opaqueredirect" ? "It leads to another address." : (await response.text()).slice(0, 10000);
      const status = response.type === "opaqueredirect" ? "3xx" : response.status;
      const id = response.headers.get("SlimFaas-Element-Id");
      this.setState({ response: `${status} after ${milliseconds(performance.now() - began)}\n${id ? `It is queued as call ${id}.` : text}` });
    } catch (error) {
      this.setState({ response: error.message });
    }
  }

  // confirmation opens a dialog that must be confirmed before a bulk action runs.
  confirmation(text, yes, method, path, notice) {
    this.setState({ confirmation: { text, yes, do: () => this.act(method, path, null, notice) } });
  }

  replicas({ f }, { explanation, known }) {
    const list = known?.Replicas ?? [];
    const others = (explanation?.NotReady ?? []).filter((text) => !list.some((r) => r.Detail && text === `${r.Name}: ${r.Detail}`));
    return html`
      <div class="whole">
        <h2>Replicas</h2>
        ${list.length + others.length === 0 && html`<p class="quiet">There is none.</p>`}
        <ul class="lines">
          ${others.map((text) => html`<li class="bad"><span>${text}</span></li>`)}
          ${list.map((r) => html`
            <li key=${r.Name} class=${r.Detail ? "bad" : ""}>
              <span><strong>${r.Name}</strong> ${r.State.toLowerCase()}${r.Detail && `: ${r.Detail}`}</span>
              <${Output} title="Last lines" stamp=${`${r.State} ${r.Detail}`} open=${f.State === "Crashing" && r === list[0]} read=${() => request("GET", `logs/${f.Name}?replica=${encodeURIComponent(r.Name)}&tail=${tail}`)} />
            </li>`)}
        </ul>
        <${Logs} name=${f.Name} asleep=${!awake(f)} />
      </div>
    `;
  }

  calls({ f, call, link }, { known, list }) {
    const chosen = list || (f.Dead ? "Dead" : "open");
    const line = (c) => html`
      <a href=${link({ c: c.Id })} aria-current=${c.Id === call ? "true" : null}>${formatTime(c.FinishedAt ?? c.EnqueuedAt)}</a>
      <span>${c.Method && html`<code>${c.Method} ${c.Path}</code> `}${describeProgress(c)}</span>
    `;
    return html`
      <div class="whole">
        <h2>Async calls</h2>
        <p class="actions choice">
          ${Object.entries(lists).map(([name, [title]]) => html`<button aria-pressed=${String(name === chosen)} onClick=${() => this.setState({ list: name })}>${title}</button>`)}
        </p>
        ${chosen === "last"
          ? html`
            ${!known?.Calls.length && html`<p class="quiet">The edges remember none.</p>`}
            <ul class="lines">
              ${known?.Calls.map((a) => html`
                <li class=${a.Error || !a.Status || a.Status >= 400 ? "bad" : ""}><a href=${link({ c: a.Call })}>${formatTime(a.At)}</a><span>try ${a.Number} at ${a.Replica}: ${describeOutcome(a)} after ${milliseconds(a.DurationMs)}</span></li>`)}
            </ul>`
          : html`<${Paged} path=${`async-calls?function=${f.Name}&state=${lists[chosen][1]}&`} stamp=${`${f.Queued} ${f.InFlight} ${f.Dead}`} line=${line} none="There is none." />`}
        ${call && html`<${Call} key=${call} id=${call} stamp=${`${f.Queued} ${f.InFlight} ${f.Dead}`} close=${link({ c: "" })} />`}
      </div>
    `;
  }

  events(known) {
    return known?.Hears.length > 0 && html`
      <div class="whole">
        <h2>Events</h2>
        <p>It hears ${known.Hears.map((name, i) => html`${i > 0 && ", "}<code>${name}</code>`)}.</p>
        ${known.Events.length === 0 && html`<p class="quiet">The edges remember none that came.</p>`}
        <ul class="lines">
          ${known.Events.slice(0, 10).map((e) => html`
            <li class=${e.Error ? "bad" : ""}><time>${formatTime(e.At)}</time><span><code>${e.Event}</code> ${e.Replica ? `reached ${e.Replica}` : "reached nobody"}: ${describeOutcome(e)}</span></li>`)}
        </ul>
      </div>`;
  }

  render(props, state) {
    const { f, now, range, go } = props;
    const { explanation, known, confirmation, response, explainError } = state;
    const deadLettersPath = `dead-letters/${f.Name}`;
    const soon = next(f, now);
    const reasons = [explanation?.Problems, explanation?.Warnings].flatMap((list) => list ?? []); // empty ones may be null
    return html`
      <section aria-label=${f.Name}>
        ${f.Trouble && f.Trouble !== "dead-letters" && html`<p class="lead trouble">${f.TroubleText}</p>`}
        <p class="lead">
          ${f.SleepsAt ? `It ${soon} unless somebody calls it.` : `${[why(f), soon].filter(Boolean).join("; ") || f.State}.`.replace(/^./, (c) => c.toUpperCase())}
          ${f.WaitsSince && ` The oldest queued call has waited for ${formatDuration(f.WaitsSince, now)}.`}
          ${explanation?.WhatWouldChangeIt && html` <span class="quiet">What would change it: ${localizeTimes(explanation.WhatWouldChangeIt)}.</span>`}
        </p>
        ${explainError && html`<p class="quiet">${explainError}</p>`}
        ${reasons.length > 0 && html`<ul>${reasons.map((text) => html`<li>${text}</li>`)}</ul>`}
        ${this.renderScaleControls(props, state)}
        ${f.Dead && html`
          <p class="actions">
            <strong>${calls(f.Dead)} failed for good.</strong>
            <button onClick=${() => this.confirmation(`Send ${calls(f.Dead)} of ${f.Name} again?`, "Send again", "POST", `${deadLettersPath}/redrive`, (result) => `${calls(result.Redriven)} queued again.`)}>Send all again …</button>
            <button onClick=${() => this.confirmation(`Delete ${calls(f.Dead)} of ${f.Name} for good?`, "Delete", "DELETE", deadLettersPath, (result) => `${calls(result.Purged)} deleted.`)}>Delete all …</button>
          </p>`}
        ${f.Queued && html`
          <p class="actions">
            <strong>${calls(f.Queued)} queued.</strong>
            <button onClick=${() => this.confirmation(`Cancel ${calls(f.Queued)} of ${f.Name} that no replica has yet?`, "Cancel the calls", "DELETE", `async-calls?function=${f.Name}`, (result) => `${calls(result.Cancelled)} cancelled.`)}>Cancel all …</button>
          </p>`}
        <div class="past"><${UsageHistory} name=${f.Name} range=${range} go=${go} /></div>
        <div class="parts">
          ${this.replicas(props, state)}
          ${this.events(known)}
          ${this.calls(props, state)}
          <div>
            <h2>Call it</h2>
            <p class="actions">
              <select name="method" aria-label="Method">${["GET", "POST", "PUT", "DELETE"].map((name) => html`<option value=${name}>${name}</option>`)}</select>
              <input name="path" class="path" aria-label="Path" defaultValue="/" />
              <button onClick=${() => this.call("function")}>Call</button>
              <button onClick=${() => this.call("async-function")}>Queue</button>
            </p>
            ${response && html`<pre tabindex="0">${response}</pre>`}
          </div>
          <${Commands} name=${f.Name} known=${known} />
        </div>
        ${confirmation && html`<${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
      </section>
    `;
  }
}

import { Component, html } from "./preact-htm.js";
import { Call } from "./call.js";
import { Logs } from "./logs.js";
import { Output, Paged, Sure, ask, calmly, edge } from "./paged.js";
import { Past } from "./past.js";
import { Commands, Copy, addressOf } from "./reach.js";
import { awake, calls, clock, lasts, milliseconds, next, some, why } from "./words.js";

const tail = 20; // lines of a replica's output
const room = 200; // px of an open function that are in the window at least
const sleepSeconds = 10; // for which "Sleep now" asks for no replica, as `slimfaas sleep` does

// lists of a function's async calls: title, and the state that the edge is asked for.
const lists = { open: ["Not ended", ""], Queued: ["Queued", "Queued"], Running: ["Running", "Running"], Waiting: ["Waiting", "Waiting"], Dead: ["Failed", "Dead"], last: ["Last tries"] };

const times = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, clock);
const ended = (a) => (a.Status ? `status ${a.Status}` : a.Error || "no answer");

// progress of an async call.
function progress(call) {
  const last = call.LastError || (call.LastStatus && `status ${call.LastStatus}`);
  if (call.State === "Dead") return `${last || "failed"}, after ${call.Tries} ${call.Tries === 1 ? "try" : "tries"}`;
  const at = call.State === "Waiting" && call.NextTryAt ? ` until ${clock(call.NextTryAt)}` : "";
  return `${call.State}${at}${call.Replica && ` at ${call.Replica}`}${call.Tries ? `, try ${call.Tries} of ${call.MaxTries}` : ""}${last ? `; the last one ended with ${last}` : ""}`;
}

// Function is all that is known of one function, and what can be done about it.
export class Function extends Component {
  state = { facts: null, known: null, note: "", sure: null, list: "", answer: "", missing: "", restarting: false };
  look = calmly(() => this.load());

  componentDidMount() {
    this.look();
    const { top } = this.base.getBoundingClientRect();
    if (top < 0 || top > innerHeight - room) this.base.closest("tbody").scrollIntoView(); // it may open far below
  }

  componentWillUnmount() {
    this.gone = true;
  }

  componentDidUpdate({ f: was }) {
    const { f } = this.props;
    if (["State", "Why", "Running", "Wanted", "InFlight", "Queued", "Dead"].some((key) => f[key] !== was[key])) this.look();
  }

  // load what the scaler and the edges know.
  async load() {
    const { Name } = this.props.f;
    const { restarting } = this.state;
    const [facts, known] = await Promise.allSettled([ask("GET", `explain/${Name}`), ask("GET", `activity/${Name}`)]);
    this.setState({ facts: facts.value ?? this.state.facts, known: known.value ?? this.state.known });
    if (facts.reason) {
      this.setState({ missing: facts.reason.message });
      if (!this.gone) this.look(); // until a scaler answers
    } else {
      this.setState({ missing: "" });
      const { Restarting, Facts } = facts.value;
      if (restarting && !Restarting) this.setState({ restarting: false, note: `${Name} is restarted.` });
      if (!this.gone && (Restarting || Facts.Override)) this.look(); // the stream does not tell when these end
    }
  }

  // act, say what came of it, and look again.
  async act(method, path, body, words) {
    this.setState({ note: "…", sure: null });
    try {
      const said = await ask(method, path, body);
      this.setState({ note: words(said), restarting: Boolean(said.Restarting) });
    } catch (error) {
      this.setState({ note: error.message });
    }
    this.look();
  }

  scale(Replicas, ForSeconds, words) {
    this.act("PUT", `scale/${this.props.f.Name}`, { Replicas, ForSeconds }, () => words);
  }

  // wake the function. While an operator asks for no replica it would go back to sleep at once, so that ends first.
  async wake() {
    const { Name } = this.props.f;
    try {
      const { Facts } = await ask("GET", `explain/${Name}`);
      if (Facts.Override?.Replicas === 0) await ask("PUT", `scale/${Name}`, { Replicas: 0, ForSeconds: 1 });
    } catch {} // a wake needs no scaler that leads
    this.act("POST", `wake-function/${Name}`, null, () => `${Name} is being woken.`);
  }

  // hands change the replicas. One button wakes and sends to sleep, so that it keeps the focus.
  hands({ f }, { facts, known, note }) {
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
    const asked = facts?.Facts.Override;
    const pinned = asked && (asked.Replicas > 0 || asked.ForMs > sleepSeconds * 1000);
    const address = addressOf(Name, known?.Public);
    const sleep = () => this.scale(0, sleepSeconds, `${Name} goes to sleep. Its next call wakes it.`);
    const restart = () => this.act("POST", `restart/${Name}`, null, () => `${Name} gets new replicas.`);
    const scale = () => this.scale(Number(this.field("replicas")), Number(this.field("time")), "");
    const staysAwake = awake(f) && facts?.Facts.ReplicasMin > 0;
    return html`
      <p class="actions hands">
        ${!staysAwake && html`
          <button onClick=${awake(f) ? sleep : () => this.wake()}>${awake(f) ? "Sleep now" : "Wake"}</button>`}
        ${awake(f) && html`<button onClick=${restart}>Restart</button>`}
        <span class="actions">
          ${pinned
            ? html`
              <span role="status">An operator asked for ${some(asked.Replicas, "replica", "replicas")}.</span>
              <span class="quiet">${lasts(0, asked.ForMs)} left</span>`
            : html`
              <label>
                Keep <input name="replicas" type="number" min="0" defaultValue=${Math.max(1, f.Wanted)} /> replicas
              </label>
              <label>for <select name="time">
                <option value="600">10 minutes</option><option value="3600">an hour</option>
                <option value="28800">8 hours</option>
              </select></label>`}
          <button onClick=${pinned ? () => this.scale(asked.Replicas, 1, "That ends now.") : scale}>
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

  // call the function, and show what it answers as text.
  async call(way) {
    this.setState({ answer: "…" });
    const path = this.field("path").replace(/^\//, "");
    const began = performance.now();
    try {
      const answer = await fetch(new URL(`${way}/${this.props.f.Name}/${path}`, edge), { method: this.field("method"), redirect: "manual" });
      const text = answer.type === "opaqueredirect" ? "It leads to another address." : (await answer.text()).slice(0, 10000);
      const status = answer.type === "opaqueredirect" ? "3xx" : answer.status;
      const id = answer.headers.get("SlimFaas-Element-Id");
      this.setState({ answer: `${status} after ${milliseconds(performance.now() - began)}\n${id ? `It is queued as call ${id}.` : text}` });
    } catch (error) {
      this.setState({ answer: error.message });
    }
  }

  // ask before something is done to many calls.
  sure(text, yes, method, path, words) {
    this.setState({ sure: { text, yes, do: () => this.act(method, path, null, words) } });
  }

  replicas({ f }, { facts, known }) {
    const list = known?.Replicas ?? [];
    const others = (facts?.NotReady ?? []).filter((text) => !list.some((r) => r.Detail && text === `${r.Name}: ${r.Detail}`));
    return html`
      <div class="whole">
        <h2>Replicas</h2>
        ${list.length + others.length === 0 && html`<p class="quiet">There is none.</p>`}
        <ul class="lines">
          ${others.map((text) => html`<li class="bad"><span>${text}</span></li>`)}
          ${list.map((r) => html`
            <li key=${r.Name} class=${r.Detail ? "bad" : ""}>
              <span><strong>${r.Name}</strong> ${r.State.toLowerCase()}${r.Detail && `: ${r.Detail}`}</span>
              <${Output} title="Last lines" stamp=${`${r.State} ${r.Detail}`} open=${f.State === "Crashing" && r === list[0]} read=${() => ask("GET", `logs/${f.Name}?replica=${encodeURIComponent(r.Name)}&tail=${tail}`)} />
            </li>`)}
        </ul>
        <${Logs} name=${f.Name} asleep=${!awake(f)} />
      </div>
    `;
  }

  calls({ f, call, link }, { known, list }) {
    const chosen = list || (f.Dead ? "Dead" : "open");
    const line = (c) => html`
      <a href=${link({ c: c.Id })} aria-current=${c.Id === call ? "true" : null}>${clock(c.FinishedAt ?? c.EnqueuedAt)}</a>
      <span>${c.Method && html`<code>${c.Method} ${c.Path}</code> `}${progress(c)}</span>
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
                <li class=${a.Error || !a.Status || a.Status >= 400 ? "bad" : ""}><a href=${link({ c: a.Call })}>${clock(a.At)}</a><span>try ${a.Number} at ${a.Replica}: ${ended(a)} after ${milliseconds(a.DurationMs)}</span></li>`)}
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
            <li class=${e.Error ? "bad" : ""}><time>${clock(e.At)}</time><span><code>${e.Event}</code> ${e.Replica ? `reached ${e.Replica}` : "reached nobody"}: ${ended(e)}</span></li>`)}
        </ul>
      </div>`;
  }

  render(props, state) {
    const { f, now, range, go } = props;
    const { facts, known, sure, answer, missing } = state;
    const letters = `dead-letters/${f.Name}`;
    const soon = next(f, now);
    const reasons = [facts?.Problems, facts?.Warnings].flatMap((list) => list ?? []); // empty ones may be null
    return html`
      <section aria-label=${f.Name}>
        ${f.Trouble && f.Trouble !== "dead-letters" && html`<p class="lead trouble">${f.TroubleText}</p>`}
        <p class="lead">
          ${f.SleepsAt ? `It ${soon} unless somebody calls it.` : `${[why(f), soon].filter(Boolean).join("; ") || f.State}.`.replace(/^./, (c) => c.toUpperCase())}
          ${f.WaitsSince && ` The oldest queued call has waited for ${lasts(f.WaitsSince, now)}.`}
          ${facts?.WhatWouldChangeIt && html` <span class="quiet">What would change it: ${times(facts.WhatWouldChangeIt)}.</span>`}
        </p>
        ${missing && html`<p class="quiet">${missing}</p>`}
        ${reasons.length > 0 && html`<ul>${reasons.map((text) => html`<li>${text}</li>`)}</ul>`}
        ${this.hands(props, state)}
        ${f.Dead && html`
          <p class="actions">
            <strong>${calls(f.Dead)} failed for good.</strong>
            <button onClick=${() => this.sure(`Send ${calls(f.Dead)} of ${f.Name} again?`, "Send again", "POST", `${letters}/redrive`, (said) => `${calls(said.Redriven)} queued again.`)}>Send all again …</button>
            <button onClick=${() => this.sure(`Delete ${calls(f.Dead)} of ${f.Name} for good?`, "Delete", "DELETE", letters, (said) => `${calls(said.Purged)} deleted.`)}>Delete all …</button>
          </p>`}
        ${f.Queued && html`
          <p class="actions">
            <strong>${calls(f.Queued)} queued.</strong>
            <button onClick=${() => this.sure(`Cancel ${calls(f.Queued)} of ${f.Name} that no replica has yet?`, "Cancel the calls", "DELETE", `async-calls?function=${f.Name}`, (said) => `${calls(said.Cancelled)} cancelled.`)}>Cancel all …</button>
          </p>`}
        <div class="past"><${Past} name=${f.Name} range=${range} go=${go} /></div>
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
            ${answer && html`<pre tabindex="0">${answer}</pre>`}
          </div>
          <${Commands} name=${f.Name} known=${known} />
        </div>
        ${sure && html`<${Sure} ...${sure} no=${() => this.setState({ sure: null })} />`}
      </section>
    `;
  }
}

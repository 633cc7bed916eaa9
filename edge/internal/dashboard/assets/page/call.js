import { Component, html } from "./preact-htm.js";
import { request, throttle } from "./paged.js";
import { bytes, formatTime, milliseconds } from "./words.js";

// formatMessage renders a stored request or response as text.
const formatMessage = (m) => [m.Line, ...m.Headers, "", m.Body, m.Omitted && `(${m.Omitted})`].filter((line) => line !== undefined).join("\n").trim();

// timeline returns the events in a call's history, each as [time, description, failed].
function timeline(call) {
  const all = [[call.EnqueuedAt, html`It was accepted${call.Method && html`: <code>${call.Method} ${call.Path}</code>`}, ${bytes(call.Size)}.`]];
  for (const a of [...call.Attempts].reverse()) {
    const outcome = a.Status ? `status ${a.Status}` : a.Error || "no answer";
    all.push([a.At, `Try ${a.Number} at ${a.Replica}: ${outcome} after ${milliseconds(a.DurationMs)}, by ${a.Edge}.`, a.Error || !a.Status || a.Status >= 400]);
  }
  if (call.Tries > call.Attempts.length) all.push(["", `The edges remember ${call.Attempts.length} of ${call.Tries} tries.`]);
  const last = call.LastError || (call.LastStatus && `status ${call.LastStatus}`);
  if (call.State === "Waiting" && call.NextTryAt) all.push([call.NextTryAt, "The next try is due."]);
  else if (call.State === "Queued") all.push(["", "It waits for a replica."]);
  else if (call.State === "Running") all.push([call.StartedAt, `It runs${call.Replica && ` at ${call.Replica}`}.`]);
  else all.push([call.FinishedAt, call.State === "Dead" ? `It failed for good${last ? `: ${last}` : ""}.` : `It has ended: ${call.State.toLowerCase()}.`, call.State === "Dead"]);
  return all;
}

// Call is the detail view of one async call.
export class Call extends Component {
  state = { call: null, note: "" };
  refresh = throttle(() => this.load());

  componentDidMount() {
    this.load();
    this.base.scrollIntoView({ block: "nearest" });
  }

  componentDidUpdate({ id, stamp }) {
    if (id !== this.props.id || stamp !== this.props.stamp) this.refresh();
  }

  async load() {
    const { id } = this.props;
    try {
      const call = await request("GET", `async-calls/${id}/details`);
      if (id === this.props.id) this.setState({ call, note: "" });
    } catch (error) {
      this.setState({ call: null, note: error.message });
    }
  }

  async act(method, path, notice) {
    try {
      await request(method, path);
      this.setState({ note: notice });
      this.load();
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  render({ id, close }, { call, note }) {
    const deadLettersPath = call && `dead-letters/${call.Function}`;
    return html`
      <article class="call" aria-label="One call">
        <p class="actions"><strong>Call ${id}</strong><a class="button" href=${close}>Close</a><output role="status">${note}</output></p>
        ${call && html`
          <ol class="steps">${timeline(call).map(([at, text, bad]) => html`<li class=${bad ? "bad" : ""}><time>${at && formatTime(at)}</time><span>${text}</span></li>`)}</ol>
          <p class="actions">
            ${["Queued", "Waiting"].includes(call.State) && html`<button onClick=${() => this.act("DELETE", `async-calls/${id}`, "It is cancelled.")}>Cancel this call</button>`}
            ${call.State === "Dead" && html`<button onClick=${() => this.act("POST", `${deadLettersPath}/redrive?id=${id}`, "It is queued again.")}>Send again</button>`}
          </p>
          <div class="parts">
            <div><h3>Request</h3>${call.Request ? html`<pre tabindex="0">${formatMessage(call.Request)}</pre>` : html`<p class="quiet">It is kept until the call has succeeded.</p>`}</div>
            <div><h3>Answer</h3>${call.Answer ? html`<pre tabindex="0">${formatMessage(call.Answer)}</pre>` : html`<p class="quiet">None is kept. A caller asks for it with the header SlimFaas-Keep-Result.</p>`}</div>
          </div>`}
      </article>
    `;
  }
}


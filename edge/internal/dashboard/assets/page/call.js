import { Component, html } from "./preact-htm.js";
import { request, throttle } from "./api.js";
import { formatLatency, formatSize, formatTime } from "./format.js";
import { hashLink } from "./links.js";

// describeOutcome returns the result of one attempt to deliver an async call or an event.
export const describeOutcome = ({ Status, Postponed, Error }) =>
  (Status ? `${Postponed ? "postponed with " : ""}status ${Status}` : Error || "no response");

export const hasFailed = ({ Status, Postponed, Error }) => !Postponed && (Boolean(Error) || !Status || Status >= 400);

// formatMessage renders a stored request or response as text.
function formatMessage(m) {
  const lines = [m.Line, ...m.Headers, "", m.Body, m.Omitted && `(${m.Omitted})`];
  return lines.filter((line) => line !== undefined).join("\n").trim();
}

// responseOf returns the stored response of a call, or the beginning that a dead letter keeps.
function responseOf(call) {
  if (call.Answer?.Body || !call.LastResponse) return call.Answer;
  return { Line: `Status ${call.LastStatus}, up to 1 KiB of the body:`, Headers: [], Body: call.LastResponse };
}

const Message = ({ title, message, missing }) => html`
  <div>
    <h3>${title}</h3>
    ${message ? html`<pre tabindex="0">${formatMessage(message)}</pre>` : html`<p class="quiet">${missing}</p>`}
  </div>
`;

// timeline returns the events in a call's history, each as [time, description, failed].
function timeline(call) {
  const requestLine = call.Method && html`: <code>${call.Method} ${call.Path}</code>`;
  const origin = call.Stream ? `Read from stream ${call.Stream}` : "Accepted";
  const all = [[call.EnqueuedAt, html`${origin}${requestLine} (${formatSize(call.Size)} including headers).`]];
  for (const a of [...call.Attempts].reverse()) {
    const outcome = `${describeOutcome(a)} after ${formatLatency(a.DurationMs)}`;
    all.push([a.At, `Attempt ${a.Number} on ${a.Replica} via ${a.Edge}: ${outcome}.`, hasFailed(a)]);
  }
  if (call.Tries > call.Attempts.length) {
    all.push(["", `Only ${call.Attempts.length} of ${call.Tries} attempts are still recorded.`]);
  }
  const last = call.LastError || (call.LastStatus && `status ${call.LastStatus}`);
  const blocker = call.BlockedBy ? html`<a href=${hashLink({ c: call.BlockedBy })}>an earlier call</a>` : "a call";
  if (call.WaitsForOrderingKey) all.push(["", html`Waiting for ${blocker} with the ordering key ${call.OrderingKey}.`]);
  else if (call.State === "Waiting" && call.NextTryAt) all.push([call.NextTryAt, "Next attempt."]);
  else if (call.State === "Queued") all.push(["", "Waiting for a replica."]);
  else if (call.State === "Running") all.push([call.StartedAt, `Running${call.Replica && ` on ${call.Replica}`}.`]);
  else if (call.State === "Dead") all.push([call.FinishedAt, `Failed permanently${last ? `: ${last}` : ""}.`, true]);
  else all.push([call.FinishedAt, `${call.State}.`]);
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
    const redrivePath = call && `dead-letters/${call.Function}/redrive?id=${id}`;
    return html`
      <article class="call" aria-label="Call details">
        <p class="actions">
          <strong>Call ${id}</strong>
          <a class="button" href=${close}>Close</a>
          <output role="status">${note}</output>
        </p>
        ${call && html`
          <ol class="steps">
            ${timeline(call).map(([at, text, bad]) => html`
              <li class=${bad ? "bad" : ""}><time>${at && formatTime(at)}</time><span>${text}</span></li>`)}
          </ol>
          <p class="actions">
            ${["Queued", "Waiting"].includes(call.State) && html`
              <button onClick=${() => this.act("DELETE", `async-calls/${id}`, "Call cancelled.")}>Cancel call</button>`}
            ${call.State === "Dead" && html`
              <button onClick=${() => this.act("POST", redrivePath, "Call redriven.")}>Redrive</button>`}
          </p>
          <div class="parts">
            <${Message} title="Request" message=${call.Request}
              missing="Requests are deleted when the call succeeds." />
            <${Message} title="Response" message=${responseOf(call)}
              missing="Not stored. To store responses, send the SlimFaas-Keep-Result header with the call." />
          </div>`}
      </article>
    `;
  }
}


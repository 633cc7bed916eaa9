import { Component, html } from "./preact-htm.js";
import { edge } from "./api.js";
import { formatDecimal, formatLatency } from "./format.js";
import { callLink } from "./links.js";

const maxBodyLength = 10000;

// readBody passes the text of a body to show as it grows, and stops reading at maxBodyLength.
async function readBody(stream, show) {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  for (let body = ""; body.length <= maxBodyLength; ) {
    const { value, done } = await reader.read();
    if (done) return;
    body += value;
    show({ body: body.slice(0, maxBodyLength) });
  }
  show({ end: `Showing the first ${formatDecimal(maxBodyLength)} characters.` });
  await reader.cancel();
}

// TestRequest calls a function and shows its response as text, as it arrives. One request is open at a time, because
// it keeps the function awake and uses one of the browser's six connections to the edge.
export class TestRequest extends Component {
  state = { status: "", body: "", end: "", isOpen: false };

  componentWillUnmount() {
    this.aborter?.abort();
  }

  stop() {
    this.aborter.abort();
    this.setState({ end: "Stopped.", isOpen: false });
    this.base.querySelector("button").focus();
  }

  async send(route) {
    this.aborter?.abort();
    this.aborter = new AbortController();
    const { signal } = this.aborter;
    const show = (state) => signal.aborted || this.setState(state);
    const field = (name) => this.base.querySelector(`[name=${name}]`).value;
    const root = new URL(`${route}/${this.props.name}/`, edge);
    const address = new URL(root + field("path").replace(/^\//, ""));
    if (!address.pathname.startsWith(root.pathname)) { // it would reach another route, with an operator's permissions
      show({ status: "", body: "", end: `Not sent: ".." leads out of ${this.props.name}.`, isOpen: false });
      return;
    }
    show({ status: "", body: "", end: "Waiting for the response…", isOpen: true });
    const startedAt = performance.now();
    try {
      const response = await fetch(address, { method: field("method"), redirect: "manual", signal });
      const isRedirect = response.type === "opaqueredirect";
      const id = response.headers.get("SlimFaas-Element-Id");
      const status = `${isRedirect ? "3xx" : response.status} in ${formatLatency(performance.now() - startedAt)}`;
      show({ status, end: "" });
      if (isRedirect) show({ body: "The redirect was not followed." });
      else if (id) show({ body: html`Queued as call ${callLink(id)}.` });
      else if (response.body) await readBody(response.body, show);
      show({ isOpen: false });
    } catch (error) {
      show({ end: `The request failed: ${error.message}`, isOpen: false });
    }
  }

  render(_, { status, body, end, isOpen }) {
    const lines = [status, body, end].filter(Boolean);
    return html`
      <div>
        <h2>Test request</h2>
        <p class="actions">
          <select name="method" aria-label="Method">
            ${["GET", "POST", "PUT", "DELETE"].map((name) => html`<option value=${name}>${name}</option>`)}
          </select>
          <input name="path" class="path" aria-label="Path" defaultValue="/"
            onKeyDown=${({ key }) => key === "Enter" && this.send("function")} />
          <button onClick=${() => this.send("function")}>Send</button>
          <button onClick=${() => this.send("async-function")}>Send async</button>
          ${isOpen && html`<button onClick=${() => this.stop()}>Stop request</button>`}
        </p>
        ${lines.length > 0 && html`<pre tabindex="0">${lines.map((line, i) => [i > 0 && "\n", line])}</pre>`}
      </div>
    `;
  }
}

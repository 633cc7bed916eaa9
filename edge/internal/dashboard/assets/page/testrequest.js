import { Component, html } from "./preact-htm.js";
import { edge } from "./api.js";
import { formatLatency } from "./format.js";
import { callLink } from "./links.js";

const maxBodyLength = 10000;

// TestRequest calls a function and shows its response as text.
export class TestRequest extends Component {
  state = { result: "" };

  async send(route) {
    this.setState({ result: "Waiting for the response…" });
    const field = (name) => this.base.querySelector(`[name=${name}]`).value;
    const address = new URL(`${route}/${this.props.name}/${field("path").replace(/^\//, "")}`, edge);
    const startedAt = performance.now();
    try {
      const response = await fetch(address, { method: field("method"), redirect: "manual" });
      const isRedirect = response.type === "opaqueredirect";
      const body = isRedirect ? "The redirect was not followed." : (await response.text()).slice(0, maxBodyLength);
      const id = response.headers.get("SlimFaas-Element-Id");
      const status = `${isRedirect ? "3xx" : response.status} in ${formatLatency(performance.now() - startedAt)}`;
      this.setState({ result: [status, "\n", id ? html`Queued as call ${callLink(id)}.` : body] });
    } catch (error) {
      this.setState({ result: error.message });
    }
  }

  render(_, { result }) {
    return html`
      <div>
        <h2>Test request</h2>
        <p class="actions">
          <select name="method" aria-label="Method">
            ${["GET", "POST", "PUT", "DELETE"].map((name) => html`<option value=${name}>${name}</option>`)}
          </select>
          <input name="path" class="path" aria-label="Path" defaultValue="/" />
          <button onClick=${() => this.send("function")}>Send</button>
          <button onClick=${() => this.send("async-function")}>Send async</button>
        </p>
        ${result && html`<pre tabindex="0">${result}</pre>`}
      </div>
    `;
  }
}

import { Component, html } from "./preact-htm.js";
import { escapeBidi } from "./words.js";

export const edge = new URL("..", import.meta.url);
const pageSize = 20;

// request calls the edge's API, and returns the body as parsed JSON or as text. It throws on an error status.
export async function request(method, path, body) {
  const headers = body ? { "Content-Type": "application/json" } : {};
  const response = await fetch(new URL(path, edge), { method, headers, body: body && JSON.stringify(body) });
  const json = response.headers.get("Content-Type")?.includes("json");
  const result = json ? await response.json() : await response.text();
  if (!response.ok) throw new Error(result.detail ?? result.title ?? `The edge answers ${response.status}.`);
  return result;
}

const throttleMs = 1000;

// throttle returns a function that calls load immediately, but at most once a second.
export function throttle(load) {
  let busy = false;
  let pending = false;
  const refresh = async () => {
    if (busy) {
      pending = true;
      return;
    }
    busy = true;
    pending = false;
    await load();
    await new Promise((done) => setTimeout(done, throttleMs));
    busy = false;
    if (pending) refresh();
  };
  return refresh;
}

// Paged shows a list from the edge, one page at a time. It reloads when the stamp prop changes.
export class Paged extends Component {
  state = { rows: null, after: "", note: "" };
  refresh = throttle(() => this.load(this.state.after));

  componentDidMount() {
    this.load("");
  }

  componentDidUpdate({ path, stamp }) {
    if (path !== this.props.path) this.load("");
    else if (stamp !== this.props.stamp) this.refresh();
  }

  async load(after) {
    const { path } = this.props;
    try {
      const rows = await request("GET", `${path}limit=${pageSize}${after && `&after=${after}`}`);
      if (path !== this.props.path) return;
      if (after && rows.length === 0) return this.load("");
      this.setState({ rows, after, note: "" });
    } catch (error) {
      if (after) return this.load(""); // the call that the cursor names may be gone
      this.setState({ rows: [], note: error.message });
    }
  }

  render({ line, none }, { rows, after, note }) {
    if (!rows?.length) return html`<p class="quiet">${rows ? note || none : "…"}</p>`;
    return html`
      <ul class="lines">${rows.map((row) => html`<li key=${row.Id}>${line(row)}</li>`)}</ul>
      ${(after || rows.length === pageSize) && html`
        <p class="actions">
          ${after && html`<button onClick=${() => this.load("")}>First page</button>`}
          ${rows.length === pageSize && html`<button onClick=${() => this.load(rows.at(-1).Id)}>Next page</button>`}
        </p>`}
    `;
  }
}

// ConfirmDialog asks for confirmation of a bulk action. Cancel has the initial focus.
export class ConfirmDialog extends Component {
  componentDidMount() {
    this.base.showModal();
    this.base.querySelector("button").focus();
  }

  componentWillUnmount() {
    this.base.close(); // restores the focus
  }

  render({ text, yes, no, do: act }) {
    return html`
      <dialog onClose=${no}>
        <p>${text}</p>
        <p class="actions"><button onClick=${no}>Cancel</button><button class="sure" onClick=${act}>${yes}</button></p>
      </dialog>
    `;
  }
}

// Output shows the output of a replica or run. It loads on a click, or immediately if open is set, and reloads when
// the stamp prop changes.
export class Output extends Component {
  state = { text: null };

  componentDidMount() {
    if (this.props.open) this.read();
  }

  componentDidUpdate({ stamp }, { text }) {
    if (stamp !== this.props.stamp && this.state.text !== null) this.read();
    if (text !== this.state.text && this.pre) this.pre.scrollTop = this.pre.scrollHeight; // scroll to the end
  }

  async read() {
    try {
      this.setState({ text: (await this.props.read()) || "It has printed nothing yet." });
    } catch (error) {
      this.setState({ text: error.message });
    }
  }

  render({ title = "Output" }, { text }) {
    return html`
      <button aria-expanded=${String(text !== null)} onClick=${() => (text === null ? this.read() : this.setState({ text: null }))}>${title}</button>
      ${text !== null && html`<pre tabindex="0" ref=${(pre) => { this.pre = pre; }}>${escapeBidi(text)}</pre>`}
    `;
  }
}

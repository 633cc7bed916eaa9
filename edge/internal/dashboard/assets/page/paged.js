import { Component, html } from "./preact-htm.js";
import { plainly } from "./words.js";

export const edge = new URL("..", import.meta.url);
const listed = 20; // lines of a page

// ask the edge, and throw what it says against it. The answer is an object where it is JSON, and text where it is not.
export async function ask(method, path, body) {
  const headers = body ? { "Content-Type": "application/json" } : {};
  const answer = await fetch(new URL(path, edge), { method, headers, body: body && JSON.stringify(body) });
  const json = answer.headers.get("Content-Type")?.includes("json");
  const said = json ? await answer.json() : await answer.text();
  if (!answer.ok) throw new Error(said.detail ?? said.title ?? `The edge answers ${answer.status}.`);
  return said;
}

const pause = 1000; // ms between two answers to calmly

// calmly makes a function that calls load at once, and each second at most, however often it is asked.
export function calmly(load) {
  let busy = false;
  let again = false;
  const look = async () => {
    if (busy) {
      again = true;
      return;
    }
    busy = true;
    again = false;
    await load();
    await new Promise((done) => setTimeout(done, pause));
    busy = false;
    if (again) look();
  };
  return look;
}

// Paged is a list of the edge's, a page at a time. It is read again when stamp changes.
export class Paged extends Component {
  state = { rows: null, after: "", note: "" };
  look = calmly(() => this.load(this.state.after));

  componentDidMount() {
    this.load("");
  }

  componentDidUpdate({ path, stamp }) {
    if (path !== this.props.path) this.load("");
    else if (stamp !== this.props.stamp) this.look();
  }

  async load(after) {
    const { path } = this.props;
    try {
      const rows = await ask("GET", `${path}limit=${listed}${after && `&after=${after}`}`);
      if (path !== this.props.path) return;
      if (after && rows.length === 0) return this.load("");
      this.setState({ rows, after, note: "" });
    } catch (error) {
      if (after) return this.load(""); // the call behind which the page begins may be gone
      this.setState({ rows: [], note: error.message });
    }
  }

  render({ line, none }, { rows, after, note }) {
    if (!rows?.length) return html`<p class="quiet">${rows ? note || none : "…"}</p>`;
    return html`
      <ul class="lines">${rows.map((row) => html`<li key=${row.Id}>${line(row)}</li>`)}</ul>
      ${(after || rows.length === listed) && html`
        <p class="actions">
          ${after && html`<button onClick=${() => this.load("")}>First page</button>`}
          ${rows.length === listed && html`<button onClick=${() => this.load(rows.at(-1).Id)}>Next page</button>`}
        </p>`}
    `;
  }
}

// Sure asks before something is done to many. The focus is on Cancel.
export class Sure extends Component {
  componentDidMount() {
    this.base.showModal();
    this.base.querySelector("button").focus();
  }

  componentWillUnmount() {
    this.base.close(); // gives the focus back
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

// Output is what a replica or a run has printed. It is read when the button is pressed, or at once with open, and again when stamp changes.
export class Output extends Component {
  state = { text: null };

  componentDidMount() {
    if (this.props.open) this.read();
  }

  componentDidUpdate({ stamp }, { text }) {
    if (stamp !== this.props.stamp && this.state.text !== null) this.read();
    if (text !== this.state.text && this.pre) this.pre.scrollTop = this.pre.scrollHeight; // the last lines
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
      ${text !== null && html`<pre tabindex="0" ref=${(pre) => { this.pre = pre; }}>${plainly(text)}</pre>`}
    `;
  }
}

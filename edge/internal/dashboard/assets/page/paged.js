import { Component, html } from "./preact-htm.js";
import { request, throttle } from "./api.js";

const pageSize = 20;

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
    if (!rows?.length) return html`<p class="quiet">${rows ? note || none : "Loading…"}</p>`;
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

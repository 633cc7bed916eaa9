import { Component, html } from "./preact-htm.js";
import { escapeBidi } from "./format.js";

// Output shows the output of a replica. It loads on a click, and reloads when the stamp prop changes.
export class Output extends Component {
  state = { text: null };

  componentDidUpdate({ stamp }, { text }) {
    if (stamp !== this.props.stamp && this.state.text !== null) this.read();
    if (text !== this.state.text && this.pre) this.pre.scrollTop = this.pre.scrollHeight; // scroll to the end
  }

  async read() {
    try {
      this.setState({ text: (await this.props.read()) || "No output yet." });
    } catch (error) {
      this.setState({ text: error.message });
    }
  }

  render({ title }, { text }) {
    return html`
      <button aria-expanded=${String(text !== null)}
        onClick=${() => (text === null ? this.read() : this.setState({ text: null }))}>${title}</button>
      ${text !== null && html`<pre tabindex="0" ref=${(pre) => { this.pre = pre; }}>${escapeBidi(text)}</pre>`}
    `;
  }
}

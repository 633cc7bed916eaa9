import { Component, html } from "./preact-htm.js";
import { ask } from "./paged.js";
import { lasts, some } from "./words.js";

const every = 2000; // ms between two looks, while the part is open

// size is a number of bytes with its unit.
function size(n) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  if (power === 0) return some(n, "byte", "bytes");
  return `${Number((n / 1024 ** power).toPrecision(3))} ${["KiB", "MiB", "GiB"][power - 1]}`;
}

const sum = ({ Count, Bytes }, one, many) => `${some(Count, one, many)} with ${size(Bytes)}`;

// Data says how many values and files there are, and which end next. The edge is asked only while the part is open.
export class Data extends Component {
  state = { open: false, data: null, note: "" };

  componentDidMount() {
    this.timer = setInterval(() => this.state.open && !document.hidden && this.load(), every);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    try {
      this.setState({ data: await ask("GET", "data"), note: "" });
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  toggled({ target: { open } }) {
    this.setState({ open });
    if (open) this.load();
  }

  render({ now }, { data, note }) {
    return html`
      <details class="data" onToggle=${(event) => this.toggled(event)}>
        <summary>Data</summary>
        ${note && html`<p class="quiet">${note}</p>`}
        ${data && html`
          <p>
            ${sum(data.Sets, "value", "values")}, ${sum(data.Hashsets, "hashset", "hashsets")},${" "}
            ${sum(data.Files, "file", "files")}. Data takes ${size(data.UsedBytes)} of ${size(data.LimitBytes)}.
          </p>
          ${data.EndingSoon.length > 0 && html`<h2>Next to end</h2>`}
          <ul class="lines">
            ${data.EndingSoon.map(({ Table, Namespace, Id, Bytes, EndsAt }) => html`
              <li key=${`${Table} ${Namespace} ${Id}`}>
                <code>${Table}/${Id}</code>
                <span>${Namespace && `of ${Namespace}, `}${size(Bytes)}, ends in ${lasts(now, Date.parse(EndsAt))}</span>
              </li>`)}
          </ul>`}
      </details>
    `;
  }
}

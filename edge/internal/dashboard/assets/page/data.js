import { Component, html } from "./preact-htm.js";
import { request } from "./paged.js";
import { formatDuration, pluralize } from "./words.js";

const pollIntervalMs = 2000; // while the section is open

// formatSize formats a number of bytes with its unit.
function formatSize(n) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  if (power === 0) return pluralize(n, "byte", "bytes");
  return `${Number((n / 1024 ** power).toPrecision(3))} ${["KiB", "MiB", "GiB"][power - 1]}`;
}

const sum = ({ Count, Bytes }, one, many) => `${pluralize(Count, one, many)} with ${formatSize(Bytes)}`;

// Data shows how many values and files are stored, and which expire next. It polls only while it is open.
export class Data extends Component {
  state = { open: false, data: null, note: "" };

  componentDidMount() {
    this.timer = setInterval(() => this.state.open && !document.hidden && this.load(), pollIntervalMs);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    try {
      this.setState({ data: await request("GET", "data"), note: "" });
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  handleToggle({ target: { open } }) {
    this.setState({ open });
    if (open) this.load();
  }

  render({ now }, { data, note }) {
    return html`
      <details class="data" onToggle=${(event) => this.handleToggle(event)}>
        <summary>Data</summary>
        ${note && html`<p class="quiet">${note}</p>`}
        ${data && html`
          <p>
            ${sum(data.Sets, "value", "values")}, ${sum(data.Hashsets, "hashset", "hashsets")},${" "}
            ${sum(data.Files, "file", "files")}. Data takes ${formatSize(data.UsedBytes)} of ${formatSize(data.LimitBytes)}.
          </p>
          ${data.EndingSoon.length > 0 && html`<h2>Next to end</h2>`}
          <ul class="lines">
            ${data.EndingSoon.map(({ Table, Namespace, Id, Bytes, EndsAt }) => html`
              <li key=${`${Table} ${Namespace} ${Id}`}>
                <code>${Table}/${Id}</code>
                <span>${Namespace && `of ${Namespace}, `}${formatSize(Bytes)}, ends in ${formatDuration(now, Date.parse(EndsAt))}</span>
              </li>`)}
          </ul>`}
      </details>
    `;
  }
}

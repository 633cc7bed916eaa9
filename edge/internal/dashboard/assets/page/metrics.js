import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { Charts } from "./charts.js";
import { columnWidth } from "./columns.js";
import { go } from "./links.js";

const pollIntervalMs = 10000; // one step of the hourly history

// Savings shows what scaling to zero has saved, with its numbers emphasized.
function Savings({ Text, Basis }) {
  const sentence = Text.replace(/^Asleep /, "Functions were asleep ");
  const parts = sentence.split(/(\d[\d.,]*\s?(?:%|[kKMGT]i?B|cores?))/); // the numbers are at the odd indexes
  return html`
    <p class="saved">${parts.map((text, i) => (i % 2 ? html`<strong>${text}</strong>` : text))}</p>
    <details class="basis"><summary>How savings are calculated</summary><p>${Basis}</p></details>
  `;
}

// Metrics shows the charts of the named function. Without a name, it shows those of all functions and their savings.
export class Metrics extends Component {
  state = { history: null, savings: null, note: "" };
  latestRequest = 0;
  widths = {}; // the column width last used for each range

  // fetchHistory asks for one step per column, because only the queue can compute the percentiles of a wider step.
  // The width depends on how much history there is, so a second request is needed whenever it changes.
  async fetchHistory({ name, range }) {
    const fetchSteps = (width) =>
      request("GET", `history${name ? `/${name}` : ""}?range=${range}${width ? `&step=${width / 1000}` : ""}`);
    const requested = this.widths[range];
    const history = await fetchSteps(requested);
    const width = columnWidth(history);
    this.widths[range] = width;
    return width === (requested ?? history.Step) ? history : fetchSteps(width);
  }

  // refresh loads the data, and repeats while the page is visible.
  refresh = async () => {
    clearTimeout(this.timer);
    if (document.hidden) return;
    const requestNumber = ++this.latestRequest;
    const { name, range } = this.props;
    const [history, savings] = await Promise.allSettled([
      this.fetchHistory(this.props), name ? null : request("GET", `savings?range=${range}&total`),
    ]);
    if (requestNumber !== this.latestRequest) return;
    const error = history.reason ?? savings.reason;
    this.setState({
      history: history.value ?? this.state.history,
      savings: savings.value ?? this.state.savings,
      note: error ? `Metrics are ${this.state.history ? "out of date" : "unavailable"}. ${error.message}` : "",
    });
    this.timer = setTimeout(this.refresh, pollIntervalMs);
  };

  componentDidMount() {
    addEventListener("visibilitychange", this.refresh);
    this.refresh();
  }

  shouldComponentUpdate({ range }, state) {
    return range !== this.props.range || state !== this.state;
  }

  componentDidUpdate({ range }) {
    if (range !== this.props.range) this.refresh();
  }

  componentWillUnmount() {
    removeEventListener("visibilitychange", this.refresh);
    clearTimeout(this.timer);
    this.latestRequest++;
  }

  render({ name, range, noCalls }, { history, savings, note }) {
    const scope = name ?? "all functions";
    return html`
      <div role="group" aria-label=${`Metrics of ${scope}`}>
        <div class="heading">
          <h2>Metrics of ${scope}</h2>
          <p class="actions choice">
            <button aria-pressed=${String(range === "hour")} onClick=${() => go({ range: "" })}>Last hour</button>
            <button aria-pressed=${String(range === "week")} onClick=${() => go({ range: "week" })}>Last 7 days</button>
          </p>
        </div>
        ${savings && html`<${Savings} ...${savings} />`}
        ${note && html`<p class="quiet">${note}</p>`}
        ${history && html`<${Charts} history=${history} scope=${scope} noCalls=${noCalls} />`}
      </div>
    `;
  }
}

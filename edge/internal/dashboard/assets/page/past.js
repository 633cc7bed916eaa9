import { Component, html } from "./preact-htm.js";
import { request } from "./paged.js";
import { Plots } from "./plots.js";

const pollIntervalMs = 10000; // one step of the hourly history

// UsageHistory shows the plots and the savings from scaling to zero, for the named function or for all.
export class UsageHistory extends Component {
  state = { past: null, saved: null, note: "" };
  latestRequest = 0;

  // refresh loads the data, and repeats while the page is visible.
  refresh = async () => {
    clearTimeout(this.timer);
    if (document.hidden) return;
    const requestNumber = ++this.latestRequest;
    const { name, range } = this.props;
    const what = `${name ? `/${name}` : ""}?range=${range}`;
    const [past, saved] = await Promise.allSettled([request("GET", `history${what}`), request("GET", `savings${what}&total`)]);
    if (requestNumber !== this.latestRequest) return;
    const failed = past.reason ?? saved.reason;
    this.setState({
      past: past.value ?? this.state.past,
      saved: saved.value ?? this.state.saved,
      note: failed ? `${this.state.past ? "These figures are old." : "The past is not known."} ${failed.message}` : "",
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

  render({ name, range, go }, { past, saved, note }) {
    const whose = name ?? "all functions";
    // Split out the numbers to emphasize them. They are at the odd indexes.
    const parts = saved?.Text.split(/(\d[\d.,]*\s(?:%|[kKMGT]i?B|cores?))/);
    return html`
      <div role="group" aria-label=${`The past of ${whose}`}>
        ${saved && html`
          <p class="saved">${parts.map((text, i) => (i % 2 ? html`<strong>${text}</strong>` : text))}</p>
          <p class="basis">${saved.Basis}</p>`}
        ${note && html`<p class="quiet">${note}</p>`}
        ${past && html`
          <${Plots} past=${past} whose=${whose}>
            <p class="actions choice">
              <button aria-pressed=${String(range === "hour")} onClick=${() => go({ range: "" })}>Hour</button>
              <button aria-pressed=${String(range === "week")} onClick=${() => go({ range: "week" })}>Week</button>
            </p>
          <//>`}
      </div>
    `;
  }
}

import { Component, html } from "./preact-htm.js";
import { ask } from "./paged.js";
import { Plots } from "./plots.js";

const every = 10000; // ms between two looks: a step of the hour

// Past is what sleeping has saved and what has happened: of the function with this name, or of all.
export class Past extends Component {
  state = { past: null, saved: null, note: "" };
  asked = 0;

  // look now, and again and again while somebody can see the page.
  look = async () => {
    clearTimeout(this.timer);
    if (document.hidden) return;
    const turn = ++this.asked;
    const { name, range } = this.props;
    const what = `${name ? `/${name}` : ""}?range=${range}`;
    const [past, saved] = await Promise.allSettled([ask("GET", `history${what}`), ask("GET", `savings${what}&total`)]);
    if (turn !== this.asked) return;
    const failed = past.reason ?? saved.reason;
    this.setState({
      past: past.value ?? this.state.past,
      saved: saved.value ?? this.state.saved,
      note: failed ? `${this.state.past ? "These figures are old." : "The past is not known."} ${failed.message}` : "",
    });
    this.timer = setTimeout(this.look, every);
  };

  componentDidMount() {
    addEventListener("visibilitychange", this.look);
    this.look();
  }

  shouldComponentUpdate({ range }, state) {
    return range !== this.props.range || state !== this.state;
  }

  componentDidUpdate({ range }) {
    if (range !== this.props.range) this.look();
  }

  componentWillUnmount() {
    removeEventListener("visibilitychange", this.look);
    clearTimeout(this.timer);
    this.asked++;
  }

  render({ name, range, go }, { past, saved, note }) {
    const whose = name ?? "all functions";
    // The figures stand out: they are the odd parts.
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

import { Component, html } from "./preact-htm.js";
import { edge } from "./paged.js";

const tail = 50; // earlier lines to show for each replica
const maxLines = 300;
const maxLineLength = 2000;
const renderDelayMs = 200; // new lines are batched for this long
const retryDelayMs = 2000;
const maxTabs = 3; // each tab that follows logs uses one of the browser's six connections to the edge
const colours = 4; // for the names of replicas

// Stream shows the output of all replicas of a function, over one connection.
class Stream extends Component {
  state = { note: "" };
  lines = [];
  count = 0;
  aborter = new AbortController();
  tabChannel = new BroadcastChannel("slimfaas-logs");
  id = Math.random();

  // If too many tabs follow logs, the one that started first stops.
  componentDidMount() {
    const later = new Set();
    this.tabChannel.onmessage = ({ data: { id, follows } }) => {
      if (follows) later.add(id);
      else later.delete(id);
      if (later.size >= maxTabs) this.props.stop(`Stopped, because ${maxTabs} other tabs follow logs.`);
    };
    this.tabChannel.postMessage({ id: this.id, follows: true });
    addEventListener("pagehide", () => this.props.stop(""), { signal: this.aborter.signal });
    this.follow();
  }

  componentWillUnmount() {
    this.aborter.abort();
    this.tabChannel.postMessage({ id: this.id, follows: false });
    this.tabChannel.close();
  }

  shouldComponentUpdate({ asleep }, state) {
    return asleep !== this.props.asleep || state !== this.state;
  }

  // Keep the last line in view, unless the user has scrolled up.
  getSnapshotBeforeUpdate() {
    const { scrollHeight, scrollTop, clientHeight } = this.base.firstChild;
    return scrollHeight - scrollTop - clientHeight < 8;
  }

  componentDidUpdate(_props, _state, atEnd) {
    if (atEnd) this.base.firstChild.scrollTop = this.base.firstChild.scrollHeight;
  }

  async follow() {
    while (!this.aborter.signal.aborted) {
      const why = await this.read().catch(() => "The log broke off.");
      this.setState({ note: `${why} The page tries again.` });
      await new Promise((done) => setTimeout(done, retryDelayMs));
    }
  }

  // read reads the log until the response ends, and returns the reason to show.
  async read() {
    const address = new URL(`logs/${this.props.name}?replica=*&follow=true&tail=${tail}`, edge);
    const response = await fetch(address, { signal: this.aborter.signal, cache: "no-store" });
    if (!response.ok) return (await response.json()).detail ?? `The edge answers ${response.status}.`;
    this.lines = []; // the tail is sent again
    this.setState({ note: "" });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ; ) {
      const { value, done } = await reader.read();
      if (done) return "The log has ended.";
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      this.lines = [...this.lines, ...lines.slice(-maxLines).map((text) => this.line(text))].slice(-maxLines);
      this.timer ??= setTimeout(() => {
        this.timer = null;
        this.forceUpdate();
      }, renderDelayMs);
    }
  }

  line(text) {
    const replica = text.slice(0, text.indexOf(" | "));
    const colour = [...replica].reduce((n, c) => n + c.codePointAt(0), 0) % colours;
    const content = text.slice(replica.length, maxLineLength) + (text.length > maxLineLength ? " …" : "");
    return html`<span key=${this.count++}><b class=${`replica-${colour}`}>${replica}</b>${content}</span>`;
  }

  render({ name, asleep }, { note }) {
    const none = asleep ? `${name} sleeps. Its lines come when it wakes.` : "Nothing is printed yet.";
    return html`
      <div>
        <pre class="log" tabindex="0" role="log" aria-live="off" aria-label=${`Logs of ${name}`}>
          ${this.lines.length ? this.lines : none}
        </pre>
        ${note && html`<p class="quiet">${note}</p>`}
      </div>
    `;
  }
}

// Logs is the button that starts and stops following the logs.
export class Logs extends Component {
  state = { on: false, note: "" };

  render(props, { on, note }) {
    const stop = (note) => this.setState({ on: false, note });
    return html`
      <p class="actions">
        <button aria-expanded=${String(on)} onClick=${() => this.setState({ on: !on, note: "" })}>
          ${on ? "Stop following" : "Follow the logs"}
        </button>
        <output role="status">${note}</output>
      </p>
      ${on && html`<${Stream} ...${props} stop=${stop} />`}
    `;
  }
}

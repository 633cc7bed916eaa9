import { Component, html } from "./preact-htm.js";
import { edge, request, throttle } from "./api.js";

const recentLines = 20; // of each replica
const pollIntervalMs = 5000; // for the recent lines
const tail = 50; // earlier lines to show for each replica when following
const maxLines = 300;
const maxLineLength = 2000;
const renderDelayMs = 200; // new lines are batched for this long
const retryDelayMs = 2000;
const maxTabs = 3; // each tab that follows logs uses one of the browser's six connections to the edge
const colours = 4; // for the names of replicas

const truncate = (line) => (line.length > maxLineLength ? `${line.slice(0, maxLineLength)}…` : line);
const isScrolledToEnd = ({ scrollHeight, scrollTop, clientHeight }) => scrollHeight - scrollTop - clientHeight < 8;
const describeEmptyLog = (name, asleep) => (asleep ? `No logs. ${name} has no running replicas.` : "No logs yet.");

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
      if (later.size >= maxTabs) this.props.stop(`Stopped because ${maxTabs} other tabs are following logs.`);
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
    return isScrolledToEnd(this.base.firstChild);
  }

  componentDidUpdate(_props, _state, atEnd) {
    if (atEnd) this.base.firstChild.scrollTop = this.base.firstChild.scrollHeight;
  }

  async follow() {
    while (!this.aborter.signal.aborted) {
      const why = await this.read().catch(() => "The log stream was interrupted.");
      this.setState({ note: `${why} Reconnecting…` });
      await new Promise((done) => setTimeout(done, retryDelayMs));
    }
  }

  // read reads the log until the response ends, and returns the reason to show.
  async read() {
    const address = new URL(`logs/${this.props.name}?replica=*&follow=true&tail=${tail}`, edge);
    const response = await fetch(address, { signal: this.aborter.signal, cache: "no-store" });
    if (!response.ok) return (await response.json()).detail ?? `The edge responded with status ${response.status}.`;
    this.lines = []; // the tail is sent again
    this.setState({ note: "" });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ; ) {
      const { value, done } = await reader.read();
      if (done) return "The log stream ended.";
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
    const content = truncate(text).slice(replica.length);
    return html`<span key=${this.count++}><b class=${`replica-${colour}`}>${replica}</b>${content}</span>`;
  }

  render({ name, asleep }, { note }) {
    return html`
      <div>
        <pre class="log" tabindex="0" role="log" aria-live="off" aria-label=${`Logs of ${name}`}>
          ${this.lines.length ? this.lines : describeEmptyLog(name, asleep)}
        </pre>
        ${note && html`<p class="quiet">${note}</p>`}
      </div>
    `;
  }
}

// Recent shows the last lines of all replicas. It polls, so that it holds none of the browser's few connections.
class Recent extends Component {
  state = { text: null, note: "" };
  refresh = throttle(() => this.load());

  componentDidMount() {
    this.refresh();
    this.timer = setInterval(() => !document.hidden && !this.props.asleep && this.refresh(), pollIntervalMs);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  getSnapshotBeforeUpdate() {
    return isScrolledToEnd(this.base);
  }

  componentDidUpdate({ stamp }, _state, wasAtEnd) {
    if (wasAtEnd) this.base.scrollTop = this.base.scrollHeight;
    if (stamp !== this.props.stamp) this.refresh();
  }

  async load() {
    try {
      const text = await request("GET", `logs/${this.props.name}?tail=${recentLines}`);
      this.setState({ text: text.trimEnd().split("\n").slice(-maxLines).map(truncate).join("\n"), note: "" });
    } catch (error) {
      this.setState({ text: "", note: error.status === 404 ? "" : error.message });
    }
  }

  render({ name, asleep }, { text, note }) {
    const placeholder = text === null ? "Loading…" : note || describeEmptyLog(name, asleep);
    return html`
      <pre class=${text ? "log" : "log quiet"} tabindex="0" role="log" aria-live="off" aria-label=${`Logs of ${name}`}>
        ${text || placeholder}
      </pre>
    `;
  }
}

// Logs shows a function's recent output, or follows it.
export class Logs extends Component {
  state = { following: false, note: "" };

  render(props, { following, note }) {
    const stop = (note) => this.setState({ following: false, note });
    return html`
      <div>
        <div class="heading">
          <h2>Logs</h2>
          <output role="status">${note}</output>
          <button onClick=${() => this.setState({ following: !following, note: "" })}>
            ${following ? "Stop following" : "Follow"}
          </button>
        </div>
        <${following ? Stream : Recent} ...${props} stop=${stop} />
      </div>
    `;
  }
}

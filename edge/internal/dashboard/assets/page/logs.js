import { Component, html } from "./preact-htm.js";
import { edge, request, throttle } from "./api.js";
import { escapeBidi } from "./format.js";

const recentLines = 20; // of each replica
const crashLines = 50; // likewise, to reach back beyond a stack trace
const pollIntervalMs = 5000; // for the recent lines
const tail = 50; // earlier lines to show for each replica when following
const maxLines = 1000; // a view that is filtered or fills the window requests this many
const maxLineLength = 2000;
const renderDelayMs = 200; // new lines are batched for this long
const retryDelayMs = 2000;
const maxTabs = 3; // each tab that follows logs uses one of the browser's six connections to the edge
const colours = 4; // for the names of replicas

const truncate = (line) => (line.length > maxLineLength ? `${line.slice(0, maxLineLength)}…` : line);
const isScrolledToEnd = ({ scrollHeight, scrollTop, clientHeight }) => scrollHeight - scrollTop - clientHeight < 8;
const matches = (line, filter) => line.toLowerCase().includes(filter.toLowerCase());

function describeEmptyLog({ name, asleep, run, filter }) {
  if (filter) return "No lines match the filter.";
  if (!asleep) return "No logs yet.";
  return run ? "No logs." : `No logs. ${name} has no running replicas.`;
}

// LogBox keeps its last line in view, unless the user has scrolled up.
class LogBox extends Component {
  isAtEnd = true;

  componentDidMount() {
    this.componentDidUpdate();
  }

  componentDidUpdate() {
    if (this.isAtEnd) this.base.scrollTop = this.base.scrollHeight;
  }

  render({ name, lines, placeholder }) {
    const isEmpty = !lines?.length;
    return html`
      <pre class=${isEmpty ? "log quiet" : "log"} tabindex="0" role="log" aria-live="off"
        aria-label=${`Logs of ${name}`} onScroll=${({ target }) => (this.isAtEnd = isScrolledToEnd(target))}>
        ${isEmpty ? placeholder : lines}
      </pre>
    `;
  }
}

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

  shouldComponentUpdate(props, state) {
    return state !== this.state || ["filter", "stamp", "hasCrashed"].some((key) => props[key] !== this.props[key]);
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
    const { name, isLong } = this.props;
    const address = new URL(`logs/${name}?replica=*&follow=true&tail=${isLong ? maxLines : tail}`, edge);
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
    const node = html`<span key=${this.count++}><b class=${`replica-${colour}`}>${replica}</b>${content}</span>`;
    return { text, node };
  }

  // The stream has nothing of replicas that stopped before it began.
  render({ name, filter, asleep }, { note }) {
    const shown = this.lines.filter(({ text }) => matches(text, filter)).map(({ node }) => node);
    return html`
      <div>
        ${asleep && this.lines.length === 0
          ? html`<${Recent} ...${this.props} />`
          : html`<${LogBox} name=${name} lines=${shown} placeholder=${describeEmptyLog(this.props)} />`}
        ${note && html`<p class="quiet">${note}</p>`}
      </div>
    `;
  }
}

// Recent shows the last lines of all replicas. It polls, so that it holds none of the browser's few connections.
class Recent extends Component {
  state = { lines: null, note: "" };
  refresh = throttle(() => this.load());

  componentDidMount() {
    this.refresh();
    this.timer = setInterval(() => !document.hidden && !this.props.asleep && this.refresh(), pollIntervalMs);
    addEventListener("reconnect", this.refresh);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
    removeEventListener("reconnect", this.refresh);
  }

  componentDidUpdate({ stamp }) {
    if (stamp !== this.props.stamp) this.refresh();
  }

  async load() {
    try {
      const { name, run, isLong, hasCrashed } = this.props;
      const fewLines = hasCrashed ? crashLines : recentLines;
      const path = run ? `${run}/logs` : `logs/${name}`;
      const text = await request("GET", `${path}?tail=${isLong || run ? maxLines : fewLines}`);
      this.setState({ lines: escapeBidi(text).trimEnd().split("\n").slice(-maxLines), note: "" });
    } catch (error) {
      this.setState({ lines: [], note: error.status === 404 ? "" : error.message });
    }
  }

  render({ name, filter }, { lines, note }) {
    const text = lines?.filter((line) => matches(line, filter)).map(truncate).join("\n");
    const placeholder = lines ? note || describeEmptyLog(this.props) : "Loading…";
    return html`<${LogBox} name=${name} lines=${text} placeholder=${placeholder} />`;
  }
}

// Logs shows a function's recent output, or follows it. With run, the path of a job run, it shows that run's output.
export class Logs extends Component {
  state = { following: false, note: "", filter: "", isFull: false };

  componentDidUpdate(_, { isFull: wasFull }) {
    if (wasFull === this.state.isFull) return;
    if (wasFull) this.base.querySelector("button:last-child").focus();
    else this.base.firstChild.showModal();
  }

  render(props, { following, note, filter, isFull }) {
    const stop = (note) => this.setState({ following: false, note });
    const toggle = () => this.setState({ isFull: !isFull });
    const isLong = isFull || filter !== "";
    const title = isFull || props.run ? `Logs of ${props.name}` : "Logs";
    const view = html`
      <div class="heading">
        <h2>${title}</h2>
        <output role="status">${note}</output>
        <input type="search" placeholder="Filter" aria-label="Filter the logs" value=${filter}
          onInput=${(event) => this.setState({ filter: event.target.value })} />
        ${!props.run && html`
          <button onClick=${() => this.setState({ following: !following, note: "" })}>
            ${following ? "Stop following" : "Follow"}
          </button>`}
        <button onClick=${toggle}>${isFull ? "Close" : "Expand"}</button>
      </div>
      <${following ? Stream : Recent} key=${isLong} ...${props} stop=${stop} filter=${filter} isLong=${isLong} />
    `;
    return html`
      <div class=${props.hasCrashed ? "logs crashed" : "logs"}>
        ${isFull ? html`<dialog aria-label=${title} onClose=${toggle}>${view}</dialog>` : view}
      </div>
    `;
  }
}

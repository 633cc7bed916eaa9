import { Component, html } from "./preact-htm.js";
import { edge } from "./paged.js";

const tail = 50; // lines of each replica from before
const kept = 300; // lines on the page
const longest = 2000; // characters of a line
const calm = 200; // ms in which new lines are gathered
const pause = 2000; // ms before the next try
const tabs = 3; // that may follow at one time: each takes one of the six connections that a browser has to an edge
const colours = 4; // for the names of replicas

// Stream shows what all replicas of a function print, over one connection.
class Stream extends Component {
  state = { note: "" };
  lines = [];
  count = 0;
  ending = new AbortController();
  others = new BroadcastChannel("slimfaas-logs");
  id = Math.random();

  // The tab that has followed for longest gives way.
  componentDidMount() {
    const later = new Set();
    this.others.onmessage = ({ data: { id, follows } }) => {
      if (follows) later.add(id);
      else later.delete(id);
      if (later.size >= tabs) this.props.stop(`Stopped, because ${tabs} other tabs follow logs.`);
    };
    this.others.postMessage({ id: this.id, follows: true });
    addEventListener("pagehide", () => this.props.stop(""), { signal: this.ending.signal });
    this.follow();
  }

  componentWillUnmount() {
    this.ending.abort();
    this.others.postMessage({ id: this.id, follows: false });
    this.others.close();
  }

  shouldComponentUpdate({ asleep }, state) {
    return asleep !== this.props.asleep || state !== this.state;
  }

  // The last line stays in view, unless somebody has scrolled away from it.
  getSnapshotBeforeUpdate() {
    const { scrollHeight, scrollTop, clientHeight } = this.base.firstChild;
    return scrollHeight - scrollTop - clientHeight < 8;
  }

  componentDidUpdate(_props, _state, atEnd) {
    if (atEnd) this.base.firstChild.scrollTop = this.base.firstChild.scrollHeight;
  }

  async follow() {
    while (!this.ending.signal.aborted) {
      const why = await this.read().catch(() => "The log broke off.");
      this.setState({ note: `${why} The page tries again.` });
      await new Promise((done) => setTimeout(done, pause));
    }
  }

  // read until the answer ends, and say why it has.
  async read() {
    const address = new URL(`logs/${this.props.name}?replica=*&follow=true&tail=${tail}`, edge);
    const answer = await fetch(address, { signal: this.ending.signal, cache: "no-store" });
    if (!answer.ok) return (await answer.json()).detail ?? `The edge answers ${answer.status}.`;
    this.lines = []; // the last ones come again
    this.setState({ note: "" });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ; ) {
      const { value, done } = await reader.read();
      if (done) return "The log has ended.";
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      this.lines = [...this.lines, ...lines.slice(-kept).map((text) => this.line(text))].slice(-kept);
      this.timer ??= setTimeout(() => {
        this.timer = null;
        this.forceUpdate();
      }, calm);
    }
  }

  line(text) {
    const replica = text.slice(0, text.indexOf(" | "));
    const colour = [...replica].reduce((n, c) => n + c.codePointAt(0), 0) % colours;
    const said = text.slice(replica.length, longest) + (text.length > longest ? " …" : "");
    return html`<span key=${this.count++}><b class=${`replica-${colour}`}>${replica}</b>${said}</span>`;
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

// Logs are followed from the press of a button on.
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

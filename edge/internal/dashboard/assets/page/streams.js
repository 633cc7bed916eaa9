import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { escapeBidi, formatDecimal, formatSeconds, formatSize, formatTime, pluralize } from "./format.js";
import { hashLink } from "./links.js";
import { Pager } from "./pager.js";

const pollIntervalMs = 2000;
const pageSize = 25;
const recentMessages = 10;

// The counts of a subscription: title, field, explanation, and whether any such message is a problem.
const columns = [
  ["Lag", "Lag", "Stored messages that the subscriber has not acknowledged", false],
  ["Failed", "FailedCount", "Messages that failed permanently", true],
  ["Expired", "RetentionGapCount", "Messages that left the stream before the subscriber had processed them", true],
];

const functionLink = (name) =>
  html`<a href=${hashLink({ tab: "", f: name, c: "", find: "", view: "" })}>${name}</a>`;

function Subscribers({ subscriptions, functions }) {
  return html`
    <table class="items subscribers">
      <thead>
        <tr>
          <th scope="col">Subscriber</th>
          ${columns.map(([title, , about]) => html`<th scope="col" class="figure" title=${about}>${title}</th>`)}
        </tr>
      </thead>
      <tbody>
        ${subscriptions.map((s) => html`
          <tr key=${s.Function}>
            <th scope="row">${functionLink(s.Function)}${functions.get(s.Function)?.Paused && " (paused)"}</th>
            ${columns.map(([title, field, , isProblem]) => html`
              <td class=${isProblem && s[field] > 0 ? "figure bad" : "figure"} data-label=${title.toLowerCase()}>
                <span>${formatDecimal(s[field])}</span>
              </td>`)}
          </tr>`)}
      </tbody>
    </table>
  `;
}

// Messages shows the newest messages of a stream while it is open. Their bodies only ever become text nodes.
class Messages extends Component {
  state = { items: [], note: "" };

  componentDidUpdate({ latest }) {
    if (latest !== this.props.latest) this.load();
  }

  load = async () => {
    if (!this.base.open) return;
    try {
      const query = `peek=true&tail=${recentMessages}`;
      const { Items } = await request("GET", `data/streams/${this.props.name}/messages?${query}`);
      if (Items.some((m) => m.Preview === undefined)) throw new Error("Upgrade the queue to see messages.");
      this.setState({ items: Items.reverse(), note: "" });
    } catch (error) {
      this.setState({ note: error.message });
    }
  };

  render(_, { items, note }) {
    return html`
      <details onToggle=${this.load}>
        <summary>Recent messages</summary>
        ${note && html`<p class="quiet">${note}</p>`}
        <ul class="lines">
          ${items.map((m) => html`
            <li key=${m.Id}>
              <time title=${m.Id}>${formatTime(m.AppendedAt)}</time>
              <span>
                <code class="wrap">${escapeBidi(m.Preview)}${m.Preview && m.PayloadSize > 1024 && "…"}</code>
                <small class="quiet">${!m.Preview && m.PayloadSize > 0 && "binary, "}
                  ${formatSize(m.PayloadSize)}</small>
              </span>
            </li>`)}
        </ul>
      </details>
    `;
  }
}

const defaultMaxLength = 2 ** 31 - 1; // the capacity in bytes is reached first

function Stream({ Name, Visibility, Namespace, Functions = [], Refused = [], functions, ...stream }) {
  const maxLength = stream.MaxLength === 1 ? "1 message" : `${formatDecimal(stream.MaxLength)} messages`;
  const kept = stream.MaxLength < defaultMaxLength ? `up to ${maxLength}` : "messages";
  const retention = ` Keeps ${kept} for ${formatSeconds(stream.MaxAgeSeconds)}.`;
  return html`
    <div class="stream">
      <h3>${Name}</h3>
      <p class="quiet">
        ${Visibility}${Namespace && ` to namespace ${Namespace}`},${" "}
        ${pluralize(stream.RetainedMessageCount, "message")} (${formatSize(stream.RetainedBytes)}).
        ${retention}${Functions.length === 0 && " No subscribers."}
      </p>
      ${Functions.length > 0 && html`<${Subscribers} subscriptions=${Functions} functions=${functions} />`}
      ${Refused.map((refusal) => html`
        <p class="bad">${functionLink(refusal.Function)} <span>is not subscribed: ${refusal.Reason}</span></p>`)}
      ${stream.Unread && html`
        <p class="problem">
          Nobody reads these messages.${stream.SimilarName && ` Did the publisher mean "${stream.SimilarName}"?`}
        </p>`}
      ${stream.LatestMessageId && html`<${Messages} name=${Name} latest=${stream.LatestMessageId} />`}
    </div>
  `;
}

// Streams lists the streams, one page at a time, with the lag of each subscriber.
export class Streams extends Component {
  state = { after: "", page: null, error: "" };
  pendingRequests = 0;

  componentDidMount() {
    this.load();
    this.timer = setInterval(() => !document.hidden && this.pendingRequests === 0 && this.load(), pollIntervalMs);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    const { after } = this.state;
    const query = new URLSearchParams({ details: true, limit: pageSize, ...(after && { after }) });
    this.pendingRequests++;
    const [result] = await Promise.allSettled([request("GET", `data/streams?${query}`)]);
    this.pendingRequests--;
    if (after !== this.state.after) return;
    if (after && result.value?.Items.length === 0) return this.browse("");
    this.setState({ page: result.value ?? null, error: result.reason?.message ?? "" });
  }

  browse(after) {
    this.setState({ after }, () => this.load());
  }

  render({ functions }, { after, page, error }) {
    return html`
      <div class="streams card">
        <div class="heading"><h2>Streams</h2></div>
        ${!page && html`<p class="quiet">${error || "Loading…"}</p>`}
        ${page?.Items.length === 0 && html`
          <p class="quiet">No streams. A function subscribes to one with <code>SlimFaas/SubscribeStream</code>.</p>`}
        ${page?.Items.map((stream) => html`<${Stream} key=${stream.Name} ...${stream} functions=${functions} />`)}
        <${Pager} after=${after} next=${page?.NextCursor} turnTo=${(cursor) => this.browse(cursor)} />
      </div>
    `;
  }
}

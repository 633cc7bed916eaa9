import { Component, html } from "./preact-htm.js";
import { request, send } from "./api.js";
import { ConfirmDialog } from "./confirm.js";
import { formatDuration, formatSize, pluralize, ticksToUnixMs } from "./format.js";
import { go, hashParams } from "./links.js";
import { Notice, report } from "./notice.js";
import { Pager } from "./pager.js";
import { Preview } from "./preview.js";

const pollIntervalMs = 2000;
const pageSize = 25;

// The tables, by path segment: title, the name of one item, and the field in the response of GET /data.
const tables = {
  sets: ["Values", "value", "Sets"],
  hashsets: ["Hashsets", "hashset", "Hashsets"],
  files: ["Files", "file", "Files"],
};

const accessDenied = "You do not have access to this data. Data is available only to internal callers, " +
  "and being an operator is not enough. Open the dashboard with slimfaas open or kubectl port-forward.";

// Browsers resolve these IDs as relative paths, so a request would reach another route.
const isAddressable = (id) => id !== "." && id !== "..";

// Usage shows how much is stored, across namespaces, and what expires next.
function Usage({ usage, now }) {
  const totals = Object.values(tables).map(([, noun, field]) =>
    `${pluralize(usage[field].Count, noun)} (${formatSize(usage[field].Bytes)})`);
  return html`
    <p>${totals.join(", ")}. Using ${formatSize(usage.UsedBytes)} of ${formatSize(usage.LimitBytes)}.</p>
    ${usage.EndingSoon.length > 0 && html`
      <details class="expiring">
        <summary>Next to expire</summary>
        <ul class="lines">
          ${usage.EndingSoon.map(({ Table, Namespace, Id, Bytes, EndsAt }) => html`
            <li key=${`${Table} ${Namespace} ${Id}`}>
              <code>${Table}/${Id}</code>
              <span>
                ${Namespace && `namespace ${Namespace}, `}
                ${formatSize(Bytes)}, expires in ${formatDuration(now, Date.parse(EndsAt))}
              </span>
            </li>`)}
        </ul>
      </details>`}
  `;
}

// Data browses the stored values and files. It uses the same routes as any other caller, and so has no more access.
export class Data extends Component {
  state = {
    table: Object.hasOwn(tables, hashParams().table) ? hashParams().table : "sets",
    prefix: "", namespace: "", after: "", // what to list
    usage: null, items: null, hasMore: false, error: "", viewed: "", confirmation: null, note: "",
  };
  latestRequest = 0;
  pendingRequests = 0;

  componentDidMount() {
    this.load();
    this.timer = setInterval(() => !document.hidden && this.pendingRequests === 0 && this.load(), pollIntervalMs);
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  // pathOf returns the path of an item, or of the list if id is empty.
  pathOf(id, params) {
    const { table, namespace } = this.state;
    const query = new URLSearchParams(Object.entries({ namespace, ...params }).filter(([, value]) => value));
    return `data/${table}${id && `/${encodeURIComponent(id)}`}?${query}`;
  }

  async load() {
    const requestNumber = ++this.latestRequest;
    const { prefix, after } = this.state;
    this.pendingRequests++;
    const [usage, list] = await Promise.allSettled([
      request("GET", "data"), request("GET", this.pathOf("", { details: true, prefix, after, limit: pageSize + 1 })),
    ]);
    this.pendingRequests--;
    if (requestNumber !== this.latestRequest) return;
    if (after && list.value?.length === 0) return this.browse({});
    this.setState({
      usage: usage.value ?? this.state.usage,
      items: list.value?.slice(0, pageSize) ?? [],
      hasMore: list.value?.length > pageSize,
      error: list.reason?.status === 404 ? accessDenied : list.reason?.message ?? "",
    });
  }

  // browse changes what is listed. The old items are removed at once, because their buttons would act on the new list.
  browse(change) {
    this.latestRequest++;
    this.setState({ after: "", items: null, hasMore: false, viewed: "", note: "", ...change }, () => this.load());
  }

  confirmDelete(id) {
    const path = this.pathOf(id);
    const what = `${tables[this.state.table][1]} ${id}`;
    const act = async () => {
      const describe = (error) => (error.status === 412 ? `The ${what} was already gone.` : error.message);
      await report(this, send("DELETE", path, null, { "If-Match": "*" }).then(() => `Deleted ${what}.`, describe));
      this.load();
    };
    this.setState({ confirmation: { text: `Delete ${what}? This cannot be undone.`, yes: "Delete", do: act } });
  }

  renderItem({ id, size, expireAtUtcTicks: ticks }) {
    const { table, viewed, items } = this.state;
    const isViewed = viewed === id;
    return html`
      <tbody key=${id}>
        <tr>
          <th scope="row"><code>${id}</code></th>
          <td class="figure">${size === undefined ? "–" : formatSize(size)}</td>
          <td class="figure">${ticks > 0 ? `in ${formatDuration(this.props.now, ticksToUnixMs(ticks))}` : "never"}</td>
          <td class="buttons">
            ${isAddressable(id) && html`
              <button aria-label=${`View ${id}`} aria-expanded=${String(isViewed)}
                onClick=${() => this.setState({ viewed: isViewed ? "" : id })}>View</button>
              <button aria-label=${`Delete ${id}`} onClick=${() => this.confirmDelete(id)}>Delete…</button>`}
          </td>
        </tr>
        ${isViewed && html`
          <tr class="detail">
            <td colspan="4"><${Preview} path=${this.pathOf(id)} showType=${table === "files"} stamp=${items} /></td>
          </tr>`}
      </tbody>
    `;
  }

  renderList({ table, prefix, items, error }) {
    if (!items?.length) {
      const none = `No ${tables[table][1]}s${prefix && " with this prefix"}.`;
      return html`<p class="quiet">${items ? error || none : "Loading…"}</p>`;
    }
    return html`
      <table class="items">
        <thead>
          <tr>
            <th scope="col">ID</th><th scope="col" class="figure">Size</th><th scope="col" class="figure">Expires</th>
            <th scope="col" class="buttons">Actions</th>
          </tr>
        </thead>
        ${items.map((item) => this.renderItem(item))}
      </table>
    `;
  }

  render({ now }, state) {
    const { table, usage, after, items, hasMore, confirmation, note } = state;
    return html`
      <div class="data card">
        <div class="heading"><h2>Data</h2><${Notice} text=${note} /></div>
        ${usage && html`<${Usage} usage=${usage} now=${now} />`}
        <div class="actions toolbar">
          <span class="actions choice">
            ${Object.entries(tables).map(([name, [title]]) => html`
              <button aria-pressed=${String(name === table)}
                onClick=${() => (go({ table: name }), this.browse({ table: name }))}>${title}</button>`)}
          </span>
          <input type="search" name="prefix" placeholder="ID prefix" aria-label="ID prefix"
            onInput=${(event) => this.browse({ prefix: event.target.value.trim() })} />
          <input name="namespace" placeholder="Namespace" aria-label="Namespace, if not that of SlimFaas"
            onChange=${(event) => this.browse({ namespace: event.target.value.trim() })} />
        </div>
        ${this.renderList(state)}
        <${Pager} after=${after} next=${hasMore && items.at(-1).id} turnTo=${(id) => this.browse({ after: id })} />
        ${confirmation && html`
          <${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
      </div>
    `;
  }
}

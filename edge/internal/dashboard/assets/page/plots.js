import { Component, html } from "./preact-htm.js";
import { columns } from "./columns.js";
import { formatDuration, pluralize } from "./words.js";

// Numbers and times are formatted without Intl, whose first use blocks the main thread for a long time.
const count = (n) => String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ",");
const short = (n) => (n >= 100 ? count(n) : String(Number(n.toPrecision(2))));
const time = (ms) => (ms < 1000 ? `${short(ms)} ms` : `${short(ms / 1000)} s`);

// formatTimeRange formats the period that a column covers.
function formatTimeRange({ from, to }, width) {
  const formatTime = (at) => new Date(at).toTimeString().slice(0, width < 60000 ? 8 : 5);
  return `${width > 60000 ? new Date(from).toDateString().slice(0, 4) : ""}${formatTime(from)} to ${formatTime(to)}`;
}

// The plots, by field name. For a mean, "of" names the count, and the mean is hidden if that count is zero.
const kinds = {
  Calls: { title: "Calls", format: count, sum: true, note: () => "" },
  Errors: {
    title: "Errors", format: count, sum: true,
    note: (c) => (c.Errors && c.Calls ? `${short((100 * c.Errors) / c.Calls)} %` : ""),
  },
  CallMs: { title: "A call took", format: time, of: "Calls", note: (c) => (c.Calls ? "on average" : "no call") },
  Replicas: { title: "Replicas", format: short, joined: true, note: () => "on average" },
  WakeMs: {
    title: "Waking took", format: time, of: "Wakes", note: (c) => (c.Wakes ? pluralize(c.Wakes, "wake", "wakes") : "no wake"),
  },
};

// Plots renders a response of GET /history. The pointer or the arrow keys select one time in all plots.
export class Plots extends Component {
  state = { at: null }; // the selected time

  point(event, all) {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    this.choose(all, Math.floor(((event.clientX - left) / width) * all.length));
  }

  key(event, all, i) {
    const by = {
      ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -10, PageUp: 10, Home: -i, End: all.length,
    }[event.key];
    if (by === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    event.stopPropagation();
    this.choose(all, i + by);
  }

  choose(all, i) {
    const { from } = all[Math.max(all.findIndex((c) => c.steps), Math.min(all.length - 1, i))];
    if (from !== this.state.at) this.setState({ at: from });
  }

  plot(name, { all, width }, chosen) {
    const { past, whose } = this.props;
    const { title, format, note, of, sum, joined } = kinds[name];
    const value = (c) => (of && !c[of] ? "" : format(c[name]));
    const top = Math.max(...all.map((c) => c[name]));
    const gap = joined ? 0 : 0.125;
    const bar = (c, i) =>
      c[name] > 0 ? `M${i + gap} 100v-${Math.max(3, (100 * c[name]) / top).toFixed(1)}h${1 - 2 * gap}V100z` : "";
    const shown = all[chosen] ?? past.Total;
    const i = chosen < 0 ? all.length - 1 : chosen;
    const point = (event) => this.point(event, all);
    const leave = (event) => event.pointerType !== "touch" && this.setState({ at: null });
    return html`
      <div class="plot" data-plot=${name}>
        <p>${title}<br /><strong>${value(shown) || "–"}</strong> <small>${note(shown)}</small></p>
        <div role="slider" tabindex="0" aria-label=${`${title}, ${whose}, over time`}
          aria-valuemin=${all.findIndex((c) => c.steps)} aria-valuemax=${all.length - 1} aria-valuenow=${i}
          aria-valuetext=${[value(all[i]), note(all[i]), formatTimeRange(all[i], width)].filter(Boolean).join(", ")}
          onPointerMove=${point} onPointerDown=${point} onPointerLeave=${leave} onBlur=${leave}
          onKeyDown=${(event) => this.key(event, all, i)}>
          <svg viewBox=${`0 0 ${all.length} 100`} preserveAspectRatio="none" aria-hidden="true">
            ${chosen >= 0 && html`<line x1=${chosen + 0.5} x2=${chosen + 0.5} y2="100" />`}
            <path d=${all.map(bar).join("")} />
            ${chosen >= 0 && html`<path class="chosen" d=${bar(shown, chosen)} />`}
          </svg>
        </div>
        <p class="scale">
          ${chosen >= 0 ? formatTimeRange(shown, width) : top > 0 && `up to ${format(top)}${sum ? ` in ${formatDuration(0, width)}` : ""}`}
        </p>
      </div>
    `;
  }

  render({ past, children }, { at }) {
    const layout = columns(past);
    const chosen = at === null ? -1 : layout.all.findLastIndex((c) => c.from <= at);
    const isPartial = past.Since > past.From + past.Step;
    const span = `The last ${isPartial ? formatDuration(past.Since, past.Now) : past.Range}`;
    return html`
      <div class="range">
        ${children}
        <span>${span}</span>
      </div>
      <div class="plots">${Object.keys(kinds).map((name) => this.plot(name, layout, chosen))}</div>
    `;
  }
}

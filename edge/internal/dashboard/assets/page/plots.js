import { Component, html } from "./preact-htm.js";
import { columns } from "./columns.js";
import { lasts, some } from "./words.js";

// Numbers and times are written without Intl, whose first use is a long task by itself.
const count = (n) => String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ",");
const short = (n) => (n >= 100 ? count(n) : String(Number(n.toPrecision(2))));
const time = (ms) => (ms < 1000 ? `${short(ms)} ms` : `${short(ms / 1000)} s`);

// when a column was.
function when({ from, to }, width) {
  const clock = (at) => new Date(at).toTimeString().slice(0, width < 60000 ? 8 : 5);
  return `${width > 60000 ? new Date(from).toDateString().slice(0, 4) : ""}${clock(from)} to ${clock(to)}`;
}

// kinds of plots, by the name of their figure. A mean says nothing where there is none of what it is the mean of.
const kinds = {
  Calls: { title: "Calls", write: count, sum: true, note: () => "" },
  Errors: {
    title: "Errors", write: count, sum: true,
    note: (c) => (c.Errors && c.Calls ? `${short((100 * c.Errors) / c.Calls)} %` : ""),
  },
  CallMs: { title: "A call took", write: time, of: "Calls", note: (c) => (c.Calls ? "on average" : "no call") },
  Replicas: { title: "Replicas", write: short, joined: true, note: () => "on average" },
  WakeMs: {
    title: "Waking took", write: time, of: "Wakes", note: (c) => (c.Wakes ? some(c.Wakes, "wake", "wakes") : "no wake"),
  },
};

// Plots shows an answer of GET /history. A pointer or the arrow keys choose one moment in all plots.
export class Plots extends Component {
  state = { at: null }; // the chosen moment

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
    const { title, write, note, of, sum, joined } = kinds[name];
    const value = (c) => (of && !c[of] ? "" : write(c[name]));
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
          aria-valuetext=${[value(all[i]), note(all[i]), when(all[i], width)].filter(Boolean).join(", ")}
          onPointerMove=${point} onPointerDown=${point} onPointerLeave=${leave} onBlur=${leave}
          onKeyDown=${(event) => this.key(event, all, i)}>
          <svg viewBox=${`0 0 ${all.length} 100`} preserveAspectRatio="none" aria-hidden="true">
            ${chosen >= 0 && html`<line x1=${chosen + 0.5} x2=${chosen + 0.5} y2="100" />`}
            <path d=${all.map(bar).join("")} />
            ${chosen >= 0 && html`<path class="chosen" d=${bar(shown, chosen)} />`}
          </svg>
        </div>
        <p class="scale">
          ${chosen >= 0 ? when(shown, width) : top > 0 && `up to ${write(top)}${sum ? ` in ${lasts(0, width)}` : ""}`}
        </p>
      </div>
    `;
  }

  render({ past, children }, { at }) {
    const made = columns(past);
    const chosen = at === null ? -1 : made.all.findLastIndex((c) => c.from <= at);
    const young = past.Since > past.From + past.Step;
    const span = `The last ${young ? lasts(past.Since, past.Now) : past.Range}`;
    return html`
      <div class="range">
        ${children}
        <span>${span}</span>
      </div>
      <div class="plots">${Object.keys(kinds).map((name) => this.plot(name, made, chosen))}</div>
    `;
  }
}

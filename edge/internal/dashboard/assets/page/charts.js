import { Component, html } from "./preact-htm.js";
import { formatPeriod, ticks } from "./axis.js";
import { columns } from "./columns.js";
import { formatDecimal, formatDuration, formatLatency } from "./format.js";

const formatTotal = (n) => formatDecimal(Math.round(n));

// durationChart shows percentiles. Where they were not recorded it shows the mean, under that name.
const durationChart = (title, prefix, count, noun) => ({
  title,
  format: formatLatency,
  series(c) {
    if (c[`${prefix}P95Ms`]) return [["p50", c[`${prefix}P50Ms`] ?? 0], ["p95", c[`${prefix}P95Ms`]]];
    return c[count] ? [["mean", c[`${prefix}Ms`]]] : [];
  },
  note(c) {
    const samples = c[`${prefix}Samples`];
    const total = c[count] === 1 ? `1 ${noun}` : `${formatTotal(c[count])} ${noun}s`;
    if (samples > 0 && samples < c[count]) return `${formatTotal(samples)} of ${total}`;
    return c[count] ? total : `no ${noun}s`;
  },
});

// The charts, by field name. series returns the values of a column or of the total, each as [label, value].
const charts = {
  Calls: { title: "Calls", format: formatTotal, isSum: true, series: (c) => [["", c.Calls]], note: () => "" },
  Errors: {
    title: "Errors", about: "5xx or no response", format: formatTotal, isSum: true, series: (c) => [["", c.Errors]],
    note: (c) => (c.Errors && c.Calls ? `${formatDecimal((100 * c.Errors) / c.Calls)}%` : ""),
  },
  CallMs: durationChart("Latency", "Call", "Calls", "call"),
  WakeMs: durationChart("Cold starts", "Wake", "Wakes", "start"),
  Backlog: {
    title: "Backlog", about: "queued calls", format: formatTotal, isLevel: true,
    series: (c) => (c.Backlog >= 0 ? [["", c.Backlog]] : []),
    note: (c) => (c.Backlog >= 0 ? `peak${c.hasGap ? ", partly not recorded" : ""}` : "not recorded"),
  },
  Replicas: {
    title: "Replicas", format: formatDecimal, isLevel: true, series: (c) => [["", c.Replicas]], note: () => "average",
  },
};

// drawSeries returns one path per series. The highest series is drawn first, so that it lies behind the others.
function drawSeries(values, top, gap) {
  const paths = { p95: "", p50: "", mean: "", "": "" };
  values.forEach((column, i) => {
    for (const [label, value] of column) {
      const height = Math.max(3, (100 * value) / top).toFixed(1);
      if (value > 0) paths[label] += `M${i + gap} 100v-${height}h${1 - 2 * gap}V100z`;
    }
  });
  return Object.entries(paths).map(([label, d]) => d && html`<path class=${label} d=${d} />`);
}

// Charts renders a response of GET /history. The pointer, a touch or the arrow keys select one time in all charts.
export class Charts extends Component {
  state = { at: null, active: "" }; // the selected time, and the chart that shows the tooltip

  handlePointer(event, name, all) {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    this.select(name, all, Math.floor(((event.clientX - left) / width) * all.length));
  }

  handleKey(event, name, all, i) {
    const by = {
      ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -10, PageUp: 10, Home: -i, End: all.length,
    }[event.key];
    if (by === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    event.stopPropagation();
    this.select(name, all, i + by);
  }

  select(active, all, i) {
    const { from } = all[Math.max(all.findIndex((c) => c.steps), Math.min(all.length - 1, i))];
    if (from !== this.state.at || active !== this.state.active) this.setState({ at: from, active });
  }

  renderChart(name, { all, width }, selected) {
    const { history, scope } = this.props;
    const { title, about, format, series, note, isSum, isLevel } = charts[name];
    const values = all.map(series);
    // The total's percentiles are estimates, which can exceed the exact value of a column with a single sample.
    const percentiles = series(history.Total).filter(([label]) => label);
    const top = Math.max(0, ...[...values.flat(), ...percentiles].map(([, value]) => value));
    const backlog = history.Backlog ?? [];
    const total = { ...history.Total, Backlog: Math.max(...backlog), hasGap: backlog.some((n) => n < 0) };
    const shown = all[selected] ?? total;
    const i = selected < 0 ? all.length - 1 : selected;
    const valueText = values[i].map(([label, value]) => `${label} ${format(value)}`.trim()).join(", ") || note(all[i]);
    const hasGreyBars = values.some((column) => column[0]?.[0] === "mean") && series(shown)[0]?.[0] !== "mean";
    const point = (event) => this.handlePointer(event, name, all);
    const clear = () => this.state.active === name && this.setState({ at: null, active: "" });
    return html`
      <div class="plot" data-plot=${name}>
        <p>
          <span class="title">${title} <small class="note">${note(shown)}</small></span><br />
          ${series(shown).map(([label, value]) => html`
            <span class="value">${label && html`<small class=${label}>${label}</small> `}
              <strong>${format(value)}</strong></span> `)}
          ${series(shown).length === 0 && html`<strong>–</strong>`}
          ${about && html`<small>${about}</small>`}
        </p>
        <p class="scale">
          ${top > 0 && `max ${format(top)}${isSum ? ` per ${formatDuration(0, width)}` : ""}`}
          ${hasGreyBars && html`<small class="mean">mean</small>`}
        </p>
        <div role="slider" tabindex="0" aria-label=${`${title} of ${scope} over time`}
          aria-valuemin=${all.findIndex((c) => c.steps)} aria-valuemax=${all.length - 1} aria-valuenow=${i}
          aria-valuetext=${`${valueText}, ${formatPeriod(all[i], width)}`}
          onPointerMove=${point} onPointerDown=${point} onBlur=${clear}
          onPointerLeave=${(event) => event.pointerType !== "touch" && clear()}
          onKeyDown=${(event) => this.handleKey(event, name, all, i)}>
          <svg viewBox=${`0 0 ${all.length} 100`} preserveAspectRatio="none" aria-hidden="true">
            ${drawSeries(values, top, isLevel ? 0 : 0.125)}
            ${selected >= 0 && html`<line x1=${selected + 0.5} x2=${selected + 0.5} y2="100" />`}
          </svg>
          ${selected >= 0 && this.state.active === name && html`
            <div class="tooltip" style=${{ "--at": `${(100 * (selected + 0.5)) / all.length}%` }}>
              <time>${formatPeriod(shown, width)}</time> ${valueText}
            </div>`}
        </div>
        <div class="axis" aria-hidden="true">
          ${ticks(all[0].from, all[0].from + all.length * width).map(({ position, label }) => html`
            <span style=${{ left: `${100 * position}%` }}>${label}</span>`)}
        </div>
      </div>
    `;
  }

  render({ history, noCalls }, { at }) {
    const layout = columns(history);
    const selected = at === null ? -1 : layout.all.findLastIndex((c) => c.from <= at);
    const names = Object.keys(charts).filter((name) => !noCalls || name !== "Backlog");
    const rendered = names.map((name) => this.renderChart(name, layout, selected));
    return html`<div class="plots">${rendered}</div>`;
  }
}

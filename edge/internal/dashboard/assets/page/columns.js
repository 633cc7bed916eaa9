// Turns the time steps of GET /history into a readable number of columns.

const minColumns = 18; // a chart shows this many even if the history is shorter
const maxColumns = 60;

// The ranges: their length, and the round column widths to choose from, in seconds.
const ranges = {
  hour: [3600, [10, 20, 30, 60]],
  week: [7 * 86400, [600, 1200, 1800, 3600, 7200, 10800]],
};

const percentiles = ["CallP50Ms", "CallP95Ms", "WakeP50Ms", "WakeP95Ms"];

// columnWidth returns the time in milliseconds that a column should cover, given how much history there is.
export function columnWidth({ Range, Since, Now }) {
  const [length, widths] = ranges[Range];
  const seconds = Math.min(length, (Now - Since) / 1000);
  return 1000 * widths.find((width) => seconds / width <= maxColumns);
}

// columns starts at the first step with data. Columns are aligned to round times, so that their values stay stable
// as time passes. The queue normally sends one step per column. If its steps are narrower, their counts
// and means are merged here. Percentiles cannot be merged, so such columns have none.
export function columns(history) {
  const { From, Step, Since, Now } = history;
  const steps = history.Calls.length;
  const width = Math.max(Step, columnWidth(history));
  const firstKnown = Math.min(steps - 1, Math.max(0, Math.floor((Since - From) / Step)));
  const first = Math.max(0, Math.min(firstKnown, steps - minColumns));
  const all = [];
  for (let i = first; i < steps; i++) {
    const from = From + i * Step;
    if (i === first || from % width < Step) {
      all.push({ from, steps: 0, Calls: 0, Errors: 0, CallMs: 0, Replicas: 0, Wakes: 0, WakeMs: 0 });
    }
    const c = all.at(-1);
    c.to = Math.min(Now, from + Step);
    if (i < firstKnown) continue;
    c.steps++;
    for (const name of ["Calls", "Errors", "Replicas", "Wakes"]) c[name] += history[name][i];
    if (from + Step > history.BacklogSince) c.Backlog = Math.max(c.Backlog ?? 0, history.Backlog[i]);
    c.CallMs += history.CallMs[i] * history.Calls[i];
    c.WakeMs += history.WakeMs[i] * history.Wakes[i];
    if (width === Step) for (const name of percentiles) c[name] = history[name]?.[i];
  }
  for (const c of all) {
    c.CallMs /= c.Calls || 1;
    c.WakeMs /= c.Wakes || 1;
    c.Replicas /= c.steps || 1;
  }
  return { all, width };
}

// Aggregates the time steps of GET /history into a readable number of columns.

const minSteps = 18; // a plot shows this many steps even if the history is shorter
const maxColumns = 60;
const widths = [1, 2, 3, 6, 12, 18]; // steps per column; each gives a round duration in both ranges

// columns starts at the first step with data. Columns are aligned to round times, so that their values stay stable
// as time passes.
export function columns(past) {
  const { From, Step, Since, Now } = past;
  const steps = past.Calls.length;
  const known = Math.min(steps - 1, Math.max(0, Math.floor((Since - From) / Step)));
  const first = Math.min(known, steps - minSteps);
  const width = Step * (widths.find((n) => (steps - first) / n <= maxColumns) ?? widths.at(-1));
  const all = [];
  for (let i = first; i < steps; i++) {
    const from = From + i * Step;
    if (i === first || from % width < Step) {
      all.push({ from, steps: 0, Calls: 0, Errors: 0, CallMs: 0, Replicas: 0, Wakes: 0, WakeMs: 0 });
    }
    const c = all.at(-1);
    c.to = Math.min(Now, from + Step);
    if (i < known) continue;
    c.steps++;
    for (const name of ["Calls", "Errors", "Replicas", "Wakes"]) c[name] += past[name][i];
    c.CallMs += past.CallMs[i] * past.Calls[i];
    c.WakeMs += past.WakeMs[i] * past.Wakes[i];
  }
  for (const c of all) {
    c.CallMs /= c.Calls || 1;
    c.WakeMs /= c.Wakes || 1;
    c.Replicas /= c.steps || 1;
  }
  return { all, width };
}

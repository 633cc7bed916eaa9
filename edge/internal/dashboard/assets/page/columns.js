// The steps of GET /history, put together into as many columns as an eye can tell apart.

const fewest = 18; // steps that a plot shows, however young the history is
const most = 60; // columns
const widths = [1, 2, 3, 6, 12, 18]; // steps of a column: each is a round time in both ranges

// columns begin where something is known, at round times, so that a column keeps its figures while time passes.
export function columns(past) {
  const { From, Step, Since, Now } = past;
  const steps = past.Calls.length;
  const known = Math.min(steps - 1, Math.max(0, Math.floor((Since - From) / Step)));
  const first = Math.min(known, steps - fewest);
  const width = Step * (widths.find((n) => (steps - first) / n <= most) ?? widths.at(-1));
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

// Formatting helpers and the sentences that the dashboard shows.

// States that need attention sort first.
const stateOrder = ["Broken", "Crashing", "Starting", "Draining", "Ready", "Asleep"];

export const rank = (f) => (needsAttention(f) ? -9 : 0) + stateOrder.indexOf(f.State);
export const needsAttention = (f) => Boolean(f.Trouble);
export const awake = (f) => f.State !== "Asleep" && f.State !== "Broken";

export const calls = (n) => pluralize(n, "call", "calls");

// formatDuration formats the time between two timestamps in milliseconds.
export function formatDuration(from, to) {
  const seconds = Math.max(0, Math.round((to - from) / 1000));
  if (seconds >= 172800) return `${Math.round(seconds / 86400)} days`;
  if (seconds >= 5400) return `${Math.round(seconds / 3600)} h`;
  return seconds >= 90 ? `${Math.round(seconds / 60)} min` : `${seconds} s`;
}

// formatTime formats a timestamp, with the date unless it is today.
export function formatTime(moment) {
  const at = new Date(moment);
  return at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString() : at.toLocaleString();
}

// milliseconds formats a duration, in seconds from 100 ms upward.
export const milliseconds = (ms) => (ms < 100 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(ms < 10000 ? 1 : 0)} s`);

export const bytes = (n) => (n < 10000 ? `${n} bytes` : `${Math.round(n / 1024)} KiB`);

// escapeBidi makes bidirectional control characters visible. They can make gnp.exe read as exe.png.
export const escapeBidi = (text) => text.replace(/\p{Bidi_Control}/gu, (mark) => `\\u${mark.codePointAt(0).toString(16).padStart(4, "0")}`);

export const pluralize = (n, one, many) => (n === 1 ? `1 ${one}` : `${n} ${many}`);

// headline returns the page's status line: the most severe health issue as worst, and the others as also.
export function headline(seen) {
  const { live, system, functions, issues, lost } = seen;
  if (!live && !system) {
    return lost
      ? { tone: "bad", text: "No word from the edge.", more: "It is away, or it does not take you for an operator: open this page as localhost or by its address." }
      : { tone: "idle", text: "Connecting …", more: "" };
  }
  if (!live) return { tone: "bad", text: "No word from the edge.", more: "What you see is old. The page goes on by itself when the edge is back." };
  const [worst, ...also] = issues;
  if (worst) return { tone: worst.Tone, text: worst.Text, worst, also };
  if (!system.Asked) return { tone: "idle", text: "Asking the queue …", more: "" }; // it may report issues
  if (functions.size === 0) {
    const more = "Run `slimfaas up` in the folder of an application. " +
      'Or set `SlimFaas/Function: "true"`, as a label in Docker or as an annotation in Kubernetes.';
    return { tone: "good", text: "There is no function yet.", more };
  }
  const up = [...functions.values()].filter(awake).length;
  return { tone: "good", text: "All is well.", more: `${pluralize(up, "function is", "functions are")} awake, ${functions.size - up} asleep.` };
}

// componentSummary describes the edges, queue nodes and scaler, for the footer.
export function componentSummary(system) {
  const parts = [pluralize(system.Edges, "edge", "edges")];
  if (system.Nodes) parts.push(pluralize(system.Nodes, "queue node", "queue nodes") + (system.Queue ? `, ${system.Queue} leads` : ", none leads"));
  parts.push(system.Scaler ? `${system.Scaler} scales` : "no scaler leads");
  return parts;
}

// next describes what the function will do if it gets no more calls.
export function next(f, now) {
  if (f.SleepsAt) return `sleeps in ${formatDuration(now, f.SleepsAt)}`;
  return f.Takes ? `starts usually take ${formatDuration(0, Math.max(1000, f.Takes))}` : "";
}

// issueOf returns a function's most severe issue. Functions with the same kind of issue share one entry.
export const issueOf = (f, issues) =>
  issues.find((t) => t.Kind === f.Trouble && (t.Function ?? f.Name) === f.Name);

// alarms returns a row's warnings: the most severe issue without the function's name, and the dead letters.
export function alarms({ Name, Trouble, TroubleText: text = "", Dead }) {
  const worst = (text.startsWith(`${Name} `) ? text.slice(Name.length + 1) : text).replace(/\.$/, "");
  return [Trouble !== "dead-letters" && worst, Dead > 0 && `${calls(Dead)} failed for good`].filter(Boolean);
}

// why returns the reason for a function's state, without what the row already shows.
export function why(f) {
  if (f.Idle) return f.SleepsAt ? "" : f.Calls ? "it is called" : "it was called of late";
  return f.Why.replace(/^it sleeps: /, "");
}

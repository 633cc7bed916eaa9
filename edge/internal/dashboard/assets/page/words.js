// What the page says in sentences.

// order of states: what needs a person comes first.
const order = ["Broken", "Crashing", "Starting", "Draining", "Ready", "Asleep"];

export const rank = (f) => (needsPerson(f) ? -9 : 0) + order.indexOf(f.State);
export const needsPerson = (f) => Boolean(f.Trouble);
export const awake = (f) => f.State !== "Asleep" && f.State !== "Broken";

export const calls = (n) => some(n, "call", "calls");

// lasts is the time between two moments.
export function lasts(from, to) {
  const seconds = Math.max(0, Math.round((to - from) / 1000));
  if (seconds >= 172800) return `${Math.round(seconds / 86400)} days`;
  if (seconds >= 5400) return `${Math.round(seconds / 3600)} h`;
  return seconds >= 90 ? `${Math.round(seconds / 60)} min` : `${seconds} s`;
}

// clock is a moment as people read it: its time, and the day if it is not today.
export function clock(moment) {
  const at = new Date(moment);
  return at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString() : at.toLocaleString();
}

// milliseconds are shown as seconds from the tenth part of one on.
export const milliseconds = (ms) => (ms < 100 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(ms < 10000 ? 1 : 0)} s`);

export const bytes = (n) => (n < 10000 ? `${n} bytes` : `${Math.round(n / 1024)} KiB`);

// plainly shows marks that turn the direction of writing, under which gnp.exe reads as exe.png.
export const plainly = (text) => text.replace(/\p{Bidi_Control}/gu, (mark) => `\\u${mark.codePointAt(0).toString(16).padStart(4, "0")}`);

export const some = (n, one, many) => (n === 1 ? `1 ${one}` : `${n} ${many}`);

// headline says that all is well, or what is not: the edge's worst trouble, and the others in also.
export function headline(seen) {
  const { live, system, functions, troubles, lost } = seen;
  if (!live && !system) {
    return lost
      ? { tone: "bad", text: "No word from the edge.", more: "It is away, or it does not take you for an operator: open this page as localhost or by its address." }
      : { tone: "idle", text: "Connecting …", more: "" };
  }
  if (!live) return { tone: "bad", text: "No word from the edge.", more: "What you see is old. The page goes on by itself when the edge is back." };
  const [worst, ...also] = troubles;
  if (worst) return { tone: worst.Tone, text: worst.Text, worst, also };
  if (!system.Asked) return { tone: "idle", text: "Asking the queue …", more: "" }; // it may know of troubles
  if (functions.size === 0) {
    const more = "Run `slimfaas up` in the folder of an application. " +
      'Or set `SlimFaas/Function: "true"`, as a label in Docker or as an annotation in Kubernetes.';
    return { tone: "good", text: "There is no function yet.", more };
  }
  const up = [...functions.values()].filter(awake).length;
  return { tone: "good", text: "All is well.", more: `${some(up, "function is", "functions are")} awake, ${functions.size - up} asleep.` };
}

// who does the work.
export function crew(system) {
  const parts = [some(system.Edges, "edge", "edges")];
  if (system.Nodes) parts.push(some(system.Nodes, "queue node", "queue nodes") + (system.Queue ? `, ${system.Queue} leads` : ", none leads"));
  parts.push(system.Scaler ? `${system.Scaler} scales` : "no scaler leads");
  return parts;
}

// next is what comes if nothing happens.
export function next(f, now) {
  if (f.SleepsAt) return `sleeps in ${lasts(now, f.SleepsAt)}`;
  return f.Takes ? `starts usually take ${lasts(0, Math.max(1000, f.Takes))}` : "";
}

// troubleOf a function is its worst one. Many functions with one kind of trouble share an entry.
export const troubleOf = (f, troubles) =>
  troubles.find((t) => t.Kind === f.Trouble && (t.Function ?? f.Name) === f.Name);

// alarms of a row: the worst trouble, without the name that begins the row, and the calls that failed for good.
export function alarms({ Name, Trouble, TroubleText: text = "", Dead }) {
  const worst = (text.startsWith(`${Name} `) ? text.slice(Name.length + 1) : text).replace(/\.$/, "");
  return [Trouble !== "dead-letters" && worst, Dead > 0 && `${calls(Dead)} failed for good`].filter(Boolean);
}

// why, without what the state and what comes next say already.
export function why(f) {
  if (f.Idle) return f.SleepsAt ? "" : f.Calls ? "it is called" : "it was called of late";
  return f.Why.replace(/^it sleeps: /, "");
}

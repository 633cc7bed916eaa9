// Describes the state of a function, given its row in the edge's event stream.

import { formatDuration, pluralize } from "./format.js";

// States that need attention sort first.
const stateOrder = ["Broken", "Crashing", "Starting", "Draining", "Ready", "Asleep"];

// isCrashing is also true during the starts between the crashes. A start that times out is no crash.
export const isCrashing = (f) => f.State === "Crashing" ||
  (f.State === "Starting" && f.Trouble === "crashing" && f.LastFailedStart?.Cause !== "StartTimeout");
export const phaseOf = (f) => (isCrashing(f) ? "Crashing" : f.State);
export const needsAttention = (f) => Boolean(f.Trouble || f.Warning || f.LastFailedStart);
export const rank = (f) => (f.Trouble ? -20 : needsAttention(f) ? -10 : 0) + stateOrder.indexOf(phaseOf(f));
export const isAwake = (f) => f.State !== "Asleep" && f.State !== "Broken";
export const stateOf = (f) => {
  if (f.State !== "Asleep") return phaseOf(f);
  return f.Paused ? "Paused" : f.Stopped ? "Stopped" : "Asleep";
};

// describeNext describes what the function will do if it gets no more calls.
export function describeNext(f, now) {
  if (f.SleepsAt) return `sleeps in ${formatDuration(now, f.SleepsAt)}`;
  if (f.Trouble === "crashing") return "";
  return f.Takes ? `usually starts in ${formatDuration(0, Math.max(1000, f.Takes))}` : "";
}

// issueOf returns a function's most severe issue. Functions with the same problem share one entry.
export const issueOf = (f, issues) =>
  issues.find((issue) => issue.Kind === f.Trouble && issue.Function === f.Name) ??
  issues.find((issue) => issue.Kind === f.Trouble && !issue.Function);

// failedStartOf returns a function's last failed start, unless it is reported as crashing anyway.
export const failedStartOf = (f) => (f.Trouble === "crashing" ? undefined : f.LastFailedStart);

// alertsOf returns a row's alerts: the most severe issue without the function's name, the last failed start, the dead
// letters, and the first warning about its annotations. It omits an issue that only repeats the state.
export function alertsOf(f) {
  const { Name, Trouble, TroubleText: text = "", Dead, Warning } = f;
  const worst = (text.startsWith(`${Name} `) ? text.slice(Name.length + 1) : text).replace(/^(is|has) |\.$/g, "");
  const isRedundant = Trouble === "dead-letters" || (Trouble === "crashing" && isCrashing(f));
  const failure = failedStartOf(f) && `last start failed (${f.LastFailedStart.Cause})`;
  return [!isRedundant && worst, failure, Dead > 0 && pluralize(Dead, "dead letter"), Warning].filter(Boolean);
}

// describeReason returns the reason for a function's state, without what the row already shows.
export function describeReason(f) {
  if (f.Connections > 0 && f.State === "Ready") return pluralize(f.Connections, "open TCP connection");
  if (f.Streams > 0 && f.State === "Ready") return `kept awake by ${pluralize(f.Streams, "open stream")}`;
  if (isCrashing(f)) return [f.State === "Starting" && "trying again", !f.Idle && f.Why].filter(Boolean).join(", ");
  if (f.Idle) return f.SleepsAt ? "" : f.Calls ? "serving requests" : "recently active";
  return f.Why;
}

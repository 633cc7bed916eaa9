import { html } from "./preact-htm.js";
import { formatSeconds } from "./format.js";
import { hashLink } from "./links.js";

const code = (text) => text && html`<code>${text}</code>`;
const visibility = (isPrivate) => (isPrivate ? "private" : "public");
const join = (...parts) => parts.filter(Boolean).join(", ");
const describeLimit = (total, perReplica) =>
  join(total && `${total} in total`, perReplica && `${perReplica} per replica`);

// describePort returns an edge port as its callers know it, with the external callers that it admits.
function describePort({ Port, Service, Protocol, AllowFrom, AllowNamespace, OpenOn }) {
  const notes = join(
    AllowNamespace && "admits its namespace",
    AllowFrom && `exposed to ${AllowFrom.join(" ")}`,
    OpenOn.length === 0 && "not open",
  );
  return `${Service ?? Port}/${Protocol}${notes && ` (${notes})`}`;
}

const dueTime = (at) => at.slice(0, 16).replace("T", " ");

function describeSchedule({ Method, Path, Schedule, TimeZone, NextAt, Problem, Last }) {
  const result = Last && join(Last.State, Last.LastError ?? Last.LastStatus);
  // The queue soon forgets a call that has succeeded or was cancelled.
  const link = Last && !/Succeeded|Cancelled/.test(Last.State) && html`<a href=${hashLink({ c: Last.Id })}>${result}</a>`;
  return html`${code(`${Method} ${Path}`)} at ${code(Schedule)}
    ${NextAt && html`<div>Next: ${dueTime(NextAt)} ${TimeZone}</div>`}
    ${Last && html`<div>Last: ${link || result} (${dueTime(Last.DueAt)})</div>`}
    <div>${Problem}</div>`;
}

// listSettings returns the rows to show, each as [title, value, the annotation that sets it]. s is the edge's view
// of the function's annotations, and explanation the scaler's, which may be missing.
function listSettings(s, explanation, noCalls) {
  const delays = s.RetryDelaysSeconds ?? [];
  const busy = s.BusyStatuses ?? [];
  const failures = (s.RetryStatuses ?? []).filter((status) => !busy.includes(status));
  const retryStatuses = (failures.length > 0 ? ` on status ${failures.join(", ")}` : "") +
    (busy.length > 0 ? `; ${busy.join(", ")} means busy and uses no attempt` : "");
  const pathRules = (s.PathRules ?? []).map((rule) => `${rule.Path} is ${visibility(rule.Private)}`);
  return [
    ["Image", code(explanation?.Images?.join(", "))],
    ["Command", code(explanation?.Command)],
    ["Listens on", explanation?.Ports?.map(describePort).join(", "), "Listen"],
    ["Port", explanation?.Port || s.Port, "Port"],
    ["Health check", code(s.HealthPath), "Health"],
    ["Idle timeout", formatSeconds(s.IdleTimeoutSeconds), "IdleTimeout"],
    ...(explanation?.Schedules ?? []).map((entry) => ["Scheduled call", describeSchedule(entry), "Schedules"]),
    ["Idle check", code(explanation?.IdleCheck?.Rule), "IdleCheck"],
    ["Stream idle timeout", s.StreamIdleTimeoutSeconds ? formatSeconds(s.StreamIdleTimeoutSeconds) : "none",
      "StreamIdleTimeout"],
    ["Dependencies", s.DependsOn?.join(", ") ?? "none", "DependsOn"],
    ["Minimum replicas", s.ReplicasMin || "0 (sleeps when idle)", "ReplicasMin"],
    ["Replicas at start", s.ReplicasAtStart, "ReplicasAtStart"],
    ["Maximum replicas", s.ReplicasMax, "Scale"],
    ["Scaled by", explanation?.ScaledBy],
    ["Timeouts", `sync ${formatSeconds(s.SyncTimeoutSeconds)}, async ${formatSeconds(s.AsyncTimeoutSeconds)}`,
      "Configuration"],
    ["Async retries", delays.length ? `after ${delays.map(formatSeconds).join(", ")}${retryStatuses}` : "none",
      "Configuration"],
    ["Async concurrency", describeLimit(s.AsyncConcurrency, s.AsyncConcurrencyPerReplica), "NumberParallelRequest"],
    ["Async rate limit", s.RateLimit, "Configuration"],
    ["Sync concurrency", describeLimit(s.SyncConcurrency, s.SyncConcurrencyPerReplica), "NumberParallelRequestSync"],
    ["Visibility", join(visibility(s.Private), ...pathRules, s.RequireKey && "API key required"), "DefaultVisibility"],
    ["Hosts", s.Hosts?.join(", "), "Host"],
  ].filter(([title, value]) => value && !(noCalls && /^(Async|Timeouts)/.test(title)));
}

// Configuration shows a function's effective settings, including defaults.
export function Configuration({ settings, explanation, noCalls }) {
  return html`
    <div>
      <div class="heading"><h2>Configuration</h2></div>
      ${settings
        ? html`
          <dl class="settings">
            ${listSettings(settings, explanation, noCalls).map(([title, value, annotation]) => html`
              <dt title=${annotation && `SlimFaas/${annotation}`}>${title}</dt><dd>${value}</dd>`)}
          </dl>`
        : html`<p class="quiet">Loading…</p>`}
    </div>
  `;
}

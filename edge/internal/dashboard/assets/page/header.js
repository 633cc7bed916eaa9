// The top of the page: the health of the installation.

import { html } from "./preact-htm.js";
import { pluralize } from "./format.js";
import { callIDPattern, callLink, callsLink, hashLink } from "./links.js";
import { isAwake, stateOf } from "./status.js";

const disconnected = "Disconnected from the edge.";

// summarizeWarnings returns the functions' annotation warnings as a list of at most one issue.
function summarizeWarnings(all) {
  const warned = all.filter((f) => f.Warning);
  if (warned.length === 0) return [];
  const [{ Name, Warning }] = warned;
  const subject = warned.length === 1 ? `${Name} has` : `${warned.length} functions have`;
  return [{
    Kind: "warning", Tone: "warn", Function: Name, Text: `${subject} a configuration warning.`,
    Why: `${Name}: ${Warning}`, Do: "",
  }];
}

// summarizeHealth returns the page's status line: the most severe health issue as worst, and the rest as others.
export function summarizeHealth({ live, system, functions, issues, lost }) {
  if (!live && !system) {
    const detail = "The edge is down, or you are not an operator. Open this page through localhost or an IP address.";
    return lost ? { tone: "bad", text: disconnected, detail } : { tone: "idle", text: "Connecting…", detail: "" };
  }
  if (!live) return { tone: "bad", text: disconnected, detail: "The data below is out of date. Reconnecting…" };
  const all = [...functions.values()];
  const [worst, ...others] = [...issues, ...summarizeWarnings(all)];
  if (worst) return { tone: worst.Tone, text: worst.Text, worst, others };
  if (!system.Asked) return { tone: "idle", text: "Checking the queue…", detail: "" }; // it may report issues
  if (functions.size === 0) {
    const detail = "Run `slimfaas up` in an application's directory, " +
      'or set `SlimFaas/Function: "true"` as a Docker label or a Kubernetes annotation.';
    return { tone: "good", text: "No functions yet.", detail };
  }
  const awake = all.filter(isAwake).length;
  const paused = all.filter((f) => f.Paused && !isAwake(f));
  const backlog = paused.reduce((n, f) => n + (f.Queued ?? 0), 0);
  const stopped = all.filter((f) => stateOf(f) === "Stopped").length;
  const detail = `${pluralize(awake, "function")} awake, ${all.length - awake - stopped - paused.length} asleep` +
    (stopped ? `, ${stopped} stopped` : "") +
    (paused.length ? `, ${paused.length} paused` : "") +
    (backlog ? ` with ${pluralize(backlog, "queued call")}.` : ".");
  return { tone: "good", text: "No problems detected.", detail };
}

// renderBackticks renders text between backticks as code.
export const renderBackticks = (text) =>
  text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));

// renderCause renders the cause of a health issue. That of a blocked key names a call.
export const renderCause = ({ Kind, Why }) => (Kind === "key-blocked"
  ? Why.split(callIDPattern).map((part, i) => (i % 2 ? callLink(part) : part))
  : renderBackticks(Why));

// The issues that the Calls tab resolves: the state to show, and the advice that replaces the commands.
const callIssues = {
  "key-blocked": ["", "If the oldest call fails, fix the cause and retry it."],
  "dead-letters": ["Dead", "Fix the cause, and then redrive the calls."],
  stuck: [""],
};

// renderAdvice renders a health issue's cause and remedy, with a link to its function or job. A function's cause is
// cut to a few lines, because its details show all of it.
function renderAdvice({ Kind, Why, Do, Function: f, Job: job }) {
  const [state, advice = Do] = callIssues[Kind] ?? [];
  const showCalls = state !== undefined && html`<a class="button" href=${callsLink(f, state)}>Show calls</a> `;
  const to = f ? { tab: "", job: "", f, c: "", find: "", view: "" } : { tab: "jobs", job };
  const reveal = () =>
    document.querySelector(`section[aria-label="${CSS.escape(f)}"]`)?.closest("tbody").scrollIntoView();
  const link = (f || job) && html`<a href=${hashLink(to)} onClick=${reveal}>Show ${f || job}</a>`;
  return html`
    <span class=${f ? "cause" : ""}>${renderCause({ Kind, Why })}</span>
    <span class="remedy">${renderBackticks(advice)} ${showCalls}${link}</span>
  `;
}

// BriefHeader is the header of the other tabs. It takes one line, and leaves the rest to Overview.
export function BriefHeader({ tone, text, worst, others }) {
  const details = hashLink({ tab: "", job: "", jobs: "", c: "" });
  return html`
    <header class=${`${tone} brief`}>
      <div role="status"><h1 title=${text}><i></i>${text}</h1></div>
      ${worst && html`<a href=${details}>${others.length > 0 ? `${others.length + 1} problems` : "Details"}</a>`}
    </header>
  `;
}

// Header shows the most severe issue in full. The others share one line, so that the list stays on the first screen.
export function Header({ tone, text, detail, worst, others = [], notes }) {
  return html`
    <header class=${tone}>
      <div role="status"><h1><i></i>${text}</h1></div>
      <p>${worst ? renderAdvice(worst) : renderBackticks(detail)}</p>
      ${others.length > 0 && html`
        <details class="others">
          <summary>
            <strong>${pluralize(others.length, "more problem")}:</strong>${" "}
            <span>${others.map((issue) => issue.Text).join(" ")}</span>
          </summary>
          ${others.map((issue) => html`
            <p key=${`${issue.Kind} ${issue.Function} ${issue.Job}`} data-tone=${issue.Tone}>
              <strong class="problem">${issue.Text}</strong> ${renderAdvice(issue)}
            </p>`)}
        </details>`}
      ${notes.length > 0 && html`
        <p class="note">
          Note: ${notes[0].Text} ${notes[0].Why}${" "}
          ${notes[0].Kind === "stream-unread" ? html`<a href=${hashLink({ tab: "streams" })}>Show streams</a>` : notes[0].Do}
        </p>`}
    </header>
  `;
}

import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { Polled } from "./calltable.js";
import { formatDuration, formatLatency, formatTime, ticksToUnixMs } from "./format.js";
import { hashLink } from "./links.js";
import { Logs } from "./logs.js";
import { Notice, report } from "./notice.js";

const pollIntervalMs = 2000;
const pageSize = 10; // runs shown at first, and added by each click on "more"

const formatRunTime = (ms) => (ms < 10000 ? formatLatency(Math.max(0, ms)) : formatDuration(0, ms));
const describeSchedule = (s) => html`<code>${s.Schedule}</code> ${s.TimeZone ?? "UTC"}`;
const nextRunOf = (s) => (!s.Problem && s.NextExecutionTimestamp * 1000) || Infinity;
const isUnfinished = (run) => ["Queued", "Pending", "Running"].includes(run.Status);

const describeReason = (run) => run?.Reason && run.Reason !== "cancelled" && `: ${run.Reason}`;

// splitArguments splits text at spaces. As in a shell, quotes keep words together.
const splitArguments = (text) =>
  (text.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []).map((word) => word.replace(/"([^"]*)"|'([^']*)'/g, "$1$2"));

// orderRuns moves the next queued runs, which the API lists last, before the finished ones.
function orderRuns(runs) {
  const next = runs.filter((run) => run.PositionInQueue >= 0).slice(0, pageSize / 2);
  const others = runs.filter((run) => !next.includes(run));
  const active = others.filter((run) => isUnfinished(run) && run.PositionInQueue < 0);
  return [...active, ...next, ...others.filter((run) => !active.includes(run))];
}

const problemsOf = (job) => [
  job.ConsecutiveFailures > 1 && `failed ${job.ConsecutiveFailures} times in a row`, job.ScheduleFailure,
  ...(job.Problems ?? []), ...new Set(job.Schedules.map((s) => s.Problem)),
].filter(Boolean);

// stateOf returns a job's state, and the state of a function whose colour it has. Like the headline and
// `slimfaas doctor`, it counts a job as failing only if one of its schedules is.
function stateOf(job) {
  const isRunning = job.RunningJobs.some((run) => run.Status === "Running");
  if (job.ScheduleFailure && !isRunning) return ["Failing", "crashing"];
  if (job.RunningJobs.length > 0) return ["Running", "starting"];
  return job.QueueLength > 0 ? ["Queued", "draining"] : ["Idle", "asleep"];
}

// WaitReason says why a job's oldest queued run does not start.
class WaitReason extends Polled {
  pauseFactor = 50; // many jobs may have queued runs

  async load() {
    return { explanation: await request("GET", `explain/job/${this.props.name}`) };
  }

  render({ functions }, { explanation }) {
    const reason = explanation?.Runs.find((run) => run.State === "Queued")?.Why;
    const paused = explanation?.Awaited.filter((name) => functions.get(name)?.Paused);
    return reason && `Next run: ${[reason, ...paused.map((name) => `${name} is paused`)].join("; ")} · `;
  }
}

function Row({ job, isOpen, functions, now, start }) {
  const { Name, Schedules, LastRun: last } = job;
  const [state, colour] = stateOf(job);
  const next = Math.min(...Schedules.map(nextRunOf));
  const endedAt = Date.parse(last?.FinishedAt);
  return html`
    <tr class=${colour}>
      <th scope="row">
        <a href=${hashLink({ tab: "jobs", job: isOpen ? "" : Name })} data-name=${Name}
          aria-expanded=${String(isOpen)}>${Name}</a>
      </th>
      <td class="state"><i></i>${state}</td>
      <td class="why">
        <span class="wrapped">
          ${problemsOf(job).map((text) => html`<b>${text}</b> · `)}
          ${job.QueueLength > 0 && html`<${WaitReason} name=${Name} functions=${functions} />`}
          ${last ? `${last.State} ${formatDuration(endedAt, now)} ago` : "No recent run"}
          ${describeReason(last)}
        </span>
      </td>
      <td data-label="Duration">${last?.StartedAt && formatRunTime(endedAt - Date.parse(last.StartedAt))}</td>
      <td data-label="Schedule">
        ${Schedules.length > 0 && describeSchedule(Schedules[0])}
        ${Schedules.length > 1 && ` and ${Schedules.length - 1} more`}
      </td>
      <td data-label="Next run">${next < Infinity && `in ${formatDuration(now, next)}`}</td>
      <td class="buttons"><button aria-label=${`Run now: ${Name}`} onClick=${() => start([])}>Run now</button></td>
    </tr>
  `;
}

// JobDetails shows a job's runs and schedules, and the logs of the selected run, which is at first the newest.
class JobDetails extends Component {
  state = { shown: pageSize };

  // cancel cancels a run. A second click would only hide the outcome of the first.
  async cancel(run, path) {
    if (this.cancelledID === run.Id) return;
    this.cancelledID = run.Id;
    await this.props.act(request("POST", `${path}/cancel`).then(() => `Asked to cancel ${run.Name}.`, (error) => {
      this.cancelledID = "";
      return error.status === 409 ? `Already finished: ${run.Name} was not cancelled.` : error.message;
    }));
  }

  render({ job, runs, selectedID, select, start }, { shown }) {
    const selected = runs?.find((r) => r.Id === selectedID) ?? runs?.[0];
    const pathOf = (r) => `job/${job.Name}/${r.Id}`;
    const startWithArguments = () => start(splitArguments(this.base.querySelector("input").value));
    return html`
      <section class="card" aria-label=${job.Name}>
        <p class="actions">
          <input name="arguments" class="path" placeholder="Arguments" aria-label="Arguments, separated by spaces"
            onKeyDown=${({ key }) => key === "Enter" && startWithArguments()} />
          <button onClick=${startWithArguments}>Run with arguments</button>
          <span class="quiet">${job.RunningJobs.length} running, ${job.QueueLength} queued</span>
        </p>
        ${job.Problems?.map((text) => html`<p class="problem">${text}</p>`)}
        <div class="diagnosis">
          ${selected && html`
            <${Logs} key=${selected.Id} name=${selected.Name} run=${pathOf(selected)} stamp=${selected.Status}
              asleep=${!isUnfinished(selected)} />`}
          <div>
            <div class="heading"><h2>Runs</h2></div>
            ${!selected && html`<p class="quiet">${runs ? "No runs yet." : "Loading…"}</p>`}
            <ul class="lines">
              ${runs?.slice(0, shown).map((r) => html`
                <li key=${r.Id} class=${r.Status === "Failed" ? "bad" : ""}>
                  <time>${formatTime(ticksToUnixMs(Math.max(r.StartTimestamp, r.InQueueTimestamp)))}</time>
                  <span>
                    <code>${r.Name}</code> ${r.Status}
                    ${r.EndTimestamp && r.StartTimestamp > 0 &&
                      ` after ${formatRunTime((r.EndTimestamp - r.StartTimestamp) / 1e4)}`}
                    ${describeReason(r)}
                  </span>
                  ${isUnfinished(r) && html`
                    <button onClick=${() => this.cancel(r, pathOf(r))}>Cancel run</button>`}
                  <button aria-pressed=${String(r === selected)} onClick=${() => select(r.Id)}>Logs</button>
                </li>`)}
            </ul>
            ${runs?.length > shown && html`
              <p class="pager">
                <button onClick=${() => this.setState({ shown: shown + pageSize })}>Show more</button>
              </p>`}
            ${job.Schedules.length > 0 && html`<h2>Schedules</h2>`}
            ${job.Schedules.map((s) => html`
              <p>
                ${describeSchedule(s)}:${" "}
                ${nextRunOf(s) < Infinity ? `next run at ${formatTime(nextRunOf(s))}` : s.Problem || "no upcoming run"}
              </p>`)}
          </div>
        </div>
      </section>
    `;
  }
}

// Jobs lists the jobs. The one named by the job prop is expanded.
export class Jobs extends Component {
  state = { jobs: [], runs: {}, selectedID: "", listNote: "Loading…", note: "" };

  componentDidMount() {
    this.timer = setInterval(() => !document.hidden && this.load(), pollIntervalMs);
    this.load();
  }

  componentDidUpdate({ job }) {
    if (job !== this.props.job) this.setState({ selectedID: "" }, () => this.load());
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    const { job } = this.props;
    try {
      const jobs = await request("GET", "jobs/status");
      const list = jobs.some((j) => j.Name === job) ? orderRuns(await request("GET", `job/${job}`)) : null;
      if (job !== this.props.job || !this.base) return;
      this.setState({ jobs, runs: { job, list }, listNote: jobs.length ? "" : "No jobs are defined." });
    } catch (error) {
      this.setState({ listNote: error.message });
    }
  }

  // act shows the outcome of an action, a promise of its text, and reloads the list.
  act = async (outcome) => {
    await report(this, outcome);
    this.load();
  };

  // start queues a run, and selects it if its job is expanded.
  async start(name, Args) {
    const { Id } = await request("POST", `job/${name}`, Args.length ? { Args } : {});
    if (name === this.props.job) this.setState({ selectedID: Id });
    return `Queued a run of ${name}.`;
  }

  render({ job: open, functions, now }, { jobs, runs, selectedID, listNote, note }) {
    const titles = ["Job", "State", "Last run", "Duration", "Schedule", "Next run", "Action"];
    const renderJob = (job) => {
      const start = (args) => this.act(this.start(job.Name, args));
      return html`
        <tbody key=${job.Name}>
          <${Row} job=${job} isOpen=${job.Name === open} functions=${functions} now=${now} start=${start} />
          ${job.Name === open && html`
            <tr class="detail">
              <td colspan=${titles.length}>
                <${JobDetails} job=${job} runs=${runs.job === open ? runs.list : null} start=${start} act=${this.act}
                  selectedID=${selectedID} select=${(id) => this.setState({ selectedID: id })} />
              </td>
            </tr>`}
        </tbody>
      `;
    };
    return html`
      <div class="jobs">
        <${Notice} text=${listNote || note} />
        ${jobs.length > 0 && html`
          <table class="functions">
            <thead><tr>${titles.map((title) => html`<th scope="col">${title}</th>`)}</tr></thead>
            ${jobs.map(renderJob)}
          </table>`}
      </div>
    `;
  }
}

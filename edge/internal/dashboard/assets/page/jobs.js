import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { formatDuration, formatTime, ticksToUnixMs } from "./format.js";
import { go } from "./links.js";
import { Output } from "./output.js";

const pollIntervalMs = 2000;
const pageSize = 20; // runs shown at first, and added by each click on "more"

const describeNextRun = (unixTime) => (unixTime ? `next run at ${formatTime(unixTime * 1000)}` : "no upcoming run");

// Jobs lists the jobs, their runs and their schedules.
export class Jobs extends Component {
  state = { jobs: null, runs: null, shown: pageSize, note: "", done: "" };

  componentDidMount() {
    this.timer = setInterval(() => !document.hidden && this.load(), pollIntervalMs);
    this.load();
  }

  componentDidUpdate({ job }) {
    if (job === this.props.job) return;
    this.setState({ runs: null, shown: pageSize, done: "" });
    this.load();
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    const { job } = this.props;
    try {
      const [jobs, runs] = await Promise.all([request("GET", "jobs/status"), job && request("GET", `job/${job}`)]);
      if (job !== this.props.job) return;
      this.setState({ jobs, runs: runs || null, note: jobs.length ? "" : "No jobs are defined." });
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  async act(method, path, body, done) {
    try {
      await request(method, path, body);
      this.setState({ done });
    } catch (error) {
      this.setState({ done: error.message });
    }
    this.load();
  }

  async output(id) {
    const run = await request("GET", `job/${this.props.job}/${id}`);
    return [run.Reason, run.Output].filter(Boolean).join("\n");
  }

  // start submits a run with the arguments from the input field.
  start() {
    const args = this.base.querySelector("[name=arguments]").value.split(/\s+/).filter(Boolean);
    this.act("POST", `job/${this.props.job}`, args.length ? { Args: args } : {}, "Job run queued.");
  }

  // job renders the selected job, with its schedules and runs.
  job(job, { runs, shown, done }) {
    const now = Date.now();
    return html`
      <div class="parts">
        <div class="whole">
          ${job.Problems?.length > 0 && html`<ul>${job.Problems.map((text) => html`<li>${text}</li>`)}</ul>`}
          <p class="actions">
            <input name="arguments" class="path" placeholder="Arguments" aria-label="Arguments, separated by spaces" />
            <button onClick=${() => this.start()}>Run ${job.Name}</button>
            <output role="status">${done}</output>
          </p>
        </div>
        <div>
          <h3>Schedules</h3>
          ${job.Schedules.length === 0 && html`<p class="quiet">No schedules.</p>`}
          <ul class="lines">
            ${job.Schedules.map((s) => html`
              <li key=${s.Id} class=${s.Problem ? "bad" : ""}>
                <code>${s.Schedule}</code>
                <span>${s.TimeZone ?? ""} ${s.Problem || describeNextRun(s.NextExecutionTimestamp)}</span>
              </li>`)}
          </ul>
        </div>
        <div>
          <h3>Runs</h3>
          ${!runs?.length && html`<p class="quiet">${runs ? "No runs yet." : "Loading…"}</p>`}
          <ul class="lines">
            ${runs?.slice(0, shown).map((r) => html`
              <li key=${r.Id} class=${r.Status === "Failed" ? "bad" : ""}>
                <time>${formatTime(ticksToUnixMs(r.StartTimestamp || r.InQueueTimestamp))}</time>
                <span>
                  ${r.Status}
                  ${r.Status === "Queued" && ` for ${formatDuration(ticksToUnixMs(r.InQueueTimestamp), now)}`}
                </span>
                ${["Queued", "Running", "Starting"].includes(r.Status) && html`
                  <button onClick=${() => this.act("DELETE", `job/${job.Name}/${r.Id}`, null, "Job run cancelled.")}>
                    Cancel run
                  </button>`}
                <${Output} stamp=${r.Status} read=${() => this.output(r.Id)} />
              </li>`)}
          </ul>
          ${runs?.length > shown && html`
            <button onClick=${() => this.setState({ shown: shown + pageSize })}>
              Show ${runs.length - shown} more
            </button>`}
        </div>
      </div>
    `;
  }

  render({ job }, state) {
    const { jobs, note } = state;
    const chosen = jobs?.find((j) => j.Name === job);
    return html`
      <div class="jobs card">
        <h2>Jobs</h2>
        ${note && html`<p class="quiet">${note}</p>`}
        <p class="actions choice">
          ${jobs?.map((j) => html`
            <button key=${j.Name} aria-pressed=${String(j.Name === job)} onClick=${() => go({ job: j.Name })}>
              ${j.Name}: ${j.RunningJobs.length} running, ${j.QueueLength} queued
            </button>`)}
        </p>
        ${chosen && this.job(chosen, state)}
        ${!chosen && jobs?.length > 0 && html`<p class="quiet">Select a job to see its schedules and runs.</p>`}
      </div>
    `;
  }
}

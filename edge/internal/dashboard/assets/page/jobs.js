import { Component, html } from "./preact-htm.js";
import { Output, request } from "./paged.js";
import { formatTime, formatDuration } from "./words.js";

const pollIntervalMs = 2000; // while the list is open
const pageSize = 20; // runs shown at first, and added by each click on "more"

const ticksToUnixMs = (ticks) => (ticks - 621355968e9) / 1e4; // .NET ticks are 100 ns since the year 1

// Jobs lists the jobs, their runs and their schedules. It polls the edge only while it is open.
export class Jobs extends Component {
  state = { jobs: null, runs: null, shown: pageSize, note: "", done: "" };

  componentDidMount() {
    this.timer = setInterval(() => this.props.open && !document.hidden && this.load(), pollIntervalMs);
    if (this.props.open) this.load();
  }

  componentDidUpdate({ open, job }) {
    if (job !== this.props.job) this.setState({ runs: null, shown: pageSize, done: "" });
    if (this.props.open && (!open || job !== this.props.job)) this.load();
  }

  componentWillUnmount() {
    clearInterval(this.timer);
  }

  async load() {
    const { job } = this.props;
    try {
      const [jobs, runs] = await Promise.all([request("GET", "jobs/status"), job ? request("GET", `job/${job}`) : null]);
      if (job === this.props.job) this.setState({ jobs, runs, note: jobs.length ? "" : "There is no job." });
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
    this.act("POST", `job/${this.props.job}`, args.length ? { Args: args } : {}, "It is queued.");
  }

  // job renders the selected job, with its schedules and runs.
  job(job, { runs, shown, done }) {
    const now = Date.now();
    return html`
      <div class="parts">
        <div class="whole">
          ${job.Problems?.length > 0 && html`<ul>${job.Problems.map((text) => html`<li>${text}</li>`)}</ul>`}
          <p class="actions">
            <input name="arguments" class="path" placeholder="arguments" aria-label="Arguments, with blanks between them" />
            <button onClick=${() => this.start()}>Run ${job.Name}</button>
            <output role="status">${done}</output>
          </p>
        </div>
        <div>
          <h2>Schedules</h2>
          ${job.Schedules.length === 0 && html`<p class="quiet">There is none.</p>`}
          <ul class="lines">
            ${job.Schedules.map((s) => html`
              <li key=${s.Id} class=${s.Problem ? "bad" : ""}>
                <code>${s.Schedule}</code>
                <span>${s.TimeZone ?? ""} ${s.Problem || (s.NextExecutionTimestamp ? `next at ${formatTime(s.NextExecutionTimestamp * 1000)}` : "never due")}</span>
              </li>`)}
          </ul>
        </div>
        <div>
          <h2>Runs</h2>
          ${!runs?.length && html`<p class="quiet">${runs ? "No run is known." : "…"}</p>`}
          <ul class="lines">
            ${runs?.slice(0, shown).map((r) => html`
              <li key=${r.Id} class=${r.Status === "Failed" ? "bad" : ""}>
                <time>${formatTime(ticksToUnixMs(r.StartTimestamp || r.InQueueTimestamp))}</time>
                <span>${r.Status}${r.Status === "Queued" ? `, for ${formatDuration(ticksToUnixMs(r.InQueueTimestamp), now)}` : ""}</span>
                ${["Queued", "Running", "Starting"].includes(r.Status) && html`<button onClick=${() => this.act("DELETE", `job/${job.Name}/${r.Id}`, null, "It is ended.")}>End</button>`}
                <${Output} stamp=${r.Status} read=${() => this.output(r.Id)} />
              </li>`)}
          </ul>
          ${runs?.length > shown && html`<p><button onClick=${() => this.setState({ shown: shown + pageSize })}>${runs.length - shown} more</button></p>`}
        </div>
      </div>
    `;
  }

  render({ open, job, go }, state) {
    const { jobs, note } = state;
    const chosen = jobs?.find((j) => j.Name === job);
    return html`
      <details class="jobs" open=${open} onToggle=${(event) => event.target.open !== this.props.open && go({ jobs: event.target.open ? "open" : "", job: "" })}>
        <summary>Jobs</summary>
        ${note && html`<p class="quiet">${note}</p>`}
        <p class="actions choice">
          ${jobs?.map((j) => html`
            <button key=${j.Name} aria-pressed=${String(j.Name === job)} onClick=${() => go({ job: j.Name })}>
              ${j.Name}: ${j.RunningJobs.length} running, ${j.QueueLength} queued
            </button>`)}
        </p>
        ${chosen && this.job(chosen, state)}
      </details>
    `;
  }
}

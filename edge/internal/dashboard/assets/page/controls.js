import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { Copy } from "./commands.js";
import { formatDuration, pluralize } from "./format.js";
import { Notice } from "./notice.js";
import { isAwake } from "./status.js";

const sleepSeconds = 10; // how long "Sleep now" holds zero replicas, as `slimfaas sleep` does

// Each of these reports whether a message is outdated. It gets the props of Controls, with an explanation only if
// that was requested after the message appeared, and the function's previous row.
const hasChanged = ({ f }, was) => f.State !== was.State || f.Paused !== was.Paused;
const hasWoken = ({ f }) => f.Paused || (f.State !== "Asleep" && f.State !== "Starting");
const hasSleepEnded = ({ f, explanation }) => !isAwake(f) || (explanation && !explanation.Facts.Override);
const isScaledAgain = ({ explanation }) => explanation?.Facts.Override?.ForMs > 1000;
const isPaused = ({ f }) => f.Paused;

// Controls wakes, restarts, scales and pauses a function.
export class Controls extends Component {
  state = { note: "", isOutdated: null, actedAt: 0, isRestarting: false };

  // freshExplanation returns the explanation if it was requested after the last action.
  freshExplanation() {
    return this.props.explanation?.requestedAt >= this.state.actedAt ? this.props.explanation : null;
  }

  componentDidUpdate({ f: was }) {
    const { f } = this.props;
    const { isOutdated, isRestarting } = this.state;
    const explanation = this.freshExplanation();
    if (isOutdated?.({ f, explanation }, was)) {
      this.setState({ note: "", isOutdated: null, isRestarting: false });
    } else if (isRestarting && explanation && !explanation.Restarting) {
      const { State, Detail } = explanation.Restart ?? {};
      const note = State === "Failed" ? `The restart failed: ${Detail}` : `Restarted ${f.Name}.`;
      if (State !== "Running") this.setState({ isRestarting: false, note });
    }
  }

  // act sends a request, shows its outcome until isOutdated says otherwise, and refreshes the view.
  async act(method, path, body, note, isOutdated) {
    this.setState({ note: "…", isOutdated: null, isRestarting: false });
    try {
      const result = await request(method, path, body);
      const isRestarting = Boolean(result.Restarting || result.Restart?.State === "Running");
      this.setState({ note, isOutdated, isRestarting, actedAt: performance.now() });
    } catch (error) {
      this.setState({ note: error.message, isOutdated: hasChanged });
    }
    this.props.refresh();
  }

  scale(Replicas, ForSeconds, note) {
    this.act("PUT", `scale/${this.props.f.Name}`, { Replicas, ForSeconds }, note, isScaledAgain);
  }

  // wake wakes the function. It first ends any override to zero replicas, which would put it back to sleep.
  async wake() {
    const { Name } = this.props.f;
    try {
      const { Facts } = await request("GET", `explain/${Name}`);
      if (Facts.Override?.Replicas === 0) await request("PUT", `scale/${Name}`, { Replicas: 0, ForSeconds: 1 });
    } catch {} // waking works without a leading scaler
    this.act("POST", `wake-function/${Name}`, null, `Waking ${Name}.`, hasWoken);
  }

  togglePause() {
    const { Name, Paused } = this.props.f;
    if (Paused) this.act("DELETE", `pause/${Name}`, null, `Resumed ${Name}.`, ({ f }, was) => f.Paused && !was.Paused);
    else this.act("PUT", `pause/${Name}`, null, "", null);
  }

  // describePause tells a pause that has stopped the last replica from one that has only begun.
  describePause({ Name, Paused }) {
    if (!Paused) return "";
    return this.freshExplanation()?.Pause?.Stopped ? `Paused ${Name}.` : `Pausing ${Name}. Its replicas may still run.`;
  }

  submitScale() {
    const [replicas, time] = ["replicas", "time"].map((name) => this.base.querySelector(`[name=${name}]`));
    if (replicas.validity.valid) this.scale(replicas.valueAsNumber, Number(time.value), "");
    else this.setState({ note: "Enter a whole number of replicas, 0 or more.", isOutdated: null });
  }

  // renderScale renders the form for a manual replica count. Its one button keeps the focus when its meaning changes.
  renderScale(f, override) {
    const pinned = override && (override.Replicas > 0 || override.ForMs > sleepSeconds * 1000);
    const submit = () => (pinned ? this.scale(override.Replicas, 1, "Automatic scaling resumed.") : this.submitScale());
    const submitOnEnter = (event) => {
      if (event.key !== "Enter") return;
      event.preventDefault();
      event.target.closest(".actions").querySelector("button").focus(); // the field is about to disappear
      submit();
    };
    const status = pinned && (override.Replicas === 0 && f.Wanted > 0
      ? "Awake for now, and returns to zero when its work is done."
      : `Manually scaled to ${pluralize(override.Replicas, "replica")}.`);
    return html`
      <span class="actions">
        ${pinned
          ? html`
            <span role="status">${status}</span>
            <span class="quiet">${formatDuration(0, override.ForMs)} left</span>`
          : html`
            <label>Temporarily scale to <input name="replicas" type="number" min="0" required
              defaultValue=${Math.max(1, f.Wanted)} onKeyDown=${submitOnEnter} /></label>
            <label>replicas for <select name="time">
              <option value="600">10m</option><option value="3600">1h</option><option value="28800">8h</option>
            </select></label>`}
        <button onClick=${submit}>${pinned ? "Resume autoscaling" : "Scale"}</button>
      </span>
    `;
  }

  // Wake and Sleep share one button, so that it keeps the focus.
  renderButtons({ f, explanation }) {
    const { Name } = f;
    const condition = explanation?.IdleCheck ? " if it is not busy" : "";
    const requestSleep = (Force, note) => this.act("PUT", `scale/${Name}?until=called`,
      { Replicas: 0, ForSeconds: sleepSeconds, Force }, note, hasSleepEnded);
    const sleep = () => requestSleep(undefined, `Asked ${Name} to sleep${condition}. The next call wakes it.`);
    const forceSleep = () => requestSleep(true, `Asked ${Name} to sleep without its idle check.`);
    const restart = () => this.act("POST", `restart/${Name}`, null, `Restarting ${Name}.`, isPaused);
    const staysAwake = isAwake(f) && explanation?.Facts.ReplicasMin > 0;
    return html`
      ${!staysAwake && html`
        <button onClick=${isAwake(f) ? sleep : () => this.wake()}>${isAwake(f) ? "Sleep now" : "Wake"}</button>`}
      ${!staysAwake && isAwake(f) && explanation?.IdleCheck?.Busy && html`
        <button onClick=${forceSleep}>Force sleep</button>`}
      ${isAwake(f) && html`<button onClick=${restart}>Restart</button>`}
      ${this.renderScale(f, explanation?.Facts.Override)}
    `;
  }

  render(props, { note }) {
    return html`
      <p class="actions controls">
        ${!props.f.Paused && this.renderButtons(props)}
        <button onClick=${() => this.togglePause()}>${props.f.Paused ? "Resume" : "Pause"}</button>
        ${props.f.Paused && html`<span>While paused, sync calls get a 503 and async calls stay queued.</span>`}
        <${Notice} text=${note || this.describePause(props.f)} />
        ${props.address && html`<${Copy} text=${props.address} link />`}
      </p>
    `;
  }
}

import { Component, html } from "./preact-htm.js";
import { Sure, ask } from "./paged.js";
import { calls } from "./words.js";

// Failed deals with the failed calls of all functions that match the filter, not only of those that are shown.
export class Failed extends Component {
  state = { sure: null, note: "" };

  async each(functions, method, path, count, done) {
    this.setState({ sure: null });
    let n = 0;
    const refused = [];
    for (const [i, { Name }] of functions.entries()) {
      this.setState({ note: `${i + 1} of ${functions.length} functions …` });
      try {
        n += (await ask(method, `dead-letters/${Name}${path}`))[count];
      } catch (error) {
        refused.push(`${Name}: ${error.message}`);
      }
    }
    this.setState({ note: [`${calls(n)} ${done}.`, ...refused].join(" ") });
  }

  render({ functions }, { sure, note }) {
    const failed = functions.filter((f) => f.Dead > 0);
    if (failed.length < 2 && !note) return null;
    const what = `${calls(failed.reduce((n, f) => n + f.Dead, 0))} of ${failed.length} functions`;
    const act = (text, yes, ...how) => this.setState({ sure: { text, yes, do: () => this.each(failed, ...how) } });
    return html`
      <p class="actions">
        ${failed.length > 1 && html`
          <strong>${what} failed for good.</strong>
          <button onClick=${() => act(`Send ${what} again?`, "Send again", "POST", "/redrive", "Redriven", "queued again")}>Send these again …</button>
          <button onClick=${() => act(`Delete ${what} for good?`, "Delete", "DELETE", "", "Purged", "deleted")}>Delete these …</button>`}
        <output role="status">${note}</output>
      </p>
      ${sure && html`<${Sure} ...${sure} no=${() => this.setState({ sure: null })} />`}
    `;
  }
}

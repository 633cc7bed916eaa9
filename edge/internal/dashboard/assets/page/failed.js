import { Component, html } from "./preact-htm.js";
import { ConfirmDialog, request } from "./paged.js";
import { calls } from "./words.js";

// Failed offers bulk actions on the dead letters of all functions that match the filter, rendered or not.
export class Failed extends Component {
  state = { confirmation: null, note: "" };

  async applyToEach(functions, method, path, count, done) {
    this.setState({ confirmation: null });
    let n = 0;
    const refused = [];
    for (const [i, { Name }] of functions.entries()) {
      this.setState({ note: `${i + 1} of ${functions.length} functions …` });
      try {
        n += (await request(method, `dead-letters/${Name}${path}`))[count];
      } catch (error) {
        refused.push(`${Name}: ${error.message}`);
      }
    }
    this.setState({ note: [`${calls(n)} ${done}.`, ...refused].join(" ") });
  }

  render({ functions }, { confirmation, note }) {
    const failed = functions.filter((f) => f.Dead > 0);
    if (failed.length < 2 && !note) return null;
    const what = `${calls(failed.reduce((n, f) => n + f.Dead, 0))} of ${failed.length} functions`;
    const act = (text, yes, ...how) => this.setState({ confirmation: { text, yes, do: () => this.applyToEach(failed, ...how) } });
    return html`
      <p class="actions">
        ${failed.length > 1 && html`
          <strong>${what} failed for good.</strong>
          <button onClick=${() => act(`Send ${what} again?`, "Send again", "POST", "/redrive", "Redriven", "queued again")}>Send these again …</button>
          <button onClick=${() => act(`Delete ${what} for good?`, "Delete", "DELETE", "", "Purged", "deleted")}>Delete these …</button>`}
        <output role="status">${note}</output>
      </p>
      ${confirmation && html`<${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
    `;
  }
}

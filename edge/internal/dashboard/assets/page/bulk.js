import { Component, html } from "./preact-htm.js";
import { request } from "./api.js";
import { ConfirmDialog } from "./confirm.js";
import { pluralize } from "./format.js";

// BulkActions redrives or deletes the dead letters of all functions that match the filter, rendered or not.
export class BulkActions extends Component {
  state = { confirmation: null, note: "" };

  async applyToEach(functions, method, path, count, done) {
    this.setState({ confirmation: null });
    let n = 0;
    const refused = [];
    for (const [i, { Name }] of functions.entries()) {
      this.setState({ note: `${i + 1} of ${functions.length} functions…` });
      try {
        n += (await request(method, `dead-letters/${Name}${path}`))[count];
      } catch (error) {
        refused.push(`${Name}: ${error.message}`);
      }
    }
    this.setState({ note: [`${pluralize(n, "dead letter")} ${done}.`, ...refused].join(" ") });
  }

  render({ functions }, { confirmation, note }) {
    const failed = functions.filter((f) => f.Dead > 0);
    if (failed.length < 2 && !note) return null;
    const what = `${pluralize(failed.reduce((n, f) => n + f.Dead, 0), "dead letter")} in ${failed.length} functions`;
    const ask = (text, yes, ...how) =>
      this.setState({ confirmation: { text, yes, do: () => this.applyToEach(failed, ...how) } });
    const redrive = () => ask(`Redrive ${what}?`, "Redrive", "POST", "/redrive", "Redriven", "redriven");
    const purge = () => ask(`Delete ${what}? This cannot be undone.`, "Delete", "DELETE", "", "Purged", "deleted");
    return html`
      <p class="actions">
        ${failed.length > 1 && html`
          <strong>${what}.</strong>
          <button onClick=${redrive}>Redrive these…</button>
          <button onClick=${purge}>Delete these…</button>`}
        <output role="status">${note}</output>
      </p>
      ${confirmation && html`<${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
    `;
  }
}

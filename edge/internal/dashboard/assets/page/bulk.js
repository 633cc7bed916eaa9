import { Component, html } from "./preact-htm.js";
import { countCalls, request } from "./api.js";
import { ConfirmDialog } from "./confirm.js";
import { pluralize } from "./format.js";

const describe = (functions) =>
  `${pluralize(functions.reduce((n, f) => n + f.Dead, 0), "dead letter")} in ${functions.length} functions`;

// BulkActions redrives or deletes the dead letters of all functions that match the filter, rendered or not.
export class BulkActions extends Component {
  state = { confirmation: null, note: "" };

  async applyToEach(functions, method, path, count, done) {
    this.setState({ confirmation: null });
    let n = 0;
    const refused = [];
    for (const [i, { Name, counted }] of functions.entries()) {
      this.setState({ note: `${i + 1} of ${functions.length} functions…` });
      try {
        n += (await request(method, `dead-letters/${Name}${path}?counted=${counted}`))[count];
      } catch (error) {
        refused.push(`${Name}: ${error.message}`);
      }
    }
    this.setState({ note: [`${pluralize(n, "dead letter")} ${done}.`, ...refused].join(" ") });
  }

  // ask counts the dead letters of the functions, and acts only on those. question turns their description into text.
  async ask(functions, question, yes, ...how) {
    try {
      const counts = await Promise.all(functions.map(async ({ Name }) => {
        const { count, counted } = await countCalls(Name, "Dead");
        return { Name, Dead: count, counted };
      }));
      const act = () => this.applyToEach(counts, ...how);
      this.setState({ confirmation: { text: question(describe(counts)), yes, do: act } });
    } catch (error) {
      this.setState({ note: error.message });
    }
  }

  render({ functions }, { confirmation, note }) {
    const failed = functions.filter((f) => f.Dead > 0);
    if (failed.length < 2 && !note) return null;
    const redrive = () =>
      this.ask(failed, (what) => `Redrive ${what}?`, "Redrive", "POST", "/redrive", "Redriven", "redriven");
    const purge = () =>
      this.ask(failed, (what) => `Delete ${what}? This cannot be undone.`, "Delete", "DELETE", "", "Purged", "deleted");
    return html`
      <p class="actions">
        ${failed.length > 1 && html`
          <strong>${describe(failed)}.</strong>
          <button onClick=${redrive}>Redrive these…</button>
          <button onClick=${purge}>Delete these…</button>`}
        <output role="status">${note}</output>
      </p>
      ${confirmation && html`<${ConfirmDialog} ...${confirmation} no=${() => this.setState({ confirmation: null })} />`}
    `;
  }
}

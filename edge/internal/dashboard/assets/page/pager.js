import { Component, html } from "./preact-htm.js";

// Pager turns the pages of a list. after is the cursor of this page, and next that of the following one, if any. Once
// the buttons have appeared they stay, so that they keep the focus.
export class Pager extends Component {
  render({ after, next, turnTo }) {
    this.isShown ||= Boolean(after || next);
    return this.isShown && html`
      <span class="actions pager">
        <button aria-disabled=${String(!after)} onClick=${() => after && turnTo("")}>First page</button>
        <button aria-disabled=${String(!next)} onClick=${() => next && turnTo(next)}>Next page</button>
      </span>
    `;
  }
}

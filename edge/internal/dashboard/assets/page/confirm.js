import { Component, html } from "./preact-htm.js";

// ConfirmDialog asks for confirmation of a destructive action. Cancel has the initial focus.
export class ConfirmDialog extends Component {
  componentDidMount() {
    this.base.showModal();
    this.base.querySelector("button").focus();
  }

  componentWillUnmount() {
    this.base.close(); // restores the focus
  }

  render({ text, yes, no, do: act }) {
    // The close event of a removed dialog can arrive after the next one has opened.
    return html`
      <dialog aria-label="Confirm" onClose=${(event) => event.target.isConnected && no()}>
        <p>${text}</p>
        <p class="actions"><button onClick=${no}>Cancel</button><button class="sure" onClick=${act}>${yes}</button></p>
      </dialog>
    `;
  }
}

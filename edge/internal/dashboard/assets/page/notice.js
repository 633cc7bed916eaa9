import { Component, html } from "./preact-htm.js";
import { unreachable } from "./api.js";

// Notice shows the outcome of an action. That the edge did not respond is shown only until the page has reconnected.
export class Notice extends Component {
  state = { isOutdated: false };
  expire = () => this.setState({ isOutdated: this.props.text === unreachable });

  componentDidMount() {
    addEventListener("reconnect", this.expire);
  }

  componentDidUpdate({ text }) {
    if (text !== this.props.text && this.state.isOutdated) this.setState({ isOutdated: false });
  }

  componentWillUnmount() {
    removeEventListener("reconnect", this.expire);
  }

  render({ text }, { isOutdated }) {
    return html`<output role="status" tabindex="-1">${isOutdated ? "" : text}</output>`;
  }
}

// report shows the outcome of an action in a view's Notice. That gets the focus once the action's button is gone.
export async function report(view, outcome) {
  view.setState({ confirmation: null, note: "…" });
  view.setState({ note: await outcome.catch((error) => error.message) });
  const { base } = view;
  const focused = document.activeElement;
  if (!base) return;
  const observer = new MutationObserver(() => {
    if (focused !== document.body && focused.isConnected) return;
    observer.disconnect();
    if (document.activeElement === document.body) base.querySelector("output").focus({ preventScroll: true });
  });
  observer.observe(base, { childList: true, characterData: true, subtree: true });
}

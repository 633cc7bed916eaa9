// Commands and URLs to copy.

import { Component, html } from "./preact-htm.js";

const copiedNoticeMs = 2000; // how long a button shows "Copied"

// Copy is a text with a button that copies it.
export class Copy extends Component {
  state = { note: "" };

  async copy() {
    let note = "Copied";
    try {
      await navigator.clipboard.writeText(this.props.text);
    } catch { // navigator.clipboard requires HTTPS or localhost
      getSelection().selectAllChildren(this.base.firstChild);
      if (!document.execCommand("copy")) note = "Press Ctrl-C";
    }
    this.setState({ note });
    setTimeout(() => this.setState({ note: "" }), copiedNoticeMs);
  }

  render({ text, link }, { note }) {
    return html`
      <span class="copy">
        <code>${link ? html`<a href=${text} target="_blank" rel="noopener noreferrer">${text}</a>` : text}</code>
        <button aria-label=${`${note || "Copy"} ${text}`} aria-live="polite" onClick=${() => this.copy()}>
          ${note || "Copy"}
        </button>
      </span>
    `;
  }
}

// Commands lists the commands that call and inspect a function.
export function Commands({ name, system, noCalls }) {
  const arg = system.AmbiguousNames?.split(" ").includes(name) ? `${name}.slimfaas` : name;
  const commands = [
    ...(noCalls ? [] : [`slimfaas call ${arg} /`, `slimfaas call ${arg} / --async`]), `slimfaas logs ${arg} -f`,
    `slimfaas explain ${arg}`, `slimfaas pause ${arg}`,
    !noCalls && system.Port && `curl -i ${location.origin}/function/${name}/`,
  ];
  return html`
    <div class="commands">
      <h2>Command line</h2>
      ${commands.filter(Boolean).map((text) => html`<${Copy} key=${text} text=${text} />`)}
      ${!system.Port && html`<p class="quiet">On Kubernetes, add <code>-n</code> with the namespace of SlimFaas.</p>`}
    </div>
  `;
}

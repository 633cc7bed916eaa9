// A function's public URL, and commands to copy.

import { Component, html } from "./preact-htm.js";

const copiedNoticeMs = 2000; // how long a button shows "Copied"

// addressOf returns a function's URL on the public listener, or "" if the edge does not know it. The dashboard's
// own port must not be used, because a function's scripts would have operator permissions there.
export function addressOf(name, { Port, Host, TLS } = {}) {
  const scheme = TLS ? "https" : "http";
  const here = /^(127\.0\.0\.1|\[::1\]|localhost)$/.test(location.hostname);
  const named = Host?.endsWith(".localhost") ? here && Port : Host;
  if (named) return `${scheme}://${Host}${Port ? `:${Port}` : ""}/`;
  return Port ? `${scheme}://${location.hostname}:${Port}/function/${name}/` : "";
}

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

export function Commands({ name, known }) {
  const port = known?.Public?.Port;
  const commands = [
    `slimfaas call ${name} /`, `slimfaas call ${name} / --async`, `slimfaas logs ${name} -f`,
    `slimfaas explain ${name}`, port && `curl -i ${addressOf(name, { ...known.Public, Host: "" })}`,
  ];
  return html`
    <div class="commands">
      <h2>From a terminal</h2>
      ${commands.filter(Boolean).map((text) => html`<${Copy} key=${text} text=${text} />`)}
      ${known && !port && html`<p class="quiet">In Kubernetes, add <code>-n</code> and the namespace of SlimFaas.</p>`}
    </div>
  `;
}

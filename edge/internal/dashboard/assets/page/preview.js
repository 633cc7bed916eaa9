import { Component, html } from "./preact-htm.js";
import { send } from "./api.js";
import { escapeBidi, formatSize } from "./format.js";

const maxTextBytes = 64 * 1024;
const maxHexBytes = 512;

// readPrefix reads up to limit bytes of a response, and aborts the rest of the download.
async function readPrefix(response, limit) {
  const bytes = new Uint8Array(limit);
  const reader = response.body.getReader();
  for (let length = 0; ; ) {
    const { value, done } = await reader.read();
    if (done) return { bytes: bytes.subarray(0, length), isTruncated: false };
    bytes.set(value.subarray(0, limit - length), length);
    length += value.length;
    if (length > limit) {
      reader.cancel().catch(() => {}); // the rest is not needed
      return { bytes, isTruncated: true };
    }
  }
}

// decodeText returns the bytes as a string, or null if they are not UTF-8 text. Truncated bytes may end in the middle
// of a character.
function decodeText(bytes, isTruncated) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: isTruncated });
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

// formatHexDump formats bytes as `hexdump -C` does.
function formatHexDump(bytes) {
  const hex = (n, digits) => n.toString(16).padStart(digits, "0");
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = [...bytes.subarray(offset, offset + 16)];
    const characters = row.map((b) => (b >= 32 && b < 127 ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${hex(offset, 8)}  ${row.map((b) => hex(b, 2)).join(" ").padEnd(47)}  |${characters}|`);
  }
  return lines.join("\n");
}

// Preview shows the beginning of a stored value or file. Whatever its type, the content only ever becomes a text
// node: it comes from functions and their callers, and this page has operator permissions.
export class Preview extends Component {
  state = { text: "", note: "Loading…", isBinary: false };

  componentDidMount() {
    this.load();
  }

  // An item can be overwritten without a change of its size, so each new list of items reloads it.
  componentDidUpdate({ stamp }) {
    if (stamp !== this.props.stamp && !this.isLoading) this.load();
  }

  async load() {
    this.isLoading = true;
    try {
      const response = await send("GET", this.props.path);
      const { bytes, isTruncated } = await readPrefix(response, maxTextBytes);
      const text = decodeText(bytes, isTruncated);
      const isBinary = text === null;
      const isCut = isTruncated || (isBinary && bytes.length > maxHexBytes);
      const notes = [
        this.props.showType && `Type: ${response.headers.get("Content-Type")}.`,
        bytes.length === 0 && "Empty.",
        isBinary && "Binary content.",
        isCut && `Showing the first ${formatSize(isBinary ? maxHexBytes : maxTextBytes)}.`,
      ];
      const shown = isBinary ? formatHexDump(bytes.subarray(0, maxHexBytes)) : escapeBidi(text);
      this.setState({ text: shown, isBinary, note: notes.filter(Boolean).join(" ") });
    } catch (error) {
      this.setState({ text: "", note: error.status === 404 ? "This item has expired or was deleted." : error.message });
    }
    this.isLoading = false;
  }

  render(_, { text, note, isBinary }) {
    return html`
      <div class="preview">
        ${note && html`<p class="quiet">${note}</p>`}
        ${text && html`<pre tabindex="0" class=${isBinary ? "" : "wrap"}>${text}</pre>`}
      </div>
    `;
  }
}

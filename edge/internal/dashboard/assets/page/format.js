// Formats numbers, durations, sizes and times.

export const pluralize = (n, one, many = `${one}s`) => (n === 1 ? `1 ${one}` : `${n} ${many}`);

// formatCount abbreviates large numbers, so that they fit into a table cell.
export function formatCount(n) {
  if (n >= 10000) return `${Math.round(n / 1000)}k`;
  return String(n >= 100 ? Math.round(n) : n);
}

const durationUnits = [["d", 86400], ["h", 3600], ["m", 60], ["s", 1]];

// formatSeconds formats a duration with its two largest units, such as "53s", "5m" or "1h30m".
export function formatSeconds(duration) {
  const seconds = Math.max(0, Math.round(duration));
  const i = durationUnits.findIndex(([, size]) => seconds >= size);
  if (i < 0) return "0s";
  const [[unit, size], [minorUnit, minorSize] = []] = durationUnits.slice(i);
  const minor = Math.floor((seconds % size) / minorSize);
  return `${Math.floor(seconds / size)}${unit}${minor ? minor + minorUnit : ""}`;
}

// formatDuration formats the time between two timestamps in milliseconds. From ten minutes on it omits seconds.
export function formatDuration(from, to) {
  const seconds = (to - from) / 1000;
  return formatSeconds(seconds >= 600 ? Math.round(seconds / 60) * 60 : seconds);
}

// formatDecimal keeps two significant digits below 100, and groups thousands. It avoids Intl, whose first use
// blocks the main thread for a long time.
export function formatDecimal(n) {
  return n >= 100 ? String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ",") : String(Number(n.toPrecision(2)));
}

export const formatLatency = (ms) => (ms < 1000 ? `${formatDecimal(ms)}ms` : `${formatDecimal(ms / 1000)}s`);

// formatSize formats a number of bytes with its unit.
export function formatSize(n) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  if (power === 0) return `${n} B`;
  const value = n / 1024 ** power;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))} ${["KiB", "MiB", "GiB"][power - 1]}`;
}

// formatTime formats a timestamp, with the date unless it is today.
export function formatTime(moment) {
  const at = new Date(moment);
  const clock = at.toTimeString().slice(0, 8);
  return at.toDateString() === new Date().toDateString() ? clock : `${at.toDateString().slice(4, 10)} ${clock}`;
}

// ticksToUnixMs converts .NET ticks, which count 100 ns since the year 1.
export const ticksToUnixMs = (ticks) => (ticks - 621355968e9) / 1e4;

// escapeBidi makes bidirectional control characters visible. They can make gnp.exe read as exe.png.
export const escapeBidi = (text) =>
  text.replace(/\p{Bidi_Control}/gu, (mark) => `\\u${mark.codePointAt(0).toString(16).padStart(4, "0")}`);

// Labels a chart's time axis. Times are formatted without Intl, whose first use blocks the main thread.

const minute = 60000;
const day = 1440 * minute;
const intervals = [1, 2, 5, 10, 20, 60, 120, 360, 720, 1440, 2880].map((n) => n * minute);
const maxTicks = 3.6;
const margin = 0.07; // of the axis at each end, where a label would not fit

const formatClock = (at, withSeconds) => new Date(at).toTimeString().slice(0, withSeconds ? 8 : 5);
const formatDay = (at) => new Date(at).toDateString().slice(4, 10);

// ticks returns round local times between from and to, each with its label and its position from 0 to 1.
export function ticks(from, to) {
  const interval = intervals.find((n) => (to - from) / n <= maxTicks) ?? intervals.at(-1);
  const offset = new Date(to).getTimezoneOffset() * minute;
  const all = [];
  for (let local = Math.ceil((from - offset) / interval) * interval; local + offset < to; local += interval) {
    const at = local + offset;
    const label = local % day === 0 ? formatDay(at + 120 * minute) : formatClock(at); // allows for summer time
    all.push({ position: (at - from) / (to - from), label });
  }
  return all.filter(({ position }) => position > margin && position < 1 - margin);
}

// formatPeriod formats the time that a column of the given width covers.
export function formatPeriod({ from, to }, width) {
  const withSeconds = width < minute;
  const period = `${formatClock(from, withSeconds)} – ${formatClock(to, withSeconds)}`;
  return width > minute ? `${formatDay(from)} ${period}` : period;
}

// Numbers and times as people read them.

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

// bytes is a size with three digits, such as 1.21 GiB.
export function bytes(size) {
  let n = Number(size), unit = 0;
  while (n >= 1000 && unit < units.length - 1) {
    n /= 1024;
    unit++;
  }
  return `${unit === 0 ? Math.round(n) : n.toPrecision(3)} ${units[unit]}`;
}

const grouped = new Intl.NumberFormat("en");

export function number(n) {
  return grouped.format(n);
}

export function count(n, one, many = one + "s") {
  return `${grouped.format(n)} ${n === 1 ? one : many}`;
}

export function duration(seconds) {
  for (const [unit, length] of [["day", 86400], ["hour", 3600], ["minute", 60]]) {
    if (seconds >= length) return count(Math.floor(seconds / length), unit);
  }
  return count(Math.max(0, Math.floor(seconds)), "second");
}

// latency is a time of up to some seconds.
export function latency(seconds) {
  if (seconds < 0.001) return `${Number((seconds * 1e6).toPrecision(2))} µs`;
  return seconds < 1 ? `${Number((seconds * 1000).toPrecision(2))} ms` : `${Number(seconds.toPrecision(2))} s`;
}

const dates = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });

export function when(time) {
  return dates.format(new Date(time));
}

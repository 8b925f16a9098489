// SPDX-License-Identifier: LGPL-2.1-or-later
export const MIB = 2 ** 20;
export const GIB = 2 ** 30;

export function size(bytes?: number): string {
  if (bytes === undefined) return "";
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 4);
  return `${Number((bytes / 1024 ** power).toFixed(1))}\u00a0${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

const dates = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "medium" });

export function time(seconds?: number): string {
  return seconds ? dates.format(seconds * 1000).replaceAll(" ", "\u00a0") : "";
}

export function link(...parts: string[]): string {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

export function readRoute(): string[] {
  try {
    return location.hash.slice(2).split("/").map(decodeURIComponent);
  } catch {
    return [""];
  }
}

/** Code that changes the address after a wait asks this first, because the user may have gone elsewhere. */
export const isAt = (address: string): boolean => link(...readRoute()) === address;

export function duration(seconds: number): string {
  const [amount, unit] =
    seconds < 3600
      ? [seconds / 60, "minute"]
      : seconds < 172_800
        ? [seconds / 3600, "hour"]
        : [seconds / 86_400, "day"];
  return count(Math.floor(amount), unit);
}

/** More exact than duration(). */
export function timeTaken(seconds: number): string {
  const minutes = Math.floor(seconds / 60);
  if (minutes >= 60) return `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
  if (minutes >= 1) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  return seconds < 1 ? "< 1 s" : `${Math.floor(seconds)} s`;
}

export function ago(seconds?: number): string {
  const elapsed = Date.now() / 1000 - (seconds ?? 0);
  return !seconds ? "" : elapsed < 60 ? "just now" : `${duration(elapsed)} ago`;
}

export const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? "" : "s"}`;
/** "a, b, and 7 more" */
export const listOf = (texts: string[], limit = 10): string =>
  texts.slice(0, limit).join(", ") + (texts.length > limit ? `, and ${texts.length - limit} more` : "");
export const names = (text = ""): string[] =>
  text
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
export const compare = new Intl.Collator(undefined, { numeric: true }).compare;

/** Merges series by time.  Each series is given oldest first, and keeps that order whatever the clock said. */
export function newestFirst<T extends { time: number }>(rows: T[], seriesOf: (row: T) => string): T[] {
  const latest = new Map<string, number>();
  const dated = [...rows].reverse().map((row) => {
    const taken = Math.min(row.time, latest.get(seriesOf(row)) ?? Infinity);
    latest.set(seriesOf(row), taken);
    return { row, taken };
  });
  return dated.sort((a, b) => b.taken - a.taken).map(({ row }) => row);
}

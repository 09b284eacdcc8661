// Formats numbers as `io/units.rs` does for the terminal.

/** Stands for a value that is not known. */
export const NONE = "–";

const whole = new Intl.NumberFormat("en-US");
const threeDigits = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/** @param {number | null} number */
export function count(number) {
  return number === null ? NONE : whole.format(number);
}

/**
 * @param {number} number
 * @param {string} noun
 */
export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/**
 * Formats a number with three digits and a prefix for its unit: `4.56 K`, `789 MB`.
 * @param {number | null} number
 */
export function scaled(number, unit = "") {
  if (number === null) return NONE;
  let prefix = "";
  for (const next of "KMGT") {
    if (number < 999.5) break;
    number /= 1000;
    prefix = next;
  }
  return `${threeDigits.format(number)} ${prefix}${unit}`.trimEnd();
}

/** @param {number | null} ms */
export function duration(ms) {
  if (ms === null) return NONE;
  if (ms < 0.9995) return `${Math.round(ms * 1000)} µs`;
  if (ms < 999.5) return `${threeDigits.format(ms)} ms`;
  return ms < 120_000 ? `${threeDigits.format(ms / 1000)} s` : span(ms / 1000);
}

/**
 * Formats a long time coarsely: `8 s`, `3 min`, `5 h`, `2 days`.
 * @param {number | null} seconds
 */
export function span(seconds) {
  if (seconds === null) return NONE;
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
  return `${count(Math.floor(seconds / 86_400))} days`;
}

/**
 * @param {string} text
 * @param {number} length
 */
export function shorten(text, length) {
  const letters = [...text];
  return letters.length > length ? `${letters.slice(0, length - 1).join("")}…` : text;
}

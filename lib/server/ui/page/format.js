// The formats of numbers, sizes and times.

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const clock = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const dayAndTime = new Intl.DateTimeFormat('en-GB', {
  day: 'numeric',
  month: 'short',
  hour: '2-digit',
  minute: '2-digit',
});
const date = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });

/** @param {number} value */
export function count(value) {
  return whole.format(value);
}

/**
 * "1 node", "3 nodes".
 *
 * @param {number} value
 * @param {string} noun
 */
export function counted(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}

/** @param {number} value shown as a whole number, or with two digits if it is small: 0.12, 3.4, 56 */
export function short(value) {
  if (Number.isInteger(value) || value >= 10) return count(value);
  return value >= 1 ? value.toFixed(1) : value.toFixed(2);
}

const MAX_SUMMARY = 200;

/** @param {string} text such as the reason of a failure, for a row of a list */
export function shortened(text) {
  const line = text.replace(/\s*\n\s*/g, ' ');
  return line.length > MAX_SUMMARY ? `${line.slice(0, MAX_SUMMARY).toWellFormed()}…` : line;
}

/** @param {number} value */
export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = value < 1 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(value) / 10));
  return `${short(value / 1024 ** power)} ${units[power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1_000) return `${short(ms)} ms`;
  if (ms < 60_000) return `${short(ms / 1_000)} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.floor(ms / 3_600_000)} h`;
  return `${Math.floor(ms / 86_400_000)} days`;
}

/** @param {number} ms since 1970 */
export function time(ms) {
  return clock.format(ms);
}

/** @param {number} ms since 1970 */
export function day(ms) {
  return date.format(ms);
}

/**
 * The time, or the date with hours and minutes if it is not today.
 *
 * @param {number} ms since 1970
 * @param {number} now
 */
export function moment(ms, now) {
  return day(ms) === day(now) ? time(ms) : dayAndTime.format(ms);
}

/**
 * "node 2", "nodes 1, 2 and 4".
 *
 * @param {readonly number[]} ids
 */
export function nodeList(ids) {
  const last = ids.at(-1);
  if (ids.length < 2) return last === undefined ? 'no node' : `node ${last}`;
  return `nodes ${ids.slice(0, -1).join(', ')} and ${last}`;
}

/**
 * Yields the brackets, braces, commas and strings of a JSON text, each with its position. A regular expression would
 * overflow the stack in a string with millions of escapes.
 *
 * @param {string} json
 * @returns {Generator<[token: string, index: number]>}
 */
export function* jsonTokens(json) {
  for (let at = 0; at < json.length; at++) {
    const start = at;
    const character = json.charAt(at);
    if (character === '"') {
      for (at++; at < json.length && json[at] !== '"'; at++) if (json[at] === '\\') at++;
      yield [json.slice(start, at + 1), start];
    } else if ('[]{},'.includes(character)) yield [character, start];
  }
}

/** Only this many characters of a value are indented, and shown at first. */
export const MAX_SHOWN = 20_000;
const MAX_INDENTS = 20;

/**
 * Indents the beginning of a JSON text. It is not parsed, because a number may have more digits than JavaScript keeps.
 *
 * @param {string} json without white space
 */
export function indented(json) {
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.max(0, Math.min(depth, MAX_INDENTS)))}`;
  const text = json.slice(0, MAX_SHOWN).replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{\}|\[\]|[[\]{},:]/g, (token) => {
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') return (depth--, line() + token);
    else if (token !== ',') return token === ':' ? ': ' : token;
    return token + line();
  });
  return text + json.slice(MAX_SHOWN);
}

/**
 * Quotes a name that would otherwise be invisible, or look like another one.
 *
 * @param {string} name
 */
export function visible(name) {
  return /^\s|\s$|^\p{C}*$/u.test(name) ? JSON.stringify(name) : name;
}

import { jsonTokens } from '../format.js';
import { stackPath } from './stack-calls.js';

/**
 * Returns the JSON of each value in a page of a range. Parsing them would round large numbers.
 *
 * @param {string} answer If it has been cut off, the last value is incomplete.
 */
export function valuesIn(answer) {
  const list = answer.slice(answer.indexOf('[') + 1);
  const values = [];
  let [depth, from, end] = [0, 0, list.length];
  for (const [token, index] of jsonTokens(list)) {
    if (token === '[' || token === '{') depth++;
    else if ((token === ']' || token === '}') && --depth < 0) {
      end = index;
      break;
    } else if (token === ',' && depth === 0) {
      values.push(list.slice(from, index));
      from = index + 1;
    }
  }
  return end === from ? values : [...values, list.slice(from, end)];
}

/**
 * @param {string} name
 * @param {Record<string, string>} query
 */
export function rangePath(name, query) {
  return `${stackPath(name)}/range?${new URLSearchParams(query)}`;
}

/**
 * Stands in for tap, which runs a test once per process and takes longer to start than all tests of the core take to run.
 * Tests are only collected here, and an assertion that fails throws.
 */
import assert from 'node:assert/strict';

/** Something that throws if the mutated code is wrong. */
export interface Check {
  readonly name: string;
  run(): unknown;
}

export const collected: Check[] = [];

function matches(found: unknown, pattern: unknown): boolean {
  if (pattern instanceof RegExp) return pattern.test(String(found));
  if (typeof pattern === 'function') return Object(found) instanceof pattern;
  if (typeof pattern !== 'object' || pattern === null) return found === pattern;
  if (typeof found !== 'object' || found === null) return false;
  if (Array.isArray(pattern) && Reflect.get(found, 'length') !== pattern.length) return false;
  return Object.entries(pattern).every(([key, part]) => matches(Reflect.get(found, key), part));
}

const assertions = {
  pass: () => undefined,
  end: () => undefined,
  ok: (found: unknown) => assert.equal(Boolean(found), true),
  notOk: (found: unknown) => assert.equal(Boolean(found), false),
  equal: (found: unknown, wanted: unknown) => assert.equal(found === wanted, true),
  not: (found: unknown, unwanted: unknown) => assert.notEqual(found, unwanted),
  strictSame: (found: unknown, wanted: unknown) => assert.deepEqual(found, wanted),
  match: (found: unknown, pattern: unknown) => assert.equal(matches(found, pattern), true),
  type: (found: unknown, type: unknown) => assert.equal(typeof found === type || matches(found, type), true),
  doesNotThrow: (action: () => unknown) => action(),
  throws: (action: () => unknown, pattern: unknown = {}) =>
    assert.throws(action, (error) => typeof pattern === 'string' || matches(error, pattern)),
};

export default {
  test(name: string, body: (t: object) => unknown): void {
    collected.push({ name, run: () => body(assertions) });
  },
};

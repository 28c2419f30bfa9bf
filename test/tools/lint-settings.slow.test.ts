// Files that break the rules of .oxlintrc.json, in the folders where these hold and where they do not.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { lint } from './support/lint.ts';
import { testDir } from '../support/test-dir.ts';

/** Each line of a file, with the rule that it breaks. */
const FILES: Record<string, [code: string, rule?: string][]> = {
  'lib/util/slices.ts': [
    ['export const one = (a: Uint8Array) => a.slice(1);', 'no-deprecated'],
    ['export const two = (a: Uint8Array<ArrayBuffer> | null) => a?.slice();', 'no-deprecated'],
    ['export const three = (a: Uint8Array) => a.subarray(1).slice();', 'no-deprecated'],
    ['export const four = (a: string) => a.slice(1);'],
    ['export const five = (a: readonly Uint8Array[]) => a.slice(1);'],
    ['export const six = (a: ArrayBuffer) => a.slice(1);'],
    ['export const seven = (a: Buffer) => a.slice(1);', 'no-deprecated'],
    ['export const eight = (a: string | Uint8Array) => a.slice(1);', 'no-deprecated'],
    ['export const nine = (a?: Buffer | string) => a?.slice(1, 2);', 'no-deprecated'],
    ['export const ten = (a: string | string[]) => a.slice(1);'],
  ],
  'lib/log/any.ts': [
    ["export { connect } from 'node:net';", 'no-restricted-imports'],
    ["export { createServer } from 'node:tls';", 'no-restricted-imports'],
    ["export { isIP, type Socket } from 'node:net';"],
    ["export { Hono } from 'hono';", 'layers'],
    ['console.log(1);', 'no-console'],
    ['setTimeout(() => 1);', 'no-restricted-globals'],
    ['Promise.resolve();', 'no-floating-promises'],
    ["export const parsed = JSON.parse('1');", 'no-unsafe-assignment'],
    ['export const known = (a: object) => (a ? 1 : 2);', 'no-unnecessary-condition'],
    ['export const same = (a: unknown) => a == 1;', 'eqeqeq'],
    ['export const mendLog = 1;', 'words'],
  ],
  'lib/transport/sockets.ts': [["export { connect } from 'node:net';"]],
  'lib/core/impure.ts': [
    ['export const now = Date.now();', 'no-restricted-globals'],
    ['export const chance = Math.random();', 'no-restricted-properties'],
  ],
  'test/any.ts': [
    ["export { assert } from 'fast-check';", 'no-restricted-imports'],
    ["export { default } from 'tap';", 'no-restricted-imports'],
    ["import t from './support/tap.ts';"],
    ['t.match({}, []);', 'array-patterns'],
    ['t.notMatch({}, { errors: [/full/] });', 'array-patterns'],
    ['t.match({}, { errors: [/full/] });'],
    ['Promise.resolve();'],
    ["t.pass('writes go on');", 'words'],
    ['export const one = (a: Uint8Array) => a.slice(1);'],
    ['export const two = (a: Buffer) => a.slice(1);', 'no-deprecated'],
  ],
};

t.test('each rule holds where it should', async (t) => {
  const files = Object.entries(FILES).map(([file, lines]) => [file, lines.map(([code]) => code).join('\n')]);
  const project = {
    compilerOptions: {
      lib: ['es2023'],
      types: ['node'],
      typeRoots: [path.join(root, 'node_modules/@types')],
      strict: true,
    },
  };
  const found = await lint(testDir(t), {
    ...Object.fromEntries(files),
    'byte-slice.d.ts': readFileSync(path.join(root, 'tools/lint/byte-slice.d.ts'), 'utf8'),
    'tsconfig.json': JSON.stringify(project),
  });
  for (const [name, lines] of Object.entries(FILES))
    lines.forEach(([code, broken], i) => {
      const rules = found.filter(({ file, line }) => file === name && line === i + 1).map(({ rule }) => rule);
      t.strictSame(rules, broken === undefined ? [] : [broken], `${name}: ${code}`);
    });
});

// @shares-process
import { readdirSync, readFileSync } from 'node:fs';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';

const WARNS = /\b(?:warnOnce|warnOfFault|warnBeforeExit|warnProcess|emitWarning)\b/;

t.test('the manual lists every process warning, and no other', async (t) => {
  const sources = readdirSync(`${root}/lib`, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(`${root}/lib/${name}`, 'utf8'))
    .filter((text) => WARNS.test(text))
    .join('\n');
  const codesIn = (text: string, pattern: RegExp): string[] => [...new Set(text.match(pattern))].sort();
  t.strictSame(
    codesIn(readFileSync(`${root}/docs/findings.md`, 'utf8'), /(?<=^\| `)CORDWOOD_\w+/gm),
    codesIn(sources, /(?<!env\[')(?<=')CORDWOOD_\w+(?=')/g),
  );
  const calls = sources.match(/process\.emitWarning\([^]*?\);\n/g)!;
  t.strictSame(
    calls.filter((call) => !/\bcode\b/.test(call)),
    [],
    'each has a code',
  );
});

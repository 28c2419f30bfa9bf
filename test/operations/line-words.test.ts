// @shares-process
import t from '../support/tap.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import type { Word } from '../../lib/operations/line-words.ts';
import { Random } from '../support/random.ts';

const PIECES = [
  ' a',
  ' a',
  ' 1',
  ' 2',
  ' ',
  '\t',
  ' --',
  ' --key',
  ' --json-value',
  ' "b c"',
  '"',
  "'",
  '\\',
  'x'.repeat(300),
];

// Which of the two `nc` passes depends on where a chunk of its input ends.
for (const parser of ['parseLine', 'parseShellLine'] as const)
  t.test(`${parser} reads a string and its bytes alike`, async (t) => {
    const random = new Random(Number(process.env['PROPERTY_SEED'] ?? 1));
    const outcomeOf = (line: Word): string => {
      try {
        const request = VOCABULARY[parser](line);
        return JSON.stringify([request?.operation.audit, request?.fields, request?.idempotencyKey]);
      } catch (error) {
        return (error as Error).message;
      }
    };
    const lines = Array.from({ length: 2_000 }, () => {
      const { words } = random.pick(random.pick([VOCABULARY.commands, VOCABULARY.shortLines]));
      return words.join(' ') + Array.from({ length: random.below(5) }, () => random.pick(PIECES)).join('');
    });
    t.equal(
      lines.find((line) => outcomeOf(line) !== outcomeOf(Buffer.from(line))),
      undefined,
    );
    t.ok(lines.filter((line) => outcomeOf(line).startsWith('["')).length > 200, 'many lines are valid');
  });

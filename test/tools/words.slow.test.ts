import { readFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { lint } from './support/lint.ts';
import { testDir } from '../support/test-dir.ts';

const { WORDS } = (await import(pathToFileURL(path.join(root, 'tools/lint/words.js')).href)) as {
  WORDS: [better: string, replaced: string, pattern: RegExp | null][];
};

const projects = testDir(t);
let count = 0;

/** Returns what the rule advises for each line of a file; null if it accepts the line. */
async function adviceFor(lines: readonly string[]): Promise<(string | null)[]> {
  const found = await lint(path.join(projects, String(++count)), { 'a.ts': lines.join('\n') }, 'words');
  return lines.map((_, i) => found.find(({ line }) => line === i + 1)?.message.split(', or')[0] ?? null);
}

t.test('the rule has the table of CONTRIBUTING.md', async (t) => {
  const page = readFileSync(path.join(root, 'CONTRIBUTING.md'), 'utf8');
  const [, table] = /^\| write \| instead of \|\n.*\n((?:\|.*\n)+)/m.exec(page)!;
  t.strictSame(
    WORDS.map(([better, replaced]) => `| ${better} | ${replaced} |`),
    table!.trimEnd().split('\n'),
  );
});

t.test('each phrase of the table is rejected with its replacement, except "enough nodes"', async (t) => {
  const advice = await adviceFor(WORDS.map(([, replaced]) => `// ${replaced}`));
  WORDS.forEach(([better, replaced], i) => {
    if (replaced === 'enough nodes') t.equal(advice[i], null, replaced);
    else t.match(advice[i], new RegExp(`^Write .*"${better}".* instead of`), replaced);
  });
});

t.test('names, comments, strings and imports are checked', async (t) => {
  const cases = {
    "import './mend-jobs.ts';": 'Write "repair" instead of "mend"',
    'class LogMender {}': 'Write "repair" instead of "mender"',
    'const INSIST_MS = 1;': 'Write "retry" instead of "insist"',
    'class A { #carryOut() {} }': 'Write "apply" or "execute" instead of "carry out"',
    'let isGoneForGood;': 'Write "permanently" instead of "for good"',
    '/** Größe … Questions are answered. */': 'Write "query" instead of "questions"',
    "new Error('It goes on without a leader');": 'Write "continue" instead of "goes on"',
    'new Error(`${1} ends by itself`);': 'Write "automatically" instead of "by itself"',
    'let isMended, mended;': 'Write "repair" instead of "mended"',
  };
  t.strictSame(await adviceFor(Object.keys(cases)), Object.values(cases));
});

t.test('other meanings, released names and lint exceptions are accepted', async (t) => {
  const lines = [
    'let amend, isAmended, AMENDMENTS, recommend, residing, isANewNode;',
    '// A question mark is questionable, for good reason.',
    '// The value goes on the stack, and is gone on all nodes. Go once.',
    '// An error that passes through carries out of the loop.',
    "go.on('end');",
    "encodeEffectsQuestion(PeerKind.repairQuestion, { task: 'mend', isMended: true });",
    "// oxlint-disable-next-line cordwood/words -- Node's name",
    "terminal.question('Sure?');",
  ];
  t.strictSame(
    await adviceFor(lines),
    lines.map(() => null),
  );
});

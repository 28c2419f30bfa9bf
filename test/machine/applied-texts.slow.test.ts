// @shares-process
// The length of a stored response decides whether later commands run, so a replay must write the same texts as the release
// that wrote the log: see lib/machine/shared/refusals.ts.
import fs from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { defaultStackLimits } from '../../lib/data/stacks/state/stack-limits.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { isLevel, RELEASE_2 } from '../../lib/machine/features.ts';
import { sentenceOf } from '../../lib/machine/shared/refusals.ts';
import { root } from '../support/root.ts';
import { refusalsOf, textsInSources } from './support/applied-texts.ts';
import { run } from './support/run-machine.ts';

const FILE = path.join(root, 'test/fixtures/applied-texts.json');
const ADVICE =
  'A text that apply writes must never change: reword it in CORRECTED (lib/machine/shared/refusals.ts). A new text needs a ' +
  'new level. If it has one, or if apply cannot write it, record it with UPDATE_TEXTS=1. That never removes a text: ' +
  'delete one from test/fixtures/applied-texts.json only if apply could not write it.';

/** Returns the features that put each part at `level`, or at its newest level if that is lower. */
function featuresAt(level: number): string[] {
  return builtInMachine().features!.flatMap((feature) => {
    if (!isLevel(feature)) return feature === RELEASE_2 && level < 2 ? [] : [feature];
    return level < 2 ? [] : [feature.replace(/\d+$/, (newest) => String(Math.min(level, Number(newest))))];
  });
}

const found: Record<string, string[]> = { sources: textsInSources(root) };
const levels = builtInMachine()
  .features!.filter(isLevel)
  .map((feature) => Number(feature.split(':')[1]));
let previous: string[] = [];
for (let level = 1; level <= Math.max(...levels); level++) {
  const machine = builtInMachine();
  for (const feature of featuresAt(level)) machine.activate!(feature);
  const refusals = refusalsOf(machine);
  // Each level is recorded as its difference from the one before.
  found[`level ${level}`] = [
    ...refusals.filter((text) => !previous.includes(text)).map((text) => `+ ${text}`),
    ...previous.filter((text) => !refusals.includes(text)).map((text) => `- ${text}`),
  ];
  previous = refusals;
}

const pinned = JSON.parse(fs.readFileSync(FILE, 'utf8')) as Record<string, string[] | undefined>;
if (process.env['UPDATE_TEXTS'] === '1') {
  pinned['sources'] = [...new Set([...(pinned['sources'] ?? []), ...found['sources']!])].sort();
  for (const [name, texts] of Object.entries(found)) pinned[name] ??= texts;
  fs.writeFileSync(FILE, `${JSON.stringify(pinned, null, 2)}\n`);
}

for (const name of new Set([...Object.keys(pinned), ...Object.keys(found)]))
  t.test(`the texts that apply can write are pinned: ${name}`, async (t) => {
    const [before, now] = [pinned[name] ?? [], found[name] ?? []];
    const added = now.filter((text) => !before.includes(text));
    const removed = before.filter((text) => !now.includes(text));
    t.strictSame({ added, removed }, { added: [], removed: [] }, ADVICE);
  });

t.test('the limit of stacks or maps is named where the response is read', async (t) => {
  const machine = new StackMachine({ maxStacks: 1 });
  run(machine, [StackOp.push, 'a', 1]);
  const { value } = run(machine, [StackOp.push, 'b', 1]);
  t.equal(value, 'The stacks have reached their limit.');
  t.match(sentenceOf(value), `limit of ${defaultStackLimits.maxStacks} stacks, or the maxStacks or maxBytes`);
  t.match(sentenceOf(value), `${defaultStackLimits.maxBytes} bytes`);
  t.equal(
    sentenceOf('The maps have reached their limit.'),
    `The maps have reached their limit of ${4 * 1024 ** 3} bytes.`,
  );
});

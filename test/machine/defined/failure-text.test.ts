// @shares-process
import t from '../../support/tap.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { attach } from '../../../lib/machine/lookups.ts';
import { sentenceOf } from '../../../lib/machine/shared/refusals.ts';
import type { MachineContext } from '../../../lib/machine/state-machine.ts';
import { run } from '../support/run-machine.ts';

/** Returns the text that a node stores for a command that throws a `SyntaxError` with `message`. */
function storedFor(message: string, engineLevel: number): string {
  const machine = defineMachine({
    name: 'parser',
    collections: { values: collection() },
    commands: {
      parse() {
        throw new SyntaxError(message);
      },
    },
  });
  attach(machine, { engineLevel, features: [], effects: null } as unknown as MachineContext, '');
  return run(machine, ['parse']).value as string;
}

const ON_NODE_20 = "Expected property name or '}' in JSON at position 1";
const ON_NODE_26 = `${ON_NODE_20} (line 1 column 2)`;

t.test('the wording of an exception does not change the size of the stored response', async (t) => {
  const long = ['x', 'xx', 'xxx'].map((start) => start + '薪😀'.repeat(500));
  for (const message of ['', ON_NODE_20, ON_NODE_26, 'a\u001fb\ud800', ...long])
    t.equal(Buffer.byteLength(storedFor(message, 8)), 512, message.slice(0, 70).toWellFormed());
});

t.test('callers get the text without its padding', async (t) => {
  t.equal(sentenceOf(storedFor(ON_NODE_26, 8)), `The command failed: SyntaxError: ${ON_NODE_26}`);
  t.equal(sentenceOf(storedFor('薪'.repeat(500), 8)), `The command failed: SyntaxError: ${'薪'.repeat(159)}`);
});

t.test('a log of an earlier level replays with the text as it is', async (t) => {
  t.equal(storedFor(ON_NODE_20, 7), `The command failed: SyntaxError: ${ON_NODE_20}`);
});

// @shares-process
import t from '../support/tap.ts';
import { stackChaos } from '../sim/support/stack-chaos.ts';

const SWITCH = Symbol.for('cordwood.simulatesLinkChecks');

async function traceWith(checksLinks: boolean | undefined): Promise<string> {
  const lines: string[] = [];
  await stackChaos(7, { checksLinks, trace: (line) => void lines.push(line) });
  return lines.join('\n');
}

t.test('simulated nodes check their links in these tests, but not in those of users', async (t) => {
  const [checked, unchecked] = [await traceWith(true), await traceWith(false)];
  t.ok(checked !== unchecked, 'the checks change the run');
  t.ok((await traceWith(undefined)) === checked, 'with the switch');
  Reflect.deleteProperty(globalThis, SWITCH);
  t.teardown(() => Reflect.set(globalThis, SWITCH, true));
  t.ok((await traceWith(undefined)) === unchecked, 'without the switch');
});

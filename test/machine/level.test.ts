// @shares-process
import t from '../support/tap.ts';
import type { Client } from '../../lib/built-in/client.ts';
import { commandsIn, covers, featureOfLevel, withFeatures } from '../../lib/machine/features.ts';
import { Level, LeveledMachine } from '../../lib/machine/level.ts';
import type { Shop } from './defined/shop.ts';

class Converting extends LeveledMachine {
  readonly converted: number[] = [];

  levelOf(): number {
    return 1;
  }

  protected override onLevel(level: number): void {
    this.converted.push(level);
  }
}

t.test(
  'each level converts the data once, also if some are skipped, and never that of a snapshot',
  async (t) => {
    const machine = new Converting(new Level(5));
    t.strictSame(machine.features, ['level:5']);
    machine.restoreFeatures([featureOfLevel(2)]);
    for (const level of [2, 4, 4, 3]) machine.activate(featureOfLevel(level));
    t.strictSame([machine.converted, machine.level.inForce], [[3, 4], 4]);
  },
);

t.test('a level stands for the lower ones of its own component, and replaces them', async (t) => {
  const asked = ['map.level:9', 'map.level:11', 'level:9', 'queue.level:9'];
  t.strictSame(
    asked.map((feature) => covers(['map.level:10'], feature)),
    [true, false, false, false],
  );
  t.strictSame(withFeatures(['map', 'map.level:3', 'level:3'], ['map.level:4']), [
    'map',
    'level:3',
    'map.level:4',
  ]);
});

t.test(
  'the configuration lists the commands of the version in force, within the limits of the wire',
  async (t) => {
    const prefix = `${'p'.repeat(32)}.`;
    const commands = Array.from({ length: 100 }, (_, i) => `command${i}`);
    const first = [{ prefix, version: 1, commands, savesEarlier: true }];
    t.strictSame(
      withFeatures(['revisions'], [], first),
      ['revisions'],
      'not while earlier releases may return',
    );
    const features = withFeatures([], ['engine-level:3'], first);
    t.ok(features.every(({ length }) => length <= 64));
    t.strictSame(
      [commands.every(commandsIn(features, prefix)), commandsIn(features, prefix)('new')],
      [true, false],
    );
    const second = [{ ...first[0]!, version: 2, commands: ['new'] }];
    t.strictSame(withFeatures(features, [], second), features, 'code that is ahead leaves the list alone');
    t.equal(withFeatures(features, [`${prefix}version:2`], second).length, 3);
  },
);

/** Only compiled: the types say what arrives. */
export async function typesOfResults(client: Client): Promise<number | null> {
  const mails = client.queue<string, { sent: boolean }>('mails');
  // @ts-expect-error a number is not the queue's result
  await mails.work(() => 42);
  await mails.work(async () => {});
  return client.for<Shop>().ask('cents', 'missing');
}

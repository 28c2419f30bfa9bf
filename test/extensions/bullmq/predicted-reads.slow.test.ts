// @shares-process
// BullMQ has no table of operations, so this repeats test/operations/predicted-reads with a recorded log of its commands.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import { Status } from '../../../protocol/constants.ts';
import { ReadRecorder } from '../../operations/support/read-recorder.ts';
import { root } from '../../support/root.ts';

t.test('a command in the log reads every page that is predicted for it', async (t) => {
  const file = path.join(root, 'test/fixtures/bullmq-rules-2.json.gz');
  const { commands } = JSON.parse(gunzipSync(readFileSync(file)).toString()) as {
    commands: [command: [op: number, name: string, inputs: unknown], timeMs: number][];
  };
  const recorder = new ReadRecorder();
  const [excess, names] = [new Set<string>(), new Set<string>()];
  for (const [command] of commands.slice(0, 700)) {
    const [, name] = command;
    const { answer, predicted, real } = recorder.record(command, ['bullmq'], 'in the log');
    // Every command reads the record of its queue.
    if (new Set(Array.from(predicted, ({ owner }) => owner)).size > 1) names.add(name);
    for (const page of predicted)
      if (answer.status === Status.ok && !real.has(page)) excess.add(`${name} reads table ${page.owner}`);
  }
  t.strictSame([...excess], []);
  for (const name of 'add complete extendLocks fail giveBack log postpone retry setProgress'.split(' '))
    t.ok(names.has(name), `${name} has a prediction`);
  t.ok(recorder.isUndisturbed);
});

// Whichever keys are discarded in the middle of a recorded log, the rest of it runs, and lists and jobs agree.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from 'tap';
import { COMMANDS_BY_RULES, RulesPart } from '../../../lib/data/bullmq/state/bull-part.ts';
import { List } from '../../../lib/data/bullmq/state/calls.ts';
import type { Store } from '../../../lib/data/bullmq/state/store.ts';
import { DISCARD } from '../../../lib/machine/abilities.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { someRange, withMaps } from '../../machine/support/lost-ranges.ts';
import { randomFrom } from '../../support/random.ts';
import { root } from '../../support/root.ts';

const file = path.join(root, 'test/fixtures/bullmq-rules-2.json.gz');
const { commands } = JSON.parse(gunzipSync(readFileSync(file)).toString()) as {
  commands: [unknown, number][];
};
const log = commands.slice(0, 700).map(([command, timeMs]) => ({ bytes: encodeValue(command), timeMs }));

function faultsOf(store: Store): string[] {
  const { queues, jobs, contents, lists, leases, leaseEnds, schedulers } = store.tables;
  const faults: string[] = [];
  for (const queue of [...queues.keys()].map((name) => store.queue(name)))
    for (const list of Object.values(List)) {
      const ids = [...lists.entries({ prefix: `${list}${queue.name}\0` })].map(([, id]) => id);
      if (ids.length !== queue.count(list)) faults.push(`the length of list ${list}`);
      if (list !== List.schedulers && ids.some((id) => store.job(queue, id)?.state !== list))
        faults.push(`a job of list ${list}`);
    }
  if (jobs.size !== contents.size || lists.size !== jobs.size + schedulers.size) faults.push('sizes');
  if ([...leases.entries()].filter(([, [, endMs]]) => endMs > 0).length !== leaseEnds.size)
    faults.push('leases');
  return faults;
}

for (let seed = 0; seed < 15; seed++)
  t.test(`seed ${seed}`, async (t) => {
    const pick = randomFrom(seed + 15 * Number(process.env['PROPERTY_SEED'] ?? 1));
    const [part, maps] = withMaps(() => new RulesPart(COMMANDS_BY_RULES));
    for (const feature of part.features) part.activate(feature);
    const owners = new Set([
      seed % maps.length,
      ...Array.from({ length: pick(2) * pick(8) }, () => pick(maps.length)),
    ]);
    const discardAt = 200 + pick(300);
    const faults: unknown[] = [];
    for (const [at, { bytes, timeMs }] of log.entries()) {
      const meta = { index: at + 1, revision: at + 1, timeMs };
      if (at === discardAt) {
        part[DISCARD](
          [...owners].map((owner) => someRange(maps, owner, pick)),
          at + 1,
        );
        faults.push(...part.look('', faultsOf));
      }
      if ((part.dueMs!() ?? Infinity) <= timeMs) part.tick!({ ...meta, newLeader: false });
      const out = new ByteWriter();
      if (part.apply(bytes, 0, bytes.length, out, meta) === 0) continue;
      const error = String(decodeValue(out.take()));
      if (/undefined|null/.test(error)) faults.push(error);
    }
    t.strictSame([...faults, ...part.look('', faultsOf)], []);
  });

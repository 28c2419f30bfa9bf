// @shares-process
import t from '../../../support/tap.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { ATTACH } from '../../../../lib/machine/abilities.ts';
import { FRESH_CLAIMS_LEVEL } from '../../../../lib/machine/engine-levels.ts';
import type { MachineContext } from '../../../../lib/machine/state-machine.ts';
import { randomFrom } from '../../../support/random.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { PartRun } from '../../../machine/support/part-run.ts';
import { sampledSeeds } from '../../../support/sampled-seeds.ts';

const STEPS = 1500;

/** Does the same at random to a lock service whatever its claims are, and returns all that can be seen of it. */
function story(seed: number, names: number, settles: boolean): string {
  const random = randomFrom(seed);
  const locks = new PartRun(new LockPart());
  const seen: unknown[] = [];
  for (let step = 0; step < STEPS; step++) {
    const name = `${'n'.repeat(random(20) === 0 ? 200 : 1)}${random(names)}`;
    const owner = `owner ${random(3)}`;
    const lease = 1000 * (1 + random(20));
    const choice = random(20);
    if (choice < 9) {
      const rest = choice < 6 ? [] : [random(2) === 0, 1 + random(2), 500 * random(2)];
      seen.push(locks.run(LockOp.acquire, name, owner, lease, ...rest, ...(choice === 8 ? ['value'] : [])));
    } else if (choice < 16) seen.push(locks.run(LockOp.release, name, owner));
    else if (choice === 16) seen.push(locks.run(LockOp.renew, name, owner, lease));
    else if (choice === 17) seen.push(locks.ask(LockOp.claim, name, owner), locks.ask(LockOp.holders, name));
    else if (choice === 18) seen.push(locks.pass(random(3000), random(10) === 0));
    else {
      const bytes = Buffer.from(name);
      for (const token of [locks.revision, locks.revision - 1, locks.revision - random(50)])
        seen.push(locks.part.isHeld(bytes, 0, bytes.length, token));
    }
    // As if much else had happened: what is held by then is held for long.
    if (random(1000) === 0) locks.revision += 100_000;
    if (settles) locks.part.snapshot().release();
    seen.push(locks.part.dueMs(), locks.part.counts());
  }
  seen.push(locks.ask(LockOp.locks), collect(locks.part.snapshot()).toString('base64'));
  return JSON.stringify(seen);
}

for (const names of [3, 300, 100_000])
  t.test(`fresh claims behave like all others, with ${names} locks`, async (t) => {
    for (const seed of sampledSeeds(1, 5))
      t.ok(story(seed, names, false) === story(seed, names, true), `seed ${seed}`);
  });

t.test('after an upgrade, no query, snapshot or restore changes which claims are fresh', async (t) => {
  const context = { engineLevel: FRESH_CLAIMS_LEVEL - 1 };
  const [quiet, busy, old] = [
    new PartRun(new LockPart()),
    new PartRun(new LockPart()),
    new PartRun(new LockPart()),
  ];
  for (const { part } of [quiet, busy]) part[ATTACH](context as MachineContext);
  const random = randomFrom(1);
  for (let round = 0; round < 6; round++) {
    if (round === 2) context.engineLevel++;
    for (let i = 0; i < 1000; i++) {
      const claim = [`n${random(5000)}`, `owner ${random(2)}`];
      const command = random(4) === 0 ? [LockOp.release, ...claim] : [LockOp.acquire, ...claim, 60_000];
      for (const locks of [quiet, busy, old]) locks.run(...command);
      busy.ask(LockOp.holders, claim[0]);
    }
    for (const locks of [quiet, busy, old]) locks.revision += 40_000;
    for (const { part } of [busy, old]) await part.restore(chunked(collect(part.snapshot()), 1000));
    const [listed, expected] = [busy, old].map((locks) =>
      JSON.stringify(locks.ask(LockOp.locks, 'n12', 'n123')),
    );
    t.match(expected, 'n12');
    t.equal(listed, expected);
  }
  t.ok(collect(quiet.part.snapshot()).equals(collect(busy.part.snapshot())));
});

t.test('a lock is found among any number of others', async (t) => {
  const locks = new PartRun(new LockPart());
  const count = 20_000;
  for (let i = 0; i < count; i++) locks.run(LockOp.acquire, `lock ${i}`, 'a', 60_000);
  t.match(locks.part.counts(), { locks: count, lock_claims: count });
  let released = 0;
  for (let i = 0; i < count; i++) if (locks.run(LockOp.release, `lock ${i}`, 'a')[1] === true) released++;
  t.equal(released, count);
  t.match(locks.part.counts(), { locks: 0, lock_claims: 0 });
  t.equal(locks.part.dueMs(), null);
});

// @shares-process
import t from '../../../support/tap.ts';
import { claimLock, type GrantedClaim } from '../../../../lib/data/locks/client/claim-lock.ts';
import { Election } from '../../../../lib/data/locks/client/election.ts';
import { Lock } from '../../../../lib/data/locks/client/lock.ts';
import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';

const TURN_BEGAN_MS = 900;

/** Claims a lock that is free. The answer to each request takes the time that `answerMs` says, or none. */
async function claim(waitMs: number, answerMs: number[] = []): Promise<[GrantedClaim | null, number]> {
  let nowMs = 1000;
  let asked = 0;
  const calls: PartCalls = {
    runtime: { ...systemRuntime, now: () => nowMs },
    turnNow: () => TURN_BEGAN_MS,
    answeredMs: () => nowMs,
    waitToTake: () => Promise.resolve(false),
    level: () => 0,
    whenLevelsKnown: () => null,
    beforeNextCall: (makeCall) => makeCall(),
    write: async (_options, decode, writeBody) => {
      writeBody(new ByteWriter());
      nowMs += answerMs[asked++] ?? 0;
      const body = encodeValue([7, 1_700_000_000_000, 8]);
      return decode(Status.ok, body, 0, body.length);
    },
    read: () => Promise.reject(new Error('there is nothing to wait for')),
  };
  const request = { name: 'printer', owner: 'me', ttlMs: 1000 };
  return [await claimLock(calls, request, waitMs, undefined, (granted) => granted), asked];
}

t.test('a lock whose answer came too late is asked for again', async (t) => {
  const [granted, asked] = await claim(0, [1000, 300]);
  t.equal(asked, 2);
  t.match(granted, { token: 7, endMs: 1_700_000_000_000, askedMs: 2000, safeMs: 950 });
});

t.test('a holder relies on nearly its whole lease', async (t) => {
  t.match(await claim(0, [500]), [{ safeMs: 950 }, 1]);
});

t.test('a wait that is limited begins when the lock is asked for', async (t) => {
  t.match(await claim(20), [{ askedMs: 1000 }, 1]);
  // All others count from when the turn began, so that the lease ends too early for the client, and never too late.
  t.match(await claim(0), [{ askedMs: TURN_BEGAN_MS }, 1]);
});

t.test('a wait without a limit lasts for months', async (t) => {
  const DAY_MS = 86_400_000;
  let nowMs = 0;
  const calls: PartCalls = {
    runtime: { ...systemRuntime, now: () => nowMs },
    turnNow: () => nowMs,
    answeredMs: () => nowMs,
    waitToTake: () => Promise.resolve(false),
    level: () => 0,
    whenLevelsKnown: () => null,
    beforeNextCall: (makeCall) => makeCall(),
    write: async (_options, decode) => {
      const isFree = nowMs >= 100 * DAY_MS;
      if (!isFree) nowMs += DAY_MS;
      const body = encodeValue([isFree ? 7 : null, 1, 8]);
      return decode(Status.ok, body, 0, body.length);
    },
    read: () => Promise.reject(new Error('each renewal is overdue')),
  };
  await using held = await new Lock(calls, 'printer', 1).acquire();
  t.equal(held.token, 7);
  nowMs = 0;
  await using leadership = await new Election(calls, 'scheduler').campaign('me');
  t.equal(leadership.token, 7);
});

// @shares-process
import t from '../../../../support/tap.ts';
import { RefusalLists } from '../../../../../lib/machine/sessions/refusal-lists.ts';
import {
  NOT_BLOCKED,
  RepairNotices,
  type RepairNoticesDeps,
} from '../../../../../lib/node/7-repair/data/loss/repair-notices.ts';

const [STORED, APPLIED] = [5, 9];

/** Returns the notices of the follower 1, and a function that lets time pass. */
function follower(): [notices: RepairNotices, at: (nowMs: number) => void] {
  const clock = { nowMs: 0 };
  const notices = new RepairNotices(
    {
      core: { role: 'follower', config: { members: [{ id: 1 }, { id: 2 }, { id: 3 }] } },
      options: {
        id: 1,
        electionTimeoutMs: 100,
        heartbeatMs: 10,
        runtime: { now: () => clock.nowMs },
        logger: { error: () => undefined },
      },
      log: { snapshots: { latest: { meta: { index: STORED } } } },
      transport: { send: () => undefined, flush: () => undefined },
      connected: new Set([2, 3]),
      state: { appliedIndex: APPLIED, refusals: new RefusalLists() },
    } as unknown as RepairNoticesDeps,
    { repeatsOf: () => [] },
  );
  return [notices, (nowMs) => notices.turn((clock.nowMs = nowMs), NOT_BLOCKED)];
}

const blockedAt = (index: number) => ({ index, lostAt: null, refused: [] });

t.test('a node keeps its snapshot for a peer that it can still go back for', async (t) => {
  for (const [notice, keeps] of [
    [blockedAt(STORED + 1), true],
    [blockedAt(STORED), false],
    [{ ...blockedAt(APPLIED), awaitsOperator: true }, false],
  ] as const) {
    const [notices] = follower();
    notices.handle(2, notice);
    t.equal(notices.keepsSnapshot, keeps, JSON.stringify(notice));
  }
});

t.test('it does so for a moment after the peer has continued, and never for ever', async (t) => {
  const [notices, at] = follower();
  for (const index of [7, 0]) notices.handle(2, blockedAt(index));
  t.ok(notices.keepsSnapshot);
  at(20);
  t.notOk(notices.keepsSnapshot);
  for (const [nowMs, keeps] of [
    [20, true],
    [3020, false],
  ] as const) {
    notices.handle(2, blockedAt(7));
    for (let ms = 20; ms <= nowMs; ms += 50) {
      at(ms);
      notices.handle(2, blockedAt(7));
    }
    t.equal(notices.keepsSnapshot, keeps);
  }
});

t.test('a slow node saves a refusal while the others stand before the next', async (t) => {
  const [notices] = follower();
  notices.handle(2, { ...blockedAt(APPLIED + 1), refused: [{ index: APPLIED, offset: 0 }] });
  t.strictSame([notices.unsavedIndex, notices.keepsSnapshot], [APPLIED, false]);
  notices.handle(3, blockedAt(APPLIED));
  t.ok(notices.keepsSnapshot, 'but not while a peer may need the state before it');
});

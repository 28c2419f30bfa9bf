// @shares-process
import t from '../../../support/tap.ts';
import { Topics } from '../../../../lib/machine/topics.ts';
import { Waiters } from '../../../../lib/node/4-serve-requests/reads/waiters.ts';

/** A leader on which there is nothing to take. */
function leader() {
  const state = {
    appliedIndex: 1,
    stock: () => ({ ready: 0, taken: 0 }),
    knowsKey: () => false,
    topics: new Topics(),
    topicOf: () => null,
    pager: { bad: { lastMissed: null }, failure: null },
  };
  const waiters = new Waiters({
    core: { role: 'leader', termCommitted: true },
    state,
    wake: () => undefined,
  } as never);
  const wait = (ticket: string, waitMs: number): Promise<boolean> =>
    new Promise((settle, fail) => {
      const request = { command: Uint8Array.of(1), waitMs, waitedMs: 0, ticket, key: '' };
      waiters.wait({ ...request, isGone: () => false, settle, fail }, 0);
    });
  return { state, waiters, wait };
}

t.test('a wait that was cancelled asks for no turn after its time', async (t) => {
  const { state, waiters, wait } = leader();
  const waiting = wait('a', 1000);
  waiters.turn(0);
  t.equal(waiters.nextTurnMs(), 1000);
  waiters.leave('a');
  t.equal(await waiting, false);
  state.appliedIndex++;
  waiters.turn(10);
  waiters.turn(1000);
  t.equal(
    waiters.nextTurnMs(),
    Infinity,
    'a time in the past would cause turn after turn, each of which looks like a stall',
  );
});

// @shares-process
import t from '../../support/tap.ts';
import { defineMachine } from '../../../lib/machine/defined/define-machine.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { Status } from '../../../protocol/constants.ts';
import { applyAll, frame } from '../support/run-machine.ts';

const MIB = 1 << 20;

const fresh = (): ReplicatedState =>
  new ReplicatedState(
    defineMachine<object, number>({
      name: 'echo',
      version: 1,
      initial: () => ({}),
      apply: (_state, bytes) => new Uint8Array(bytes),
      query: () => null,
    }),
  );

t.test('a too large answer is reported, and one that exceeds the total can come later', async (t) => {
  const state = fresh();
  const writes = [{ body: 40 * MIB }, { body: 40 * MIB }, { body: 65 * MIB }, { body: 1 }];
  const answers = applyAll(state, writes);
  t.strictSame(
    answers.map(({ status }) => status),
    [Status.ok, Status.unknown, Status.unknown, Status.ok],
  );
  t.equal(answers[1]!.value, null);
  t.match(answers[2]!.value, { code: 'TOO_LARGE', message: /it ran/ });

  const other = fresh();
  const batch = Buffer.concat(writes.map(frame));
  other.applyBatch(batch, 0, batch.length, { index: 1, timeMs: 0 }, []);
  t.equal(other.answersHash, state.answersHash, 'replicas that answer nobody are equal');
});

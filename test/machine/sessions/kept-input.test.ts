// @shares-process
// What a defined machine keeps of its commands, as almost every machine does.
import { ExtData } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { defineMachine } from '../../../lib/machine/defined/define-machine.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import type { ApplyMeta, StateMachine } from '../../../lib/machine/state-machine.ts';
import { applyAll, ask, chunked, collect, run } from '../support/run-machine.ts';

interface Journal {
  entries: { what: unknown; meta: ApplyMeta }[];
}

function journal(): StateMachine {
  return defineMachine<Journal>({
    name: 'journal',
    version: 1,
    initial: () => ({ entries: [] }),
    apply: (state, what, meta) => state.entries.push({ what, meta }),
    query: (state) => state.entries,
  });
}

t.test('a machine that stores `meta` can be saved, however many commands were in one entry', async (t) => {
  const state = new ReplicatedState(journal());
  applyAll(state, [{ body: 'a' }, { body: 'b' }], 5);
  const copy = new ReplicatedState(journal());
  await copy.restore(chunked(collect(state.snapshot())));
  const meta = { index: 1, timeMs: 5 };
  t.strictSame(ask(copy.machine, 0).value, [
    { what: 'a', meta },
    { what: 'b', meta },
  ]);
});

t.test('storing a few bytes of a command or snapshot does not keep the rest in memory', async (t) => {
  let kept: Uint8Array[] = [];
  const digests = (): StateMachine =>
    defineMachine<{ all: Uint8Array[] }, { digest: Uint8Array; note?: ExtData }>({
      name: 'digests',
      version: 1,
      initial: () => ({ all: [] }),
      apply(state, { digest, note }) {
        state.all.push(digest);
        if (note !== undefined) state.all.push(note.data as Uint8Array);
      },
      query: (state) => {
        kept = state.all;
      },
    });
  const machine = digests();
  const large = new Uint8Array(1 << 20);
  run(machine, { digest: new Uint8Array(32).fill(1), body: large });
  run(machine, { digest: new Uint8Array(32).fill(2), body: 'x'.repeat(1 << 20) });
  run(machine, { digest: large, note: new ExtData(5, new Uint8Array(32).fill(3)) });
  const sizes = [32, 32, 1 << 20, 32];
  const copy = digests();
  await copy.restore(chunked(collect(machine.snapshot())), 1);
  for (const each of [machine, copy]) {
    ask(each, 0);
    t.strictSame(
      kept.map(({ length }) => length),
      sizes,
    );
    t.strictSame(
      kept.map((bytes) => bytes[0]),
      [1, 2, 0, 3],
    );
    for (const { length, buffer } of kept) t.ok(buffer.byteLength <= 2 * length, `${buffer.byteLength}`);
  }
});

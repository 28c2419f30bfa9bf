import { readU32 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { ChangeEffect } from '../../../protocol/peer/peer-effects.ts';
import { recordBodyBytes, recordBytes } from '../../../protocol/record.ts';
import type { Index, Term } from '../../core/types.ts';
import type { AnswerFiles, AnswerRecord } from '../../log/directory/answer-files.ts';
import type { LogStore, Recovery } from '../../log/log-store.ts';
import { type Effects, nameOfChange } from '../../machine/effects.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { type Runtime, yieldToIo } from '../../util/runtime.ts';
import { applyRecord } from '../loop/applier.ts';

const READ_BYTES = 1 << 18;

/**
 * Applies the entries that an earlier process had applied, and checks that each command does what it did then. This
 * happens before the node meets any other: once it has announced a new version, the cluster may put that in force, and
 * the old code could no longer start. Resolves to the number of bytes applied.
 *
 * @throws CordwoodError `INCOMPATIBLE_VERSION`, which names the command
 */
export async function replayChecked(
  state: ReplicatedState,
  effects: Effects,
  log: LogStore,
  files: AnswerFiles,
  runtime: Runtime,
): Promise<number> {
  try {
    return await replay(state, effects, log, files, runtime);
  } catch (error) {
    // Only a node that has started can fetch a page from its peers.
    if (state.pager.lost === null) throw error;
    return 0;
  }
}

async function replay(
  state: ReplicatedState,
  effects: Effects,
  log: LogStore,
  files: AnswerFiles,
  runtime: Runtime,
): Promise<number> {
  const { recovery } = log;
  let slice: Uint8Array = new Uint8Array(0);
  let at = 0;
  let applied = 0;
  for (const record of files.read()) {
    // The leader's log may have had the entry before this one did. If index and term agree, so do all entries up to it.
    if (record.index <= state.appliedIndex || termAt(recovery, record.index) !== record.term) continue;
    while (state.appliedIndex < record.index) {
      const index = state.appliedIndex + 1;
      if (at >= slice.length) {
        await yieldToIo(runtime);
        await state.pager.caughtUp();
        slice = (await log.read(index, recovery.lastIndex, READ_BYTES)).bytes;
        at = 0;
      }
      const apply = (): void => applyRecord(state, index, slice, at, []);
      if (index === record.index) compare(apply, effects, record, files.path);
      else apply();
      const bytes = recordBytes(recordBodyBytes(slice, at));
      at += bytes;
      applied += bytes;
    }
  }
  return applied;
}

/** Returns 0 for an entry that is not in the log, or if the log is damaged. */
function termAt({ damage, lastIndex, termRuns }: Recovery, index: Index): Term {
  if (damage !== null || index > lastIndex) return 0;
  return termRuns.findLast(({ first }) => first <= index)?.term ?? 0;
}

function compare(apply: () => void, effects: Effects, record: AnswerRecord, path: string): void {
  const { index, digests, isWhole } = record;
  const count = digests.length / 4;
  effects.check = (place, digest, describe) => {
    if (place < count ? readU32(digests, 4 * place) !== digest : isWhole)
      throw differs(describe(), place, index, path);
  };
  try {
    apply();
  } finally {
    effects.check = null;
  }
  const made = effects.digests.position / 4;
  if (made < count) throw differs(undefined, made, index, path);
}

function differs(change: ChangeEffect | undefined, place: number, index: Index, path: string): CordwoodError {
  const keys = (change?.writes ?? []).slice(0, 3).map(([key]) => key);
  return new CordwoodError(
    'INCOMPATIBLE_VERSION',
    `With this code, ${nameOfChange(change, place, index)} would answer or write something else than when it ran` +
      `${keys.length > 0 ? `; it now writes ${keys.join(', ')}` : ''}. Nothing was changed. Start the node once with the ` +
      'code that it ran before, and stop it with node.close(): then nothing is left to replay. If the code is the same, the ' +
      `command uses a clock or random numbers; to accept what it does now, remove ${path}.`,
  );
}

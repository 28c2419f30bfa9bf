import { readU32 } from '../../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { ChangeEffect } from '../../../../protocol/peer/peer-effects.ts';
import type { Index } from '../../../core/types.ts';
import type { AnswerRecord } from '../../../log/directory/answer-files.ts';
import { type Effects, nameOfChange } from '../../../machine/effects.ts';

/**
 * The most records to reload, which is more than `Effects` remembers. Without a limit, a million might be
 * read: they are kept while the backup store is down.
 */
export const MAX_RECALLED: number = 1 << 15;

/** Applies an entry again. Throws `INCOMPATIBLE_VERSION` if it does not do what its record says. */
export function compare(apply: () => void, effects: Effects, record: AnswerRecord, nextStep: string): void {
  const { index, digests, isWhole } = record;
  const count = digests.length / 4;
  effects.check = (place, digest, describe) => {
    if (place < count ? readU32(digests, 4 * place) !== digest : isWhole)
      throw differs(describe(), place, index, nextStep);
  };
  try {
    apply();
  } finally {
    effects.check = null;
  }
  const made = effects.digests.position / 4;
  if (made < count) throw differs(undefined, made, index, nextStep);
}

function differs(
  change: ChangeEffect | undefined,
  place: number,
  index: Index,
  nextStep: string,
): CordwoodError {
  const keys = (change?.writes ?? []).slice(0, 3).map(([key]) => key);
  return new CordwoodError(
    'INCOMPATIBLE_VERSION',
    `With this code, ${nameOfChange(change, place, index)} would answer or write ` +
      `something different from when it first ran${keys.length > 0 ? `; it now writes ${keys.join(', ')}` : ''}. ` +
      `Nothing was changed. ${nextStep}`,
  );
}

import type { RepairNotice } from '../../../../../protocol/peer/peer-repair.ts';

export type Verdict = 'refuse' | 'skip lost values' | 'wait';

/**
 * Decides about a logged command whose data no member can read, from the notices of `members`. The command is
 * refused only if no member can have answered it. Skipping the body of a job changes no result.
 */
export function verdictOf(members: readonly Pick<RepairNotice, 'canSkip' | 'unansweredThrough'>[]): Verdict {
  if (members.every(({ unansweredThrough = 0 }) => unansweredThrough > 0)) return 'refuse';
  if (members.every(({ canSkip }) => canSkip === true)) return 'skip lost values';
  return 'wait';
}

import { type BadPage, UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import { PREFETCH, LOSS } from '../../../../machine/abilities.ts';
import { ask, askLoss, type Askable, descend } from '../../../../machine/router.ts';
import type { ReplicatedState } from '../../../../machine/sessions/replicated-state.ts';

/**
 * Returns a bad page that `command` would need if it ran now; null if there is none, or its part cannot tell. `damageOf` is
 * given for a command that is not in the log yet.
 */
export function forecast(
  { machine, pager }: ReplicatedState,
  command: Uint8Array,
  damageOf?: (part: Askable) => readonly Place[],
): BadPage | null {
  if (pager.bad.count === 0 || pager.failure !== null) return null;
  const end = command.length;
  let page: BadPage | undefined;
  try {
    askLoss(machine, 'reads', command, 0, end, damageOf?.(descend(machine, LOSS, command, 0, end).machine));
    // For a user's commands, a prefetch only guesses the keys.
    if (descend(machine, PREFETCH, command, 0, end).machine.isStable === true)
      pager.prefetch(
        () => ask(machine, PREFETCH, command, 0, end),
        (address) => (page ??= pager.bad.at(address)),
      );
  } catch (error) {
    // Other errors do not count: the bytes are a client's, and a failure of the pager stops the node in its next turn.
    if (error instanceof UnreadablePage) return error.page;
  }
  return page ?? null;
}

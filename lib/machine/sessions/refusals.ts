import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';

/**
 * The commands and ticks that the cluster has refused because their data was lost. Their entries do not say so, and a replay on a
 * state that still has the data would run them. So the state remembers them for a continuous backup, which a later leader
 * may have to ship. A restore adds those of the entries that it is about to replay.
 */
export interface Refusals {
  /** In the order of the log. */
  readonly commands: readonly LoggedCommand[];
  /** Refusals up to this entry may be missing from the list. */
  readonly forgottenIndex: number;
}

export const NO_REFUSALS: Refusals = { commands: [], forgottenIndex: 0 };

/**
 * An offset at which no frame begins. It refuses nothing: its entry runs without the values that cannot be read, as far as
 * their part can do that (`MachineContext.skipsLostValues`).
 */
export const SKIPS_LOST_VALUES = 2;

export function skipsLostValues({ offset }: LoggedCommand): boolean {
  return offset === SKIPS_LOST_VALUES;
}

/**
 * Another such offset, for `Amendment.skipsIds`. From its entry on, jobs get ids that the log cannot name. Without the commands
 * that `recover` has dropped, the ids would shift, and a later `cancel` would remove the neighbour of its job.
 */
export const SKIPS_IDS = 3;

/** How many past refusals the state keeps. It affects the replicated state, so it must never change. */
const REMEMBERED = 1024;

/** Returns the commands of both lists in the order of the log, each once. */
export function unionOf(some: readonly LoggedCommand[], others: readonly LoggedCommand[]): LoggedCommand[] {
  return [...some, ...others]
    .sort((a, b) => a.index - b.index || a.offset - b.offset)
    .filter(({ index, offset }, i, all) => index !== all[i - 1]?.index || offset !== all[i - 1]!.offset);
}

/** Returns what is remembered after the entry `index`, of which `refused` did not run. `keeps`: see `REFUSALS_LEVEL`. */
export function afterRefusal(
  before: Refusals,
  index: number,
  refused: readonly LoggedCommand[],
  keeps: boolean,
): Refusals {
  const commands = unionOf(before.commands, refused);
  const past = commands.findLastIndex((command) => command.index <= index) + 1;
  if (!keeps) return { ...before, commands: commands.slice(past) };
  if (past <= REMEMBERED) return { ...before, commands };
  return {
    commands: commands.slice(past - REMEMBERED),
    forgottenIndex: commands[past - REMEMBERED - 1]!.index,
  };
}

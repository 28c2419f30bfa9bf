import { RECORD_HEADER_BYTES } from '../../../../../protocol/constants.ts';
import { decodeConfig } from '../../../../../protocol/peer/config-codec.ts';
import {
  decodeCommands,
  encodeCommands,
  type LoggedCommand,
} from '../../../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordIndex, recordKind, recordsIn } from '../../../../../protocol/record.ts';
import type { ConfigAt } from '../../../../core/config-stack.ts';
import { type Amendment, type Config, EntryKind, type Index } from '../../../../core/types.ts';
import type { LogSlice } from '../../../../log/log-store.ts';
import { SKIPS_IDS } from '../../../../machine/sessions/refusals.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { type Causes, NO_CAUSE } from '../../../0-base/loop/cause.ts';

export type AmendmentsDeps = Pick<CommonDeps, 'core' | 'holds' | 'state' | 'wake'>;

function commandsOf({ index, outcome, skipsIds }: Amendment): LoggedCommand[] {
  return [...(skipsIds ? [{ index, offset: SKIPS_IDS }] : []), ...(outcome ? decodeCommands(outcome) : [])];
}

/** Returns the commands that these configurations refuse, by their entries. */
export function refusedBy(configs: readonly ConfigAt[]): Map<Index, LoggedCommand[]> {
  const refused = new Map<Index, LoggedCommand[]>();
  for (const { config } of configs)
    for (const command of config.amendment ? commandsOf(config.amendment) : []) {
      if (!refused.has(command.index)) refused.set(command.index, []);
      refused.get(command.index)!.push(command);
    }
  return refused;
}

/** Returns the configurations with amendments among these records. */
export function amendmentsIn(slices: Iterable<LogSlice>): ConfigAt[] {
  const found: ConfigAt[] = [];
  for (const { bytes } of slices)
    for (const at of recordsIn(bytes)) {
      if (recordKind(bytes, at) !== EntryKind.config) continue;
      const body = at + RECORD_HEADER_BYTES;
      const config = decodeConfig(bytes, body, body + recordBodyBytes(bytes, at));
      if (config.amendment !== undefined) found.push({ index: recordIndex(bytes, at), config });
    }
  return found;
}

/**
 * Follows the amendments in the log, which refuse commands of earlier entries. `recover` writes them. A stored log may
 * also have them in pairs: an open one, which stops each node before the command, and one with the outcome.
 */
export class Amendments {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: AmendmentsDeps;
  /**
   * The configuration at the last check; null if an amendment is unsettled, so that the check must be
   * repeated.
   */
  #seen: Config | null = null;
  /** The amendment that stops this node. */
  #pending: Amendment | null = null;
  #settledIndex: Index = 0;

  constructor(deps: AmendmentsDeps) {
    this.#deps = deps;
    deps.holds.register({
      name: 'amendment',
      why: () =>
        'a later, uncommitted log entry may mark a command as refused; ' +
        'the hold ends when a leader has committed that entry',
      applyLimit: () => this.limit,
    });
  }

  /** The last entry that may be applied. The state knows all refusals up to that entry. */
  get limit(): Index {
    if (this.#seen !== this.#deps.core.config) this.#look();
    return this.#pending === null ? Infinity : this.#pending.index - 1;
  }

  /**
   * A leader closes an amendment that an earlier leader has left open, with an outcome that refuses nothing.
   */
  turn(): void {
    const { core, wake } = this.#deps;
    if (core.role !== 'leader' || this.limit === Infinity) return;
    const { index, outcome } = this.#pending!;
    if (outcome === null && typeof core.proposeAmendment({ index, outcome: encodeCommands([]) }) === 'number')
      wake();
  }

  #look(): void {
    const { core, state } = this.#deps;
    const all = core.state.configs.all().filter(({ config }) => config.amendment !== undefined);
    // An outcome must also be durable here: after a restart, the node replays the entry and needs the outcome
    // in its own log.
    const settled = all.filter(({ index }) => index <= Math.min(core.commitIndex, core.durableIndex));
    const last = settled.at(-1);
    const next = all[settled.length] ?? (last?.config.amendment!.outcome === null ? last : undefined);
    this.#pending = next?.config.amendment ?? null;
    this.#seen = settled.length === all.length ? core.config : null;
    if (last === undefined || last.index === this.#settledIndex) return;
    this.#settledIndex = last.index;
    state.refusals.amended = refusedBy(settled);
  }
}

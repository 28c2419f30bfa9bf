import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import {
  decodeCommands,
  encodeCommands,
  type LoggedCommand,
  type RepairNotice,
} from '../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordIndex, recordKind, recordsIn } from '../../../protocol/record.ts';
import type { ConfigAt } from '../../core/config-stack.ts';
import { type Amendment, type Config, EntryKind, type Index, type NodeId } from '../../core/types.ts';
import type { LogSlice } from '../../log/log-store.ts';
import { AMENDMENTS_LEVEL } from '../../machine/engine-levels.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { LostCommands } from './lost-commands.ts';
import { MAX_REPEATS, refusable, type Standing } from './repair-notices.ts';

type Consent = NonNullable<RepairNotice['consent']>;
type Consenting = Standing & Consent;

export type AmendmentsDeps = Pick<CommonDeps, 'core' | 'options' | 'state' | 'wake'> & {
  readonly lostCommands: Pick<LostCommands, 'repeatsOf' | 'unansweredThrough'>;
  readonly pageRepair: { noticeOf(member: NodeId): Standing | undefined };
};

/** Returns the commands that these configurations refuse, by their entries. */
export function refusedBy(configs: readonly ConfigAt[]): Map<Index, LoggedCommand[]> {
  const refused = new Map<Index, LoggedCommand[]>();
  for (const { config } of configs)
    for (const command of config.amendment?.outcome ? decodeCommands(config.amendment.outcome) : []) {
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
 * Refuses a command for which no running member has the data, while others are down. Those may have it, and must not run the
 * command when they return, so this decision is in the log. It takes two entries. The first stops each node that has it before
 * the command, also after a restart. Only then does a member's word count that it has not run the command: a moment later,
 * it might otherwise get the page. The second entry has the outcome.
 */
export class Amendments {
  readonly #deps: AmendmentsDeps;
  /** For each peer, the last entry that this process has sent to it or got from it. */
  readonly #shared = new Map<NodeId, Index>();
  /** The configuration at the last look; null if the next look is due even without another. */
  #seen: Config | null = null;
  /** The amendment that stops this node, and the index of its own entry. */
  #pending: (Amendment & { readonly at: Index }) | null = null;
  #settledIndex: Index = 0;

  constructor(deps: AmendmentsDeps) {
    this.#deps = deps;
  }

  /** The last entry that may be applied. The state knows what is refused up to it. */
  get limit(): Index {
    if (this.#seen !== this.#deps.core.config) this.#look();
    return this.#pending === null ? Infinity : this.#pending.index - 1;
  }

  /** Called for each append that goes to `peer` or comes from it. */
  share(peer: NodeId, last: Index): void {
    if (last > (this.#shared.get(peer) ?? 0)) this.#shared.set(peer, last);
  }

  /** Returns this node's consent to refuse a command without the members `absent`; undefined if anybody may have run it. */
  consentTo(command: LoggedCommand, absent: readonly NodeId[]): Consent | undefined {
    const { core, lostCommands, state } = this.#deps;
    const through = lostCommands.unansweredThrough(command);
    if (through === 0 || state.engineLevel < AMENDMENTS_LEVEL) return undefined;
    const ids = core.config.members.map(({ id }) => id);
    for (const [peer, last] of this.#shared)
      if (last >= command.index && (absent.includes(peer) || !ids.includes(peer))) return undefined;
    // Until that entry is committed, a leader without it may still let the absent ones run the command.
    return { offset: command.offset, absent, through, after: this.#settledIndex };
  }

  turn(): void {
    const { core, options, pageRepair, wake } = this.#deps;
    if (core.role !== 'leader') return;
    const pending = this.limit < Infinity ? this.#pending : null;
    const own = pageRepair.noticeOf(options.id)!;
    if (pending === null ? own.consent === undefined : pending.outcome !== null) return;
    const { index } = pending ?? own;
    const consents = this.#consentsAt(index);
    if (pending === null ? consents === null : consents?.some(({ after }) => after !== pending.at)) return;
    const refused = pending === null ? null : this.#outcome(index, consents ?? []);
    if (pending !== null && refused === null) return;
    if (typeof core.proposeAmendment({ index, outcome: refused && encodeCommands(refused) }) !== 'number')
      return;
    wake();
    if (refused !== null && refused.length > 0)
      options.logger.error(
        { ...refused[0], commands: refused.length, absent: own.consent!.absent },
        'a command or timer needs data that no running node can read, so it is refused',
      );
  }

  /** Returns the consents of all running members; null if one is missing. */
  #consentsAt(index: Index): Consenting[] | null {
    const { core, options, pageRepair } = this.#deps;
    const absent = pageRepair.noticeOf(options.id)!.consent?.absent ?? [];
    const consents: Consenting[] = [];
    for (const { id } of core.config.members) {
      if (absent.includes(id)) continue;
      const notice = pageRepair.noticeOf(id);
      const consent = notice?.index === index ? notice.consent : undefined;
      if (consent === undefined || absent.some((each) => !consent.absent.includes(each))) return null;
      consents.push({ ...notice!, ...consent });
    }
    return consents;
  }

  /** Returns the commands to refuse; null while the log is being read. */
  #outcome(index: Index, consents: readonly Consenting[]): LoggedCommand[] | null {
    if (consents.length === 0) return [];
    const offsets = refusable(
      consents.map(({ offset }) => offset),
      consents,
    );
    const through = Math.min(...consents.map((consent) => consent.through));
    const repeats = this.#deps.lostCommands.repeatsOf(index, offsets, through, MAX_REPEATS);
    return repeats && [...offsets.map((offset) => ({ index, offset })), ...repeats];
  }

  #look(): void {
    const { core, state } = this.#deps;
    const all = core.state.configs.all().filter(({ config }) => config.amendment !== undefined);
    // A start repeats what the node has applied, and must find the outcome in its own log.
    const settled = all.filter(({ index }) => index <= Math.min(core.commitIndex, core.durableIndex));
    const last = settled.at(-1);
    const next = all[settled.length] ?? (last?.config.amendment!.outcome === null ? last : undefined);
    this.#pending = next === undefined ? null : { ...next.config.amendment!, at: next.index };
    this.#seen = settled.length === all.length ? core.config : null;
    if (last === undefined || last.index === this.#settledIndex) return;
    this.#settledIndex = last.index;
    state.amended = refusedBy(settled);
  }
}

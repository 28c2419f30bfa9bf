import { MAX_MEMBERS } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { majority, votesNeeded, zonesOf } from '../../../core/quorum.ts';
import type { Config, Member, NodeId } from '../../../core/types.ts';
import type { Rule } from '../../../util/check-options.ts';
import { quorumOf } from './quorum-view.ts';

/** The settings for what a write needs. All other quorums follow from them: see docs/members.md. */
export interface QuorumSettings {
  /** How many voters must have a write on disk. `majority` follows the number of voters. Default: as before. */
  readonly copies?: number | 'majority' | undefined;
  /** In how many zones these voters must be. Default: as before. */
  readonly zones?: number | undefined;
}

export const copiesRule: Rule = {
  form: `"majority" or a whole number from 1 to ${MAX_MEMBERS}`,
  fits: (value) => value === 'majority' || isCount(value),
};
export const zonesRule: Rule = { form: `a whole number from 1 to ${MAX_MEMBERS}`, fits: isCount };

/** Whether `value` can name a zone. */
export function isZone(value: unknown): value is string {
  return typeof value === 'string' && /^[\w.-]{1,64}$/.test(value);
}

function isCount(value: unknown): boolean {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 1 && value <= MAX_MEMBERS;
}

/**
 * Returns what writes need after a change to `voters`.
 *
 * @throws CordwoodError `BAD_OPTION`, with the command that would fit, if that is not safe or not possible
 */
export function settingsAfter(
  config: Config,
  target: QuorumSettings,
  voters: readonly NodeId[],
  members: readonly Member[],
): { readonly copies: number | 'majority'; readonly zones: number } {
  const copies = target.copies ?? config.copies ?? 'majority';
  const zones = target.zones ?? config.zones ?? 1;
  const count = voters.length;
  const needed = copies === 'majority' ? majority(count) : copies;
  const isKept = target.copies === undefined;
  if (needed > count) {
    const why = `a write needs ${needed} copies, and there would be ${voterCount(count)}`;
    throw refusal(why, isKept, `--copies ${count === 1 ? 'majority' : count}`);
  }
  if (needed === 1 && count > 1) {
    const why = 'with one copy of each write, one damaged disk could make elections impossible';
    throw refusal(why, isKept, `--copies ${isKept ? 'majority' : 2}`);
  }
  const names = [...zonesOf(voters, members).keys()];
  if (zones > 1 && zones > names.length) {
    const isKept = target.zones === undefined;
    if (names.length === 0 && !isKept) {
      const example = `--zone ${voters.map((id, i) => `${id}=${'abc'[i % 3]!}`).join(',')}`;
      throw new CordwoodError(
        'BAD_OPTION',
        `no voter has a zone: specify the zone of each voter, as in ${example}`,
      );
    }
    const where = names.length === 0 ? 'no voter has a zone' : `the voters are in ${names.join(', ')}`;
    const why = `a write needs copies in ${zones} zones, and ${where}`;
    throw refusal(why, isKept, `--zones ${Math.max(1, names.length)}`);
  }
  if (zones > needed) {
    const why = `${needed} copies cannot be in ${zones} zones`;
    const isKept = target.zones === undefined && target.copies === undefined;
    throw refusal(why, isKept, isKept ? `--zones ${needed}` : `--copies ${zones} or --zones ${needed}`);
  }
  return { copies, zones };
}

/** @param isKept whether the setting is an old one, which has to be changed before the members */
function refusal(why: string, isKept: boolean, fitting: string): CordwoodError {
  const advice = isKept ? `first run: cordwood member set ${fitting}` : `use ${fitting}`;
  return new CordwoodError('BAD_OPTION', `${why}: ${advice}`);
}

/**
 * Describes what decisions need after a change from `config` to `next`, and what happens to a fixed number of copies.
 */
export function quorumStep(config: Config, next: Config): string {
  const { copies, isMajority, text } = quorumOf(next);
  const before = quorumOf(config).copies;
  const disks = copies === 2 ? 'any one disk' : `any ${copies - 1} disks`;
  const survives = copies === 1 ? '' : `; acknowledged writes survive the loss of ${disks}`;
  const then = `from then on, ${text}${survives}`;
  if (copies !== before) return `change the copies that a write needs from ${before} to ${copies}: ${then}`;
  if (isMajority || next.voters.length === config.voters.length) return then;
  const most = majority(next.voters.length);
  const instead = copies === most ? '' : `, where --copies majority would mean ${most}`;
  return `keep the fixed number of ${copies} copies${instead}: ${then}`;
}

/** Returns what an operator should know before these settings are in force. */
export function quorumWarnings(config: Pick<Config, 'voters' | 'members' | 'copies' | 'zones'>): string[] {
  const { voters, members, copies, zones = 1 } = config;
  const count = voters.length;
  const warnings: string[] = [];
  if (copies !== undefined && copies < majority(count)) {
    warnings.push(
      `if the leader fails, ${votesNeeded(count, copies)} of the ${count} voters must be available ` +
        `to elect a new leader, and the latest writes are lost if ${copies} disks are lost`,
    );
  }
  if (copies === count && count > 1) warnings.push('writes stop as soon as one voter fails');
  if (zones > 1 && zonesOf(voters, members).size === zones)
    warnings.push('writes stop as soon as a whole zone fails, until --zones is lowered');
  return warnings;
}

function voterCount(count: number): string {
  return count === 1 ? 'one voter' : `${count} voters`;
}

import { CordwoodError } from '../../../../protocol/errors.ts';
import type { ConfigRefusal, ConfigTarget } from '../../../core/membership.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { Config, Index, Term } from '../../../core/types.ts';
import { throwIfAborted } from '../../../util/runtime.ts';
import { type TurnLoop, type WaitLimits, waitUntil } from '../../0-base/loop/turn-loop.ts';
import { sameIds } from './membership-plan.ts';

/**
 * Proposes `target` in place of the configuration at `expectedIndex`. Resolves when it is committed, whichever node
 * leads by then.
 *
 * @throws CordwoodError `NOT_LEADER`, `CHANGE_PENDING`, `CONFIG_MISMATCH`, or `ABORTED` at once: the change did not
 *   happen; any other error that ends the waiting has the `outcome` `unknown`
 */
export async function changeConfig(
  core: RaftCore,
  loop: TurnLoop,
  target: ConfigTarget,
  expectedIndex: Index,
  waiting: WaitLimits,
): Promise<void> {
  throwIfAborted(waiting.signal);
  loop.wake();
  const { term } = core;
  const index = core.proposeConfig(target, expectedIndex);
  if (typeof index !== 'number') throw refusalError(index);
  await untilCommitted(core, loop, index, term, waiting, () => isInForce(core, target));
}

/**
 * Resolves when the entry that the leader proposed at `index` in `term` is committed, or when `isDone` returns true
 * because this does not matter any more.
 *
 * @throws CordwoodError `NOT_LEADER` if another entry was committed in its place; any other error has the `outcome`
 * `unknown`
 */
export async function untilCommitted(
  core: RaftCore,
  loop: TurnLoop,
  index: Index,
  term: Term,
  waiting: WaitLimits,
  isDone: () => boolean,
): Promise<void> {
  const isSettled = (): boolean => {
    if (isDone()) return true;
    // Another leader's entry was committed in place of this one.
    if (core.commitIndex >= index && core.prevIndex < index && core.termAt(index) !== term) {
      throw new CordwoodError(
        'NOT_LEADER',
        'leadership was lost, so this step of the membership change did not take effect: retry the change',
      );
    }
    return false;
  };
  try {
    await waitUntil(loop, isSettled, waiting, 'timed out waiting for the membership change to be committed');
  } catch (error) {
    if (!CordwoodError.is(error) || error.outcome === 'unknown' || error.code === 'NOT_LEADER') throw error;
    throw unknownAfter(error, 'the change is in the log and may yet take effect');
  }
}

/** Whether the log holds a change that is not finished. */
export function isChanging({ config, configIndex, commitIndex }: RaftCore): boolean {
  return config.outgoing.length > 0 || configIndex > commitIndex;
}

/** @throws CordwoodError `NOT_LEADER` */
export function mustLead({ role }: RaftCore): void {
  if (role !== 'leader') throw new CordwoodError('NOT_LEADER', 'this node is not the leader');
}

/** Whether `target` is the configuration in force, and committed. */
export function isInForce({ config, configIndex, commitIndex }: RaftCore, target: ConfigTarget): boolean {
  return (
    config.outgoing.length === 0 &&
    configIndex <= commitIndex &&
    sameIds(config.voters, target.voters) &&
    sameIds(config.learners, target.learners) &&
    (target.copies === undefined || target.copies === (config.copies ?? 'majority')) &&
    (target.zones === undefined || target.zones === (config.zones ?? 1)) &&
    config.members.every(({ id, peerAddress, zone }) => {
      const wanted = target.members.find((member) => member.id === id);
      return wanted === undefined || (wanted.peerAddress === peerAddress && wanted.zone === zone);
    })
  );
}

/** Returns `error` with the `outcome` `unknown`, because a part of the change has been made. */
export function unknownAfter(error: CordwoodError, happened: string): CordwoodError {
  const message = `${error.message}; ${happened}`;
  return new CordwoodError(error.code, message, { outcome: 'unknown', cause: error });
}

export function changePending(): CordwoodError {
  return new CordwoodError(
    'CHANGE_PENDING',
    'another membership change is in progress: retry when it has finished',
  );
}

function refusalError(refusal: ConfigRefusal): CordwoodError {
  if (refusal === 'changePending') return changePending();
  if (refusal === 'unsafeCopies')
    return new CordwoodError(
      'BAD_OPTION',
      'these voters cannot store the number of copies that a write needs: change the voters or the copies setting',
    );
  if (refusal === 'indexMismatch')
    return new CordwoodError(
      'CONFIG_MISMATCH',
      'another membership change was made first: check the members, and retry',
    );
  return new CordwoodError(
    'NOT_LEADER',
    'leadership was lost before the membership change began: retry the change',
  );
}

/**
 * Returns a configuration for people and programs. It leaves out the decisions of services, which mean nothing to them.
 */
export function shownConfig(config: Config): Config {
  if (config.decisions === undefined) return config;
  const { decisions: _, ...shown } = config;
  return shown;
}

import type { KnownCommit } from '../../../protocol/peer/peer-repair.ts';
import { canElect } from '../../core/quorum.ts';
import type { CommonDeps } from '../common-deps.ts';

/*
 * `recover` takes all pages from one directory, so the survivors of a lost majority must repair each other first. They have no
 * leader to tell them what is committed or to send a snapshot, and the other members will never answer.
 */

type MinorityDeps = Pick<CommonDeps, 'connected' | 'core' | 'options'>;

export function isInMinority({ connected, core, options }: MinorityDeps): boolean {
  return core.leader === 0 && !canElect(core.config, (id) => id === options.id || connected.has(id));
}

/** In election timeouts. Members that restart, or start late, may still bring a better copy. */
const GONE = 20;

/** Whether that has lasted long enough for repairs that give something up. */
export function hasLostMajority(deps: MinorityDeps & Pick<CommonDeps, 'liveness'>): boolean {
  const { connected, core, liveness, options } = deps;
  const isExpected = (id: number): boolean =>
    id === options.id || connected.has(id) || liveness.downMs(id) < GONE * options.electionTimeoutMs;
  return core.leader === 0 && !canElect(core.config, isExpected);
}

/** Returns what a question or an answer adds, so that its receiver can get as far as this node. */
export function commitOf(deps: MinorityDeps & Pick<CommonDeps, 'state'>): { committed?: KnownCommit } {
  const { core } = deps;
  const index = core.commitIndex;
  // The receiver may lack a later amendment, which refuses a command up to there.
  if (!isInMinority(deps) || core.state.configs.commitLimit(index) < index) return {};
  // This node may lack it, too, and have the refusal only in its snapshot.
  if (deps.state.refusals.commands.length > 0) return {};
  return { committed: { index, term: core.termAt(index), currentTerm: core.term } };
}

import type { QueryOptions } from '../../../../client/options.ts';
import type { Definition } from '../../client/definition.ts';
import type { RunStore } from '../../client/run-store.ts';
import { runDry } from '../execution/run-dry.ts';
import { DryRun } from '../replay/dry-run.ts';
import { storable } from '../replay/ending.ts';
import { type HoldCause, undeclaredAdditions } from '../replay/hold.ts';
import { parallelAdditions } from '../replay/parallel-additions.ts';
import { type Adoption, StoredRun } from '../replay/stored-run.ts';
import { findAdoption, modeOf, type Trial } from './adoption.ts';
import { isTooOldFor, rollbackHold, withRollbackAdvice } from './rollback.ts';

/** The result of replaying a run with some code, without any effect. */
export interface Verdict {
  readonly stored: StoredRun;
  /** Set if the run would be held. */
  readonly hold?: HoldCause | undefined;
  /** Whether the run would only keep waiting. */
  readonly isAtRest?: boolean;
  /** The places of the steps that the code has added before stored ones. */
  readonly added?: ReadonlySet<string>;
  /** Set if the code fits only once this has been stored. */
  readonly adoption?: Adoption | undefined;
}

export interface Code {
  readonly store: RunStore;
  readonly definition: Definition;
}

/** Replays a run without any effect. Resolves to undefined if there is no run that could be replayed. */
export async function verdictOn(
  { store, definition }: Code,
  id: string,
  query?: QueryOptions,
): Promise<Verdict | undefined> {
  const verdict = await verdictOfReplay(definition, async () => {
    const stored = await StoredRun.read(store, id, query);
    await stored?.checkUnstarted(definition.version, query);
    return stored;
  });
  if (verdict === undefined) return undefined;
  const head = verdict.stored.head!;
  if (isTooOldFor(definition, head))
    return { stored: verdict.stored, hold: rollbackHold(definition, head, verdict.hold) };
  return { ...verdict, hold: verdict.hold && withRollbackAdvice(definition, head, verdict.hold) };
}

async function verdictOfReplay(
  definition: Definition,
  read: () => Promise<StoredRun | undefined>,
): Promise<Verdict | undefined> {
  const stored = await read();
  if (stored === undefined) return undefined;
  // The code must not get an input that its schema has not seen.
  if (stored.steps === 0 && definition.schema !== undefined && stored.head!.isChecked !== true)
    return { stored };
  const isDeclared = modeOf(stored) === 'declared';
  const { dry, hold } = await tryCode(definition, stored);
  if (hold === undefined) return { stored, isAtRest: dry.isAtRest, added: dry.early };
  const found = isDeclared ? undefined : await findAdoption(read, (again) => tryCode(definition, again));
  if (found === undefined) return { stored, hold };
  return { stored, added: found.dry.early, adoption: found.adoption };
}

async function tryCode(definition: Definition, stored: StoredRun): Promise<Trial> {
  const dry = new DryRun(definition, stored);
  const ending = await storable(definition, await runDry(dry));
  if (ending.kind === 'held') return { dry, hold: ending };
  const places = parallelAdditions(dry.deferred, stored.frontier);
  return { dry, hold: places.length === 0 ? undefined : undeclaredAdditions(places) };
}

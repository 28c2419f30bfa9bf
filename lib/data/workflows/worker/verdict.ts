import type { QueryOptions } from '../../../client/options.ts';
import type { Definition } from '../client/definition.ts';
import type { RunStore } from '../client/run-store.ts';
import { type Ending, storable } from './ending.ts';
import { DryRun } from './replay/dry-run.ts';
import type { Hold } from './replay/hold.ts';
import { PLACEHOLDERS } from './replay/placeholders.ts';
import { StoredRun } from './replay/stored-run.ts';
import { callCode } from './run.ts';

/** What some code would do with a run. */
export interface Verdict {
  readonly stored: StoredRun;
  /** Set if the run would be held. */
  readonly hold?: Hold | undefined;
  /** Whether it would only go on waiting. */
  readonly isAtRest?: boolean;
  /** The places of the steps that the code has added before stored ones. */
  readonly added?: ReadonlySet<string>;
}

/** Replays a run without any effect. Resolves to undefined if there is no run that could be replayed. */
export async function verdictOn(
  { store, definition }: { readonly store: RunStore; readonly definition: Definition },
  id: string,
  query?: QueryOptions,
): Promise<Verdict | undefined> {
  const stored = await StoredRun.read(store, id, query);
  if (stored === undefined) return undefined;
  // The code must not get an input that its schema has not seen.
  if (stored.steps === 0 && definition.schema !== undefined && stored.head!.isChecked !== true)
    return { stored };
  const plain = new DryRun(definition, stored);
  const ending = await storable(definition, await endOf(plain));
  if (ending.kind !== 'held') return { stored, isAtRest: plain.isAtRest, added: plain.early };
  if (plain.early.size === 0 || plain.isRollback) return { stored, hold: ending };
  let missed = ending.missed!;
  for (const placeholder of PLACEHOLDERS) {
    const again = await StoredRun.read(store, id, query);
    if (again === undefined) return undefined;
    const ahead = new DryRun(definition, again, placeholder);
    if ((await endOf(ahead)).kind === 'parked' || ahead.course.isComplete)
      return { stored, added: new Set([...plain.early, ...ahead.early]) };
    const left = ahead.course.missed;
    if (left.length < missed.length) missed = left;
  }
  return { stored, hold: { ...ending, missed } };
}

function endOf(dry: DryRun): Promise<Ending> {
  dry.run(() => callCode(dry));
  return dry.ended;
}

import { CordwoodError } from '../../../../../protocol/errors.ts';
import type { ReplayCheck } from '../../../../util/replay-checks.ts';
import { type Ending, NO_STEP } from '../replay/ending.ts';
import type { Execution } from '../execution/execution.ts';
import { DryRun } from '../replay/dry-run.ts';
import { divergence } from '../replay/hold.ts';
import { StoredRun } from '../replay/stored-run.ts';
import { runDry } from '../execution/run-dry.ts';

/**
 * On a test node with `replayWorkflows`: replays what an execution has stored, and fails the run unless the
 * replay takes the same path.
 */
export async function testedEnding(
  check: ReplayCheck,
  { definition, journal, course }: Execution,
  ending: Ending,
): Promise<Ending> {
  const stored = ending.kind === 'broken' ? undefined : await StoredRun.read(journal.store, journal.id);
  if (stored === undefined) return ending;
  const dry = new DryRun(definition, stored);
  const source = await check(() => runDry(dry));
  const known = new Set(course.missed);
  const missed = dry.course.missed.filter((place) => !known.has(place));
  let reason: string;
  if (source !== undefined)
    reason = `the code calls ${source} outside a step, so a replay gets a different value: use run.now(), run.uuid() or a step`;
  else if (ending.kind === 'held') reason = ending.reason;
  else if (missed.length > 0) reason = divergence('continues', missed).reason;
  else return ending;
  return { kind: 'failed', error: new CordwoodError('RUN_HELD', reason), retryFrom: NO_STEP };
}

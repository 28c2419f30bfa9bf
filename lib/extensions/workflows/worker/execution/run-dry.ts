import { callCode } from './run.ts';
import type { DryRun } from '../replay/dry-run.ts';
import type { Ending } from '../replay/ending.ts';

/** Calls the workflow's code in a dry run, and resolves to how that ends. */
export function runDry(dry: DryRun): Promise<Ending> {
  dry.run(() => callCode(dry));
  return dry.ended;
}

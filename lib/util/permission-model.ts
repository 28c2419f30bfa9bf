import { CordwoodError } from '../../protocol/errors.ts';

/**
 * Call this before a node starts. Its disk and its threads would otherwise fail with errors that point elsewhere.
 *
 * @throws CordwoodError `BAD_OPTION` under Node's permission model, also in its audit mode
 */
export function refusePermissionModel(): void {
  if ((process as { permission?: unknown }).permission === undefined) return;
  throw new CordwoodError(
    'BAD_OPTION',
    "a node cannot run under Node's permission model, which disables fsync: start Node without --permission and --permission-audit",
  );
}

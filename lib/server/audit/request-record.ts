import { CordwoodError } from '../../../protocol/errors.ts';
import { dropsNamespace } from '../../bytes/namespace-reader.ts';
import type { NamedCommand, RunOptions } from '../../operations/run-options.ts';
import { type AuditActor, type AuditLog, NOT_RECORDED } from './audit-log.ts';
import type { CommandNames } from './command-names.ts';

/** Writes the audit lines of one request that reaches the node through a client of the server. */
export interface RequestRecord {
  readonly onCommand: RunOptions['onCommand'];
  /** Called at the end, with the error if the request has failed. */
  end(error?: unknown): void;
}

/** What is needed of an `AuthContext`. */
interface Requester {
  readonly audit: AuditLog | null;
  readonly actor: AuditActor;
  readonly caller: { readonly namespace?: string | undefined };
}

/** Returns null if the request has no lines. */
export function recordRequest(names: CommandNames, auth: Requester | null): RequestRecord | null {
  const audit = auth?.audit ?? null;
  if (audit === null) return null;
  const { actor, caller } = auth!;
  const isConfined = caller.namespace !== undefined;
  // The previous command is recorded only when the next one begins or the request ends: only its answer shows
  // whether it was allowed, and a refused command ends its request.
  let last: NamedCommand | null = null;
  let drop: NamedCommand | null = null;
  const end = (error?: unknown): void => {
    const known = CordwoodError.is(error) ? error : null;
    const isDenied = known?.code === 'UNAUTHORIZED';
    if (drop !== null) {
      const outcome = error === undefined ? 'ok' : known?.outcome === 'not_applied' ? 'refused' : 'unknown';
      audit.record({ actor, action: drop.action, target: drop.target, outcome, code: known?.code });
    } else if (isConfined && (isDenied || audit.writes))
      names.count(audit, actor, last, isDenied ? 'UNAUTHORIZED' : undefined);
  };
  return {
    onCommand(command) {
      const isBytes = command instanceof Uint8Array;
      if (isBytes && dropsNamespace(command, 0, command.length)) {
        if (audit.isClosed) throw new CordwoodError('DISK_FULL', NOT_RECORDED);
        drop = names.of(command, 0, command.length);
      } else if (isConfined) {
        end();
        last = isBytes ? names.of(command, 0, command.length) : command;
      } else if (audit.writes) names.count(audit, actor, command);
    },
    end,
  };
}

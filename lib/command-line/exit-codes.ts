import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { PATH_FAULTS } from '../log/disk/disk-error.ts';
import { removedDirectory } from '../log/working-directory.ts';
import { withoutSecrets } from '../util/secrets.ts';
import { oneLine } from '../util/text.ts';
import { CordwoodError, type ErrorCode, messageOf, type Outcome } from '../../protocol/errors.ts';
import { withReason } from '../../protocol/refusal-reason.ts';
import { ownCommand, withOwnCommand } from './own-command.ts';

/** The meaning of the command's exit status. Scripts rely on these numbers, so they do not change. */
export const ExitCode = {
  /** The command succeeded. */
  ok: 0,
  /** The command succeeded, and the answer is no: something does not exist, is empty, or is taken. */
  negative: 1,
  /** Wrong input: the command line, or a path, name or value in it. */
  usage: 2,
  /** The operation was not applied and will not be. */
  notApplied: 3,
  /**
   * The operation may have been applied, or may still be; or it was, but its result could not be reported.
   */
  unknown: 4,
  /** A node could not start, or was stopped by a fault of its own. */
  failed: 5,
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

export const EXIT_CODE_HELP = `
Exit status:
  0  success
  1  the answer is no: not found, empty or taken, or a check found a problem
  2  invalid input: an option, path, name or value on the command line
  3  the command was not executed: retry, or see the error code
  4  the outcome is unknown or could not be printed: the command may have run
  5  a node could not start, or stopped because of a fault
`;

/** An error in the command line. Printed as one line, with exit status 2. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** Reports what `parse` finds malformed or invalid as an error in the command line. */
export function asUsage<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    const isInvalid = CordwoodError.is(error) && (error.code === 'MALFORMED' || error.code === 'BAD_OPTION');
    throw isInvalid ? new UsageError(error.message) : error;
  }
}

/** The answer is no: `code` is `NOT_FOUND` or `EMPTY`. Printed as one line, with exit status 1. */
export class NegativeAnswer extends Error {
  override readonly name = 'NegativeAnswer';
  readonly code: 'NOT_FOUND' | 'EMPTY';

  constructor(code: 'NOT_FOUND' | 'EMPTY', message: string) {
    super(message);
    this.code = code;
  }
}

/** Matches the error of a command whose addresses have all refused the connection. */
const NOTHING_LISTENS = /^no node [a-z ]+:(?: \S+ \(ECONNREFUSED\),?)+$/;

/** Converts the error that ended a command to one line for stderr and an exit status. */
export function describeFailure(error: unknown): { line: string; exitCode: ExitCode } {
  const { line, exitCode } = failureOf(error);
  return { line: withoutSecrets(line), exitCode };
}

function failureOf(error: unknown): { line: string; exitCode: ExitCode } {
  if (error instanceof UsageError) return { line: `cordwood: ${error.message}`, exitCode: ExitCode.usage };
  if (error instanceof NegativeAnswer) {
    return { line: `cordwood: ${error.code} ${error.message} (not_applied)`, exitCode: ExitCode.negative };
  }
  const known = CordwoodError.is(error) ? error : systemError(error);
  if (known === null) {
    const message = messageOf(error);
    return { line: `cordwood: ${oneLine(message)}`, exitCode: ExitCode.failed };
  }
  const { code, message, outcome, reason } = known;
  const advice =
    code === 'CONNECTION_LOST' && NOTHING_LISTENS.test(message)
      ? `; start a cluster with "${ownCommand()} local up", or name a running node with --addr`
      : '';
  const line = `cordwood: ${code} ${oneLine(withReason({ reason, message: withOwnOptions(withOwnCommand(message), code) }))}${advice} (${outcome})`;
  if (outcome === 'unknown') return { line, exitCode: ExitCode.unknown };
  return { line, exitCode: EXIT_CODES.get(code) ?? ExitCode.notApplied };
}

/** The names of the library's connection options in this command. */
const OPTION_NAMES: readonly (readonly [RegExp, string])[] = [
  // The name must not be part of a path.
  [/(?<![\w./-])tls\.ca\b/g, '--ca'],
  [/(?<![\w./-])tls\.certs\b/g, '--certs'],
  [/(?<![\w./-])tls\.servername\b/g, '--tls-server-name'],
  [/\bset trustedNetwork\b/g, 'add --trusted-network'],
  [/\btokenFile\b/g, '--token-file'],
  [/\b(https:\/\/) (or|and) tls\b/g, '$1 $2 --ca'],
  [/\btrust the certificate in ca\.crt\b/g, "specify the cluster's ca.crt in --ca"],
];

/**
 * Replaces the names of the library's options with those of the command, so that the user can see which option solves
 * the problem.
 */
export function withOwnOptions(text: string, code?: string): string {
  const named = OPTION_NAMES.reduce((result, [name, own]) => result.replace(name, own), text);
  return code === 'UNAUTHENTICATED' && !named.includes('--token-file') ? `${named} (--token-file)` : named;
}

/** Exit statuses for operations that were not applied. */
const EXIT_CODES: ReadonlyMap<ErrorCode, ExitCode> = new Map<ErrorCode, ExitCode>([
  ['NOT_FOUND', ExitCode.negative],
  ['CONFLICT', ExitCode.negative],
  ['JOB_FAILED', ExitCode.negative],
  ['RUN_FAILED', ExitCode.negative],
  ['RUN_CANCELLED', ExitCode.negative],
  ['RUN_HELD', ExitCode.negative],
  // Retrying these never helps.
  ['BAD_OPTION', ExitCode.usage],
  ['BAD_COMMAND', ExitCode.usage],
  ['MALFORMED', ExitCode.usage],
  ['TOO_LARGE', ExitCode.usage],
  ['KEY_REUSED', ExitCode.usage],
  ['WRONG_KEY', ExitCode.usage],
  ['ADDRESS_IN_USE', ExitCode.failed],
  ['DIRECTORY_LOCKED', ExitCode.failed],
  ['LOG_DAMAGED', ExitCode.failed],
  ['LOG_FAILED', ExitCode.failed],
  ['SNAPSHOT_DAMAGED', ExitCode.failed],
  ['BACKUP_DAMAGED', ExitCode.failed],
  ['MACHINE_FAILED', ExitCode.failed],
]);

interface Meaning {
  readonly code: ErrorCode;
  readonly outcome: Outcome;
  readonly of: readonly string[];
}

/**
 * What a system error means for the user of a command. The library gives a code to the errors it expects; others were
 * caused by a path or an address in the command line.
 */
const MEANINGS: readonly Meaning[] = [
  { code: 'BAD_OPTION', outcome: 'not_applied', of: PATH_FAULTS },
  { code: 'BAD_OPTION', outcome: 'not_applied', of: ['EADDRNOTAVAIL', 'ENOTFOUND'] },
  { code: 'DISK_FULL', outcome: 'not_applied', of: ['ENOSPC', 'EDQUOT', 'EFBIG'] },
  { code: 'ADDRESS_IN_USE', outcome: 'not_applied', of: ['EADDRINUSE'] },
  {
    code: 'CONNECTION_LOST',
    outcome: 'not_applied',
    of: ['ECONNREFUSED', 'EHOSTUNREACH', 'ENETUNREACH', 'EAI_AGAIN'],
  },
  // Requests that were sent before may have been applied.
  { code: 'CONNECTION_LOST', outcome: 'unknown', of: ['ECONNRESET', 'EPIPE', 'ETIMEDOUT'] },
];
const OTHERS: Omit<Meaning, 'of'> = { code: 'LOG_FAILED', outcome: 'not_applied' };

/** Converts a system error to one of this package; returns null for any other error. */
export function systemError(error: unknown): CordwoodError | null {
  if (!(error instanceof Error) || CordwoodError.is(error)) return null;
  const { code: name, syscall } = error as NodeJS.ErrnoException;
  if (name === undefined || syscall === undefined) return null;
  if (syscall === 'uv_cwd') return removedDirectory(error);
  const { code, outcome } = MEANINGS.find(({ of }) => of.includes(name)) ?? OTHERS;
  const message = (name === 'ENOENT' && missingPath(error)) || withOperationFirst(error.message);
  return new CordwoodError(code, message, { outcome, cause: error });
}

/** Names the file or the directory that is missing; null if the error is about two paths, or about a program. */
function missingPath({ path, dest, syscall }: NodeJS.ErrnoException & { dest?: string }): string | null {
  if (path === undefined || dest !== undefined || syscall!.startsWith('spawn')) return null;
  const directory = dirname(path);
  return existsSync(directory)
    ? `${path} does not exist: correct the path (ENOENT)`
    : `the directory ${directory} does not exist: create it, or correct the path (ENOENT)`;
}

/** Whether this machine's own disk has failed, and not a connection. */
export function isOfDisk(error: unknown): boolean {
  const code = systemError(error)?.code;
  return code === 'BAD_OPTION' || code === 'DISK_FULL' || code === 'LOG_FAILED';
}

/**
 * Rearranges `EROFS: read-only file system, mkdir '/x'` so that the attempted operation comes first. A file gets its name
 * when it is complete, and the user knows only that name.
 */
function withOperationFirst(message: string): string {
  const [, name, why, what] = /^(E[A-Z0-9]+): (.+?), (.+)$/s.exec(message) ?? [];
  return what === undefined ? message : `${what.replace(/\.\d+\.unfinished'$/, "'")}: ${why} (${name})`;
}

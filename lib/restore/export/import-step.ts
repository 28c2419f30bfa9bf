import { Spool } from './spool.ts';

/** One condition and command of an import. */
export interface ImportStep {
  readonly namespace: string;
  readonly line: number;
  /** The condition and then the command, either of which may be empty. */
  readonly bytes: Uint8Array;
  readonly commandAt: number;
  /** If this is set, the last byte of the command stands for its time to live. */
  readonly expiresAt: number | null;
  /** A setup command cannot run in a transaction, and is harmless to repeat. */
  readonly isSetup: boolean;
}

/** Returns an empty list of steps. */
export function stepSpool(): Spool<ImportStep> {
  return new Spool<ImportStep>(['namespace', 'line', 'bytes', 'commandAt', 'expiresAt', 'isSetup']);
}

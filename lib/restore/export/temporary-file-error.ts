import { tmpdir } from 'node:os';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { systemError } from '../../command-line/exit-codes.ts';

/** A write to `TMPDIR` has failed. The system's own message would suggest a fault of the user's file, or of a node's disk. */
export class TemporaryFileError extends CordwoodError {
  constructor(cause: unknown) {
    const code = (CordwoodError.is(cause) ? cause : systemError(cause))?.code ?? 'BAD_OPTION';
    super(
      code,
      `the temporary directory ${tmpdir()} is ${code === 'DISK_FULL' ? 'full' : `not writable (${messageOf(cause)})`}: ` +
        'set TMPDIR to a writable directory with enough space for the data',
      { cause },
    );
  }
}

import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { lackedDescriptors } from '../../util/open-files.ts';
import { diskError } from '../../log/disk/disk-error.ts';

const RAISE_LIMIT = 'Raise the open file limit (ulimit -n), or close some files, then start the node again';
const CHECK_DISK =
  'The data may well be intact: first check the disk and the kernel log, then start the node again';

/** Adds the next step to the error of a start that has failed because of the disk, or for lack of descriptors. */
export function startFailure(error: unknown): unknown {
  const isShort = lackedDescriptors(error);
  if (!isShort && !/\bEIO\b/.test(messageOf(error))) return error;
  const { cause, code, message } = diskError(error);
  const text = `${message.replace(/\.$/, '')}. ${isShort ? RAISE_LIMIT : CHECK_DISK}`;
  return new CordwoodError(code, text, { cause });
}

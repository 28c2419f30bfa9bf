import { CordwoodError } from '../../../protocol/errors.ts';
import type { Backup, BackupOptions } from '../../node/7-repair/files/backup.ts';
import { throwIfAborted } from '../../util/runtime.ts';
import type { NodeThread } from './node-thread.ts';

/** Implements `RaftNode.backup` for a node in another thread. Each piece is fetched when its reader asks for it. */
export async function openThreadBackup(thread: NodeThread, options?: BackupOptions): Promise<Backup> {
  const { link } = thread;
  const id = thread.nextId();
  const facts = await link.call('openBackup', id, options);
  const signal = options?.signal;
  const lost: string[] = [];
  let hasBegun = false;
  const close = (): void => {
    signal?.removeEventListener('abort', close);
    link.tell('closeBackup', id);
  };
  signal?.addEventListener('abort', close);
  if (signal?.aborted === true) close();

  async function* pieces(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      for (;;) {
        throwIfAborted(signal);
        const next = await link.call('readBackup', id);
        lost.push(...next.lost.slice(lost.length));
        if (next.piece === null) return;
        yield next.piece;
      }
    } catch (error) {
      throwIfAborted(signal);
      throw error;
    } finally {
      close();
    }
  }

  const iterate = (): AsyncIterator<Uint8Array, void, undefined> => {
    if (hasBegun) throw new CordwoodError('CLOSED', 'a backup can be read only once');
    hasBegun = true;
    const all = pieces();
    // A generator that has not begun ends without reaching its `finally`.
    return { next: () => all.next(), return: () => all.return().finally(close) };
  };
  return { ...facts, lost, close, [Symbol.asyncIterator]: iterate };
}

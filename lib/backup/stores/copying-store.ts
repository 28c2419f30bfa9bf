import { asBuffer, copyOf } from '../../../protocol/byte-writer.ts';
import type { BackupStore } from './backup-store.ts';

/**
 * Wraps a user's store so that it shares no buffer with the node. The store may then encrypt or transfer an object in place,
 * although a failed upload is retried, and may reuse the buffer that `get` returned.
 */
export function copyingStore(store: BackupStore): BackupStore {
  const copy = (bytes: Uint8Array): Buffer => asBuffer(copyOf(bytes));
  return {
    put: (name, bytes, signal) => store.put(name, copy(bytes), signal),
    async get(name, signal) {
      const bytes = await store.get(name, signal);
      return bytes && copy(bytes);
    },
    list: (...args) => store.list(...args),
    delete: (...args) => store.delete(...args),
    ...(store.create !== undefined && {
      create: (name, bytes, signal) => store.create!(name, copy(bytes), signal),
    }),
  };
}

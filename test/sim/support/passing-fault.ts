// Errors of all opens, reads and directory listings, which go away again.
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import type { DiskCall } from '../../../lib/log/disk/memory-disk.ts';
import type { DirectStep } from '../../../lib/log/engine/direct-log-store.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';

export type FaultCode = 'EIO' | 'EMFILE';

/** Returns the function that ends the fault. */
export function beginFault(nodes: readonly SimNode[], code: FaultCode): () => void {
  const ends = nodes.flatMap(({ storage }) =>
    [storage.disk, storage.answers].map((disk) => {
      const before = disk.onCall;
      disk.onCall = (call) => {
        if (!isHit(call, code) || isWaitedOut(call, code, storage.step)) return undefined;
        const { operation: syscall, path } = call;
        throw Object.assign(systemError(code, `${code}: for a moment, ${syscall} '${path}'`), { syscall });
      };
      return () => (disk.onCall = before);
    }),
  );
  return () => {
    for (const end of ends) end();
  };
}

function isHit({ operation, path }: DiskCall, code: FaultCode): boolean {
  // A directory is opened to be synced.
  if (operation === 'open' || operation === 'readdir' || operation === 'syncDirectory') return true;
  return code === 'EIO' && (operation === 'read' || path.endsWith('.pages'));
}

/** The log's thread blocks until these calls work (`NodeDisk.patient`), which a step of the simulator cannot. */
function isWaitedOut({ operation }: DiskCall, code: FaultCode, step: DirectStep | null): boolean {
  if (step === null || step === 'snapshot' || step === 'prepare' || operation === 'read') return false;
  return code === 'EMFILE' || (step !== 'read' && step !== 'repair');
}

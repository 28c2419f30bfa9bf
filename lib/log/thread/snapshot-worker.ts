import { dirname } from 'node:path';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { faultWaitFor } from '../directory/waiting-disk.ts';
import { keepDescriptors } from '../disk/descriptor-reserve.ts';
import { GradualRemoval } from '../disk/gradual-removal.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { performSnapshotCall, type SnapshotCall } from '../snapshots/remote-snapshots.ts';
import { SnapshotFiles, removeUnfinished } from '../snapshots/snapshot-files.ts';
import {
  type CallOutcome,
  fromPortBytes,
  type FromSnapshotThread,
  signalStart,
  type SnapshotThreadTask,
  toPlainError,
  type ToSnapshotThread,
} from './thread-messages.ts';
import { viewOf } from '../../../protocol/byte-writer.ts';
import { takeTask } from './take-task.ts';

export { prepareThread } from '../../util/preloads.ts';

/** The snapshot thread. It is separate because snapshots are large, and an append must never wait for one. */
export default function serveSnapshots(task: SnapshotThreadTask): Promise<void> {
  const { port } = task;
  const releaseReserve = keepDescriptors('snapshots');
  signalStart(task);
  const disk = new NodeDisk();
  disk.patient = true;
  const faults = (disk.faults = faultWaitFor(dirname(task.path)));
  if (task.firstHandle > 1) removeUnfinished(disk, task.path);
  const files = new SnapshotFiles(disk, task.path, task.owner, null, task.firstHandle);
  const removal = (disk.removal = new GradualRemoval());
  let nextStep: NodeJS.Timeout | undefined;
  const stepIfDue = (): void => {
    clearTimeout(nextStep);
    if (performance.now() >= removal.dueMs) removal.step();
    if (removal.dueMs < Infinity)
      nextStep = setTimeout(stepIfDue, Math.max(0, removal.dueMs - performance.now()));
  };
  const answer = (id: number, call: SnapshotCall): void => {
    let outcome: CallOutcome;
    try {
      const result = performSnapshotCall(files, call);
      outcome = { id, result: result instanceof Uint8Array ? viewOf(result) : result };
    } catch (error) {
      outcome = { id, error: toPlainError(faults.failure ?? error) };
    }
    faults.failure = null;
    const buffer = outcome.result instanceof DataView ? outcome.result.buffer : null;
    const transfer = buffer instanceof ArrayBuffer ? [buffer] : [];
    port.postMessage({ ...outcome, hasOpenFiles: files.hasOpenFiles } satisfies FromSnapshotThread, transfer);
    stepIfDue();
  };
  return new Promise((resolve) => {
    const finish = (): void => {
      // Deno's ports have no such method.
      if ('removeAllListeners' in port) port.removeAllListeners();
      releaseReserve();
      files.close();
      clearTimeout(nextStep);
      removal.finish();
      port.close();
      resolve();
    };
    port.on('close', finish);
    port.on('message', (message: ToSnapshotThread) => {
      if (message.kind === 'close') finish();
      else if (message.kind === 'latest') files.latest ??= message.latest;
      else if (message.kind === 'call') answer(message.id, message.call);
      else answer(message.id, ['write', message.handle, fromPortBytes(message.content)]);
    });
  });
}

takeTask('snapshot-worker', serveSnapshots);

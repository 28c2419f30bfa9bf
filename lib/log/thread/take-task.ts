import { type MessagePort, workerData } from 'node:worker_threads';
import { prepareThread } from '../../util/preloads.ts';

/**
 * Gives one task to `serve`, if `newPlainThread` has started this thread from the file `name`. Does nothing if a pool or a
 * program in text form has loaded that file, because they call `serve` themselves.
 */
export function takeTask(name: string, serve: (task: never) => Promise<void>): void {
  const control = (workerData as Record<string, MessagePort> | null | undefined)?.[`cordwood-${name}`];
  const run = async (task: unknown): Promise<void> => serve(task as never);
  control?.on('message', function receive(task: unknown) {
    if (task === 'prepare') {
      prepareThread();
      control.postMessage(null);
      return;
    }
    control.off('message', receive);
    run(task).then(
      () => control.postMessage(null),
      (error: unknown) => control.postMessage({ error }),
    );
  });
}

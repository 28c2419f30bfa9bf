import type { Test } from 'tap';
import type { RunHold, WorkflowWorkOptions } from '../../../../lib/extensions/workflows/types.ts';
import { until } from '../../../support/until.ts';

export const DAY_MS = 86_400_000;

interface Workable {
  work(options: WorkflowWorkOptions): Promise<void>;
}

export interface Working {
  readonly errors: unknown[];
  stop(): Promise<void>;
}

/** Starts a worker that ends with the test. */
export function working(t: Test, workflow: Workable, options: WorkflowWorkOptions = {}): Working {
  const stopping = new AbortController();
  const errors: unknown[] = [];
  const ended = workflow.work({
    onError: (error) => errors.push(error),
    ...options,
    signal: stopping.signal,
  });
  const stop = (): Promise<void> => {
    stopping.abort();
    return ended;
  };
  t.teardown(stop);
  return { errors, stop };
}

/** Waits until no run of the workflow has a worker or needs one. */
export function parked({
  queue,
}: {
  queue: { status(): Promise<{ waiting: number; taken: number } | undefined> };
}): Promise<unknown> {
  return until('all runs are parked', async () => {
    const status = await queue.status();
    return status?.waiting === 0 && status.taken === 0;
  });
}

/** Resolves to the reason for which a run is held, once it is. */
export async function heldFor(
  workflow: { get(id: string): Promise<{ held?: RunHold | undefined } | undefined> },
  id: string,
  timeoutMs?: number,
): Promise<string> {
  return (await until(`the run ${id} is held`, async () => (await workflow.get(id))?.held, timeoutMs)).reason;
}

export function gate<Value = void>(): { opened: Promise<Value>; open: (value: Value) => void } {
  let open!: (value: Value) => void;
  return { opened: new Promise<Value>((resolve) => (open = resolve)), open };
}

export function aborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));
}

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = [];
  for await (const item of items) list.push(item);
  return list;
}

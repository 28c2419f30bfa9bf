import { setTimeout } from 'node:timers';
import type { Client } from '../client/client.ts';
import type { ClientOptions } from '../client/options.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { ClusterOptions } from './cluster-options.ts';
import { connectOptions } from './connect-options.ts';
import { endBySignal, StopSignals } from './stop-signals.ts';

type Work<T = void> = (client: Client, call: { readonly timeoutMs: number }) => Promise<T>;

/** Connects according to the options of a command, runs `work` until a signal comes, and closes the connection. */
export function withClient(options: ClusterOptions, work: Work): Promise<void> {
  return whileConnected(options, (client, call) => untilStopped(client, () => work(client, call)));
}

/** Like `withClient`, for `work` that decides itself what signals mean. */
export async function whileConnected<T>(
  options: ClusterOptions,
  work: Work<T>,
  more?: Partial<ClientOptions>,
): Promise<T> {
  const timeoutMs = options.timeout;
  // Loaded here, so that help and mistakes in a command line need not wait for it.
  const { Client } = await import('../client/client.ts');
  const client = await Client.connect({
    ...connectOptions(options),
    timeoutMs,
    connectTimeoutMs: timeoutMs,
    ...more,
  });
  // A command reports its own failures.
  client.warnsOfDropped = false;
  try {
    return await work(client, { timeoutMs });
  } finally {
    await client.close();
  }
}

/** How long a command waits for the answers to what it has sent, after it was told to stop. */
export const GRACE_MS = 5_000;

/**
 * Runs `work` until a signal ends it, as it ends any command. But what a pop has taken exists only in its answer, so
 * commands that were sent by then still get theirs, and `work` can print them. Everything else rejects at once: reads,
 * waits, and commands that were not sent. A second signal ends the process without delay.
 *
 * @param work `stopping` aborts with the error that its calls reject with
 */
export async function untilStopped<T>(
  client: Client,
  work: (stopping: AbortSignal) => Promise<T>,
): Promise<T> {
  const stopping = new AbortController();
  let stoppedBy: NodeJS.Signals | null = null as NodeJS.Signals | null;
  const signals = new StopSignals(
    {
      onStop: (signal) => {
        stoppedBy = signal;
        const reason = new CordwoodError('CLOSED', `the command was stopped by ${signal}`);
        client.warnsOfDropped = false;
        void client.finish(reason, GRACE_MS);
        stopping.abort(reason);
        // Whatever else `work` waits for, such as an output that nobody reads.
        setTimeout(() => end(signal), 2 * GRACE_MS).unref();
      },
    },
    true,
  );
  const end = (signal: NodeJS.Signals): void => {
    signals.close();
    endBySignal(signal);
  };
  signals.listen();
  try {
    return await work(stopping.signal);
  } catch (error) {
    const isStopped = CordwoodError.is(error) && error.code === 'CLOSED' && error.outcome === 'not_applied';
    if (stoppedBy === null || !isStopped) throw error;
    // What was printed may still be on its way into a pipe.
    await new Promise<void>((resolve) => process.stdout.write('', () => resolve()));
    end(stoppedBy);
    throw error;
  } finally {
    signals.close();
  }
}

/** A process with one embedded node and, on request, also the load: the way in which an application uses the engine. */
import { Client as EngineClient, RaftNode } from '../../lib/engine.ts';
import { Client, StackMachine } from '../../lib/index.ts';
import { CountingMachine, runCounting } from '../apps/counting.ts';
import { runLoad } from './load/load.ts';
import type { LoadJob, LoadResult } from './load/load-job.ts';

export type ToEmbedded =
  | {
      readonly type: 'start';
      readonly id: number;
      readonly cluster: readonly string[];
      readonly dataDir: string;
      readonly logAheadBytes: number;
      readonly onlyCounts: boolean;
    }
  | { readonly type: 'load'; readonly worker: number; readonly job: LoadJob }
  | { readonly type: 'end' };

export type FromEmbedded =
  | { readonly type: 'started' }
  | { readonly type: 'leads'; readonly leads: boolean }
  | { readonly type: 'begin' }
  | { readonly type: 'measured' }
  | { readonly type: 'done'; readonly result: LoadResult; readonly size: number }
  | { readonly type: 'failed'; readonly message: string };

const tell = (message: FromEmbedded): void => void process.send!(message);
const events = { begin: () => tell({ type: 'begin' }), end: () => tell({ type: 'measured' }) };
const CLIENT = { maxOutstanding: 60_000, timeoutMs: 30_000 };
let node: RaftNode | null = null;
let counting: CountingMachine | null = null;

async function obey(message: ToEmbedded): Promise<void> {
  switch (message.type) {
    case 'start': {
      const { id, cluster, dataDir, logAheadBytes } = message;
      counting = message.onlyCounts ? new CountingMachine() : null;
      node = await RaftNode.start({
        id,
        cluster,
        dataDir,
        logAheadBytes,
        machine: counting ?? new StackMachine(),
      });
      node.onLeader((leader) => tell({ type: 'leads', leads: leader?.id === id }));
      tell({ type: 'started' });
      tell({ type: 'leads', leads: node.leader?.id === id });
      return;
    }
    case 'load': {
      if (counting !== null) {
        await using own = EngineClient.local(node!, CLIENT);
        const before = counting.count;
        const result = await runCounting(own, message.job, events);
        tell({ type: 'done', result, size: counting.count - before });
        return;
      }
      const client = Client.local(node!, CLIENT);
      const result = await runLoad([client], message.worker, message.job, events);
      const size = await client.size(message.job.stack);
      await client.drop(message.job.stack);
      await client.close();
      tell({ type: 'done', result, size });
      return;
    }
    case 'end':
      await node?.close({ transfer: false });
      process.disconnect();
  }
}

process.on('message', (message: ToEmbedded) => {
  obey(message).catch((error: unknown) =>
    tell({ type: 'failed', message: (error as Error).stack ?? String(error) }),
  );
});
process.on('disconnect', () => process.exit());

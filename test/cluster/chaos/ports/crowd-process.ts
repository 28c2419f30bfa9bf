/** A process with many clients. It connects them, then lets each push once whenever it is told to. */
import { Client } from '../../../../lib/built-in/client.ts';
import type { Credentials } from './secured-nodes.ts';

export type ToCrowd =
  | { readonly type: 'connect'; readonly clients: number; readonly credentials: Credentials }
  | { readonly type: 'push'; readonly stack: string };

export type FromCrowd =
  /** `slowestMs` is the time until the last client had its answer. */
  | { readonly type: 'done'; readonly slowestMs: number }
  | { readonly type: 'failed'; readonly message: string };

/** So many connect at a time: each handshake takes a millisecond or two of this process. */
const AT_A_TIME = 50;
const TIMEOUT_MS = 120_000;

const clients: Client[] = [];

async function connectSome(count: number, credentials: Credentials): Promise<void> {
  for (let i = 0; i < count; i++)
    clients.push(
      await Client.connect({ ...credentials, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS }),
    );
}

async function obey(message: ToCrowd): Promise<void> {
  const start = performance.now();
  if (message.type === 'connect') {
    const share = Math.ceil(message.clients / AT_A_TIME);
    const shares: Promise<void>[] = [];
    for (let left = message.clients; left > 0; left -= share)
      shares.push(connectSome(Math.min(share, left), message.credentials));
    await Promise.all(shares);
  } else await Promise.all(clients.map((client) => client.stack(message.stack).push(1)));
  tell({ type: 'done', slowestMs: performance.now() - start });
}

function tell(message: FromCrowd): void {
  process.send?.(message);
}

process.on('message', (message: ToCrowd) => {
  obey(message).catch((error: unknown) =>
    tell({ type: 'failed', message: (error as Error).stack ?? String(error) }),
  );
});
process.on('disconnect', () => process.exit());

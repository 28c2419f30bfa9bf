import { Client } from '../../../../lib/built-in/client.ts';
import { until } from '../../../support/until.ts';
import { HelperProcess } from './helper-process.ts';
import { SecuredNodes } from './secured-nodes.ts';
import type { FromUnfinished, ToUnfinished } from './unfinished-process.ts';

/** What many unfinished handshakes did to a cluster. */
export interface Siege {
  /** Connections that were open at the same time. */
  readonly open: number;
  /** Handshakes that ended with a refused certificate. */
  readonly refused: number;
  readonly elections: number;
  /** Calls of another client that were answered meanwhile; none may fail. */
  readonly answered: number;
  /** By how much the node's memory had grown at most. */
  readonly grownBytes: number;
}

/**
 * Thousands of handshakes are begun at the leader and none is finished. Meanwhile a client works, an admin logs in, and
 * another node restarts and has to get in. Resolves when the leader has closed all those connections.
 */
export async function unfinishedHandshakes(connections: number, refusing: number): Promise<Siege> {
  const nodes = await SecuredNodes.open({
    nodes: 3,
    clients: { app: { rights: ['read', 'write'] }, ops: { rights: ['read', 'admin'] } },
  });
  const { cluster } = nodes;
  const flood = new HelperProcess<ToUnfinished, Exclude<FromUnfinished, { type: 'failed' }>>(
    'unfinished-process.ts',
  );
  let [answered, isOver, grownBytes] = [0, false, 0];
  try {
    const leader = await cluster.leader();
    const { term } = (await leader.status())!;
    const before = await leader.rssBytes();
    const client = await cluster.client({ ...nodes.credentials('app'), timeoutMs: 120_000 });
    const work = (async () => {
      for (; !isOver; answered++) {
        await client.stack('s').push(answered);
        grownBytes = Math.max(grownBytes, (await leader.rssBytes()) - before);
      }
    })();
    work.catch(() => undefined);
    const { address } = leader;
    const begun = await flood.tell({ type: 'begin', address, connections, refusing });
    const closed = flood.tell({ type: 'wait' });
    closed.catch(() => undefined);

    const admin = await Client.connect({
      ...nodes.credentials('ops', [address]),
      connectTimeoutMs: 120_000,
      timeoutMs: 120_000,
    });
    await admin.admin.members();
    await admin.close();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    await follower.kill();
    follower.start();
    await until(`node ${follower.id} to follow again`, async () => (await follower.status())?.leader);

    const end = await closed;
    isOver = true;
    await work;
    const statuses = await cluster.converged();
    return {
      open: begun.type === 'begun' ? begun.open : 0,
      refused: end.type === 'closed' ? end.refused : 0,
      elections: statuses[0]!.term - term,
      answered,
      grownBytes,
    };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    isOver = true;
    await flood.end();
    await cluster.close();
  }
}

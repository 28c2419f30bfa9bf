import { SecuredNodes } from './secured-nodes.ts';
import { Client } from '../../../../lib/built-in/client.ts';

/** What a client that sends as fast as it can did to the others. */
export interface Limited {
  /** Calls of the limited client that were answered. */
  readonly answered: number;
  /**
   * Calls that it may have made by then: those of each second, those of one second at once, and those that were read
   * together when it had used all of them. For these it then waits.
   */
  readonly allowed: number;
  /** Median times of a call of other clients, by the node that they use: alone, and beside the limited client. */
  readonly others: readonly { readonly node: number; readonly aloneMs: number; readonly besideMs: number }[];
  /** How often each name had to wait, over all nodes. */
  readonly heldBack: Readonly<Record<string, number>>;
}

const CALLS_AT_A_TIME = 1_000;

/** One client sends as fast as it can and is limited; others use the same node, and the other nodes. */
export async function limitedClient(requestsPerSecond: number, calls: number): Promise<Limited> {
  const nodes = await SecuredNodes.open({
    nodes: 3,
    clients: {
      greedy: { rights: ['read', 'write'], requestsPerSecond },
      calm: { rights: ['read', 'write'] },
    },
  });
  const { cluster } = nodes;
  const clients: Client[] = [];
  const connect = async (name: string, address: string): Promise<Client> => {
    const client = await Client.connect({
      ...nodes.credentials(name, [address]),
      ...{ preferLeader: false, timeoutMs: 120_000 },
    });
    clients.push(client);
    return client;
  };
  let isOver = false;
  try {
    const calm = await Promise.all(cluster.addresses.map((address) => connect('calm', address)));
    const median = async (client: Client): Promise<number> => {
      const times: number[] = [];
      for (let i = 0; i < calls; i++) {
        const start = performance.now();
        await client.stack('calm').push(i);
        times.push(performance.now() - start);
      }
      return times.sort((a, b) => a - b)[calls >> 1]!;
    };
    const medians = async (): Promise<number[]> => {
      const all: number[] = [];
      for (const client of calm) all.push(await median(client));
      return all;
    };
    const alone = await medians();

    const greedy = await connect('greedy', cluster.node(1).address);
    let answered = 0;
    const call = async (): Promise<void> => {
      for (; !isOver; answered++) await greedy.stack('greedy').push(1);
    };
    const start = performance.now();
    const load = Promise.all(Array.from({ length: CALLS_AT_A_TIME }, call));
    load.catch(() => undefined);
    const beside = await medians();
    const seconds = (performance.now() - start) / 1000;
    const report = { answered, allowed: requestsPerSecond * (1 + seconds) + CALLS_AT_A_TIME };
    isOver = true;
    const heldBack = await timesHeldBack(cluster.nodes.map(({ url }) => url));
    await greedy.close();
    await load.catch(() => undefined);
    const others = cluster.nodes.map(({ id }, i) => ({ node: id, aloneMs: alone[i]!, besideMs: beside[i]! }));
    return { ...report, others, heldBack };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    isOver = true;
    await Promise.all(clients.map((client) => client.close()));
    await cluster.close();
  }
}

async function timesHeldBack(urls: readonly string[]): Promise<Record<string, number>> {
  const times: Record<string, number> = {};
  for (const url of urls) {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    for (const [, name, count] of metrics.matchAll(/^cordwood_limited_total\{identity="(.+)"\} (\d+)$/gm))
      times[name!] = (times[name!] ?? 0) + Number(count);
  }
  return times;
}

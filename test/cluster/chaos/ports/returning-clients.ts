import type { FromCrowd, ToCrowd } from './crowd-process.ts';
import { HelperProcess } from './helper-process.ts';
import { SecuredNodes } from './secured-nodes.ts';

/** What happened when the leader of many clients had died. */
export interface Return {
  /** Time from the leader's death until every client had an answer to a new push. */
  readonly slowestMs: number;
  /** Terms that began after all nodes had agreed on the next leader. */
  readonly laterTerms: number;
  readonly pushes: number;
  /** Values in the stack; each push counts once. */
  readonly values: number;
}

const STACK = 'crowd';

/** Clients with tokens and TLS lose their leader, and all come back at once. */
export async function returningClients(clients: number, processes: number): Promise<Return> {
  const nodes = await SecuredNodes.open({ nodes: 3, clients: { app: { rights: ['read', 'write'] } } });
  const { cluster } = nodes;
  const crowds = Array.from(
    { length: processes },
    () => new HelperProcess<ToCrowd, FromCrowd & { type: 'done' }>('crowd-process.ts'),
  );
  const tellAll = async (message: ToCrowd): Promise<number> =>
    Math.max(
      ...(await Promise.all(crowds.map((crowd) => crowd.tell(message)))).map((done) => done.slowestMs),
    );
  try {
    const share = Math.ceil(clients / processes);
    await tellAll({ type: 'connect', clients: share, credentials: nodes.credentials('app') });
    await tellAll({ type: 'push', stack: STACK });
    const old = await cluster.leader();
    void old.kill();
    const answered = tellAll({ type: 'push', stack: STACK });
    // If this fails first, it is reported below.
    answered.catch(() => undefined);
    const next = await cluster.settled(old);
    const firstTerm = (await next.status())!.term;
    const slowestMs = await answered;
    const { term } = (await (await cluster.settled(old)).status())!;
    const client = await cluster.client({ ...nodes.credentials('app') });
    return {
      slowestMs,
      laterTerms: term - firstTerm,
      pushes: 2 * share * processes,
      values: await client.stack(STACK).size(),
    };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    await Promise.all(crowds.map((crowd) => crowd.end()));
    await cluster.close();
  }
}

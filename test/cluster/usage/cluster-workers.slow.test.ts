import cluster from 'node:cluster';
import { once } from 'node:events';
import path from 'node:path';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

cluster.setupPrimary({ exec: modulePath('test/cluster/usage/support/cluster-worker.ts') });

interface Place {
  readonly PEER_PORT: number;
  readonly CLIENT_PORT: number;
  readonly DATA_DIR: string;
}

/** Starts a worker with a node. Resolves to `serves`, or to the code of the error with which it failed. */
async function startWorker(t: Test, place: Place): Promise<string> {
  const worker = cluster.fork(place);
  t.teardown(async () => {
    if (worker.isDead()) return;
    const gone = once(worker, 'exit');
    worker.process.kill('SIGKILL');
    await gone;
  });
  const [answer] = (await once(worker, 'message')) as [string];
  return answer;
}

t.test('workers of node:cluster get nothing that another worker uses', async (t) => {
  const [port, peerPort, ...others] = await freePorts(8);
  const directory = testDir(t);
  let workers = 0;
  const elsewhere = (): Place => ({
    PEER_PORT: others.pop()!,
    CLIENT_PORT: others.pop()!,
    DATA_DIR: path.join(directory, String(++workers)),
  });
  const first: Place = { PEER_PORT: peerPort!, CLIENT_PORT: port!, DATA_DIR: path.join(directory, '0') };
  t.equal(await startWorker(t, first), 'serves');
  for (const [taken, code] of [
    [{ CLIENT_PORT: first.CLIENT_PORT }, 'ADDRESS_IN_USE'],
    [{ PEER_PORT: first.PEER_PORT }, 'ADDRESS_IN_USE'],
    [{ DATA_DIR: first.DATA_DIR }, 'DIRECTORY_LOCKED'],
  ] as const)
    t.equal(await startWorker(t, { ...elsewhere(), ...taken }), code, Object.keys(taken).join());
});

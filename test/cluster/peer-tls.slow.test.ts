import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t from '../support/tap.ts';
import type { NodeOptions } from '../../lib/node/0-base/options/node-options.ts';
import { reset as resetSocket } from '../../lib/transport/sockets.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';
import type { Ending } from '../support/ending.ts';
import { changeTlsAndBack, tlsOf } from './support/peer-tls.ts';

t.test('3 nodes change to required TLS and back while they serve', (t) => changeTlsAndBack(t, 3));

/** Passes bytes on to a port and checks that both directions consist of TLS records only. */
async function recordProxy(
  t: Ending,
  target: number,
  onFault: (fault: string) => void,
): Promise<{ port: number; reset: () => void }> {
  const sockets = new Set<Socket>();
  const server = createServer((from) => {
    const to = connect(target, '127.0.0.1');
    for (const [one, other] of [
      [from, to],
      [to, from],
    ] as const) {
      sockets.add(one);
      const check = recordCheck(onFault);
      one.on('data', (bytes: Buffer) => {
        check(bytes);
        other.write(bytes);
      });
      one.on('error', () => {});
      one.on('close', () => {
        sockets.delete(one);
        other.destroy();
      });
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const reset = (): void => {
    for (const socket of sockets) resetSocket(socket);
  };
  t.teardown(() => {
    server.close();
    reset();
  });
  return { port: (server.address() as AddressInfo).port, reset };
}

/** Returns a function that takes the bytes of one direction and reports whatever is not a TLS record. */
function recordCheck(onFault: (fault: string) => void): (bytes: Buffer) => void {
  const header: number[] = [];
  let left = 0;
  return (bytes) => {
    for (let at = 0; at < bytes.length;) {
      if (left > 0) {
        const taken = Math.min(left, bytes.length - at);
        left -= taken;
        at += taken;
        continue;
      }
      header.push(bytes[at++]!);
      if (header.length < 5) continue;
      const [type = 0, major, , high = 0, low = 0] = header.splice(0);
      left = high * 256 + low;
      if (type < 20 || type > 23 || major !== 3 || left > 16_640) {
        onFault(`a record of type ${type}, version ${major}, ${left} bytes`);
        return;
      }
    }
  };
}

t.test('no plain byte follows a handshake, when acks, resets and a snapshot coincide', async (t) => {
  let onFault: (fault: string) => void = () => {};
  const firstFault = new Promise<string>((resolve) => (onFault = resolve));
  const ports = await freePorts(3);
  const proxies = await Promise.all(ports.map((port) => recordProxy(t, port, (fault) => onFault(fault))));
  const optionsOf = (id: number): Partial<NodeOptions> => ({
    cluster: proxies.map(({ port }) => `127.0.0.1:${port}`),
    peerListen: `127.0.0.1:${ports[id - 1]!}`,
    tls: tlsOf(id, 'require'),
    snapshotLogBytes: 256 << 10,
  });
  const cluster = await NodeCluster.start(t, 3, { disk: 'files', clientPorts: 'open', optionsOf });
  await using client = await cluster.connect();
  const value = 'x'.repeat(10_000);
  let pushed = 0;
  const pushMany = async (): Promise<void> => {
    for (let i = 0; i < 50; i++, pushed += 4) {
      const calls = Promise.all([1, 2, 3, 4].map(() => client.stack('jobs').push(value)));
      calls.catch(() => undefined);
      const fault = await Promise.race([firstFault, calls]);
      // The nodes may never work together again, so this must end here.
      if (typeof fault === 'string') throw new Error(`not encrypted: ${fault}`);
    }
  };
  await pushMany();
  const { lastIndex } = cluster.node(3).status();
  await cluster.stop(3);
  // Node 3 needs a snapshot once the others no longer have the next entry in their logs.
  do await pushMany();
  while (cluster.nodes.some((node) => node.status().firstIndex <= lastIndex + 1));
  await cluster.startNode(3);
  for (let round = 0; round < 5; round++) {
    for (const { reset } of proxies) reset();
    await pushMany();
  }
  await until('node 3 to have everything', () =>
    Promise.resolve(cluster.node(3).status().appliedIndex >= cluster.node(1).status().commitIndex || null),
  );
  t.equal(await client.stack('jobs').size(), pushed);
});

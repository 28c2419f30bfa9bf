import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import type { DirectAckSocket } from '../../../lib/log/thread/direct-ack-socket.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import { resolveOptions } from '../../../lib/node/0-base/options/options.ts';
import { connectPeers, type ConnectPeersOptions } from '../../../lib/node/start/connect-peers.ts';
import { LaneOutput } from '../../../lib/transport/lane-output.ts';
import { type TcpTransportOptions, transportContext } from '../../../lib/transport/transport-options.ts';
import type { PeerPolicy } from '../../../lib/transport/transport.ts';
import { Lane } from '../../../protocol/constants.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import { decodePeerWelcome, encodeHello, type PeerWelcome } from '../../../protocol/peer/peer-handshake.ts';
import { decodeEntriesQuestion, encodeEntriesQuestion } from '../../../protocol/peer/peer-log-repair.ts';
import { freePorts } from '../../support/free-ports.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import { configOf } from '../support/history.ts';
import { until } from '../../support/until.ts';

const ignore = (): void => undefined;

interface Listener {
  /** The tokens of the frames that have reached the node. */
  readonly received: number[];
  readonly dial: () => Promise<[Socket, PeerWelcome]>;
}

/** Calls `use` with the real transport of node 1, to which it can connect as node 2. */
async function withTransport(
  options: Partial<NodeOptions>,
  use: (listener: Listener) => Promise<void>,
): Promise<void> {
  const ports = await freePorts(2);
  const cluster = ports.map((port) => `127.0.0.1:${port}`);
  const resolved = resolveOptions({
    id: 1,
    cluster,
    dataDir: 'unused',
    machine: new StackMachine(),
    ...options,
  });
  const directory = { identity: { clusterId: 'test', incarnation: 'disk-1' }, isNew: false };
  const introduction = { config: configOf([1, 2]) } as Introduction;
  const policy: PeerPolicy = {
    judge: () => null,
    configIndex: 0,
    timeMs: 0,
    introduction: () => introduction,
  };
  const received: number[] = [];
  const transport = await connectPeers(
    { directory, resolved, isPlaceGiven: true } as ConnectPeersOptions,
    {
      onFrame: (_peer, _lane, ...frame) => received.push(decodeEntriesQuestion(...frame).token),
      onUp: ignore,
      onDown: ignore,
      onRefused: ignore,
      onRejected: ignore,
    },
    policy,
  );
  transport.setPeers(resolved.members);
  const dial = async (): Promise<[Socket, PeerWelcome]> => {
    const socket = connect({ port: ports[0]!, host: '127.0.0.1', noDelay: true }).on('error', ignore);
    const sender = { clusterId: 'test', from: 2, incarnation: 'disk-2', clientAddress: '', features: [] };
    socket.write(encodeHello({ ...sender, to: 1, lane: Lane.data, maxFrameBytes: 16 << 20 }));
    const [welcome] = (await once(socket, 'data')) as [Buffer];
    return [socket, decodePeerWelcome(welcome, 0, welcome.length)];
  };
  await use({ received, dial }).finally(() => transport.close());
}

const frameOf = (token: number): Uint8Array =>
  encodeEntriesQuestion({ token, first: 1, last: 0, stuckAt: null });

export const connectionCases: readonly DutyCase[] = [
  ...duty('lanes', {
    'a frame of an earlier process does not arrive after one of its successor': () =>
      withTransport({}, async ({ received, dial }) => {
        const [earlier] = await dial();
        const [later] = await dial();
        later.write(frameOf(2));
        await until('the first frame', () => received.length > 0);
        earlier.write(frameOf(1));
        await until('the end of the old connection', () => earlier.closed || received.length > 1);
        assert.deepEqual(received, [2]);
      }),
    'the log cannot send an ack past a frame of the node, or on a closed connection': () =>
      withTransport({}, async ({ dial }) => {
        const [socket] = await dial();
        const output = new LaneOutput(transportContext({} as TcpTransportOptions).limits, Lane.data);
        output.use(socket);
        const lent = output.lend() as DirectAckSocket | null;
        // Sockets have no descriptors there, so the node sends all acks.
        if (process.platform === 'win32') return assert.equal(lent, null);
        const frame = frameOf(1);
        assert.equal(lent!.send(frame), true);
        output.add([frame], frame.length);
        assert.equal(output.lend(), null);
        output.flush();
        assert.equal(lent!.send(frame), false);
        output.lend();
        socket.destroy();
        assert.equal(lent!.reclaim(), null);
      }),
  }),
  ...duty('lease', {
    async 'a node announces the promise that its core keeps'() {
      for (const leaseReads of [true, false])
        await withTransport({ leaseReads, electionTimeoutMs: 700 }, async ({ dial }) => {
          assert.equal((await dial())[1].leaseMs ?? 0, leaseReads ? 700 : 0);
        });
    },
  }),
];

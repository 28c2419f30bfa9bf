// The second axis of the requests' costs: many callers at once, on a node with 512 MiB.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import path from 'node:path';
import type { Client } from '../../../lib/built-in/client.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp, wholeRangeLimit } from '../../../lib/data/stacks/operations.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeCommand,
  encodePreamble,
  encodeQuery,
  frameFlags,
} from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { encode } from '../../server/resp/support/resp-client.ts';
import { pushFrame, receiveFrame, subscribeFrames, topFrame } from '../../server/support/binary.ts';
import { encrypted } from '../../server/support/tls-server.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import type { TestNode } from '../../support/cluster/test-node.ts';
import type { Test } from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import {
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';

export const PROTOCOLS = ['binary', 'HTTP', 'RESP'] as const;
export type Protocol = (typeof PROTOCOLS)[number];

export interface Crowd {
  readonly callers: number;
  /** Default: all. */
  readonly protocols?: readonly Protocol[];
  /** Stores the data, and returns the request of each caller in each protocol that has one. */
  prepare(client: Client): Promise<Partial<Record<Protocol, Uint8Array>>>;
  /** A caller has its answer when it has received so many bytes. */
  readonly answerBytes: number;
  /** `late`: nobody reads until the node has done all that it can. `in turn`: each caller waits for the one before. */
  readonly reads?: 'late' | 'in turn';
  /** Causes the answers to requests that wait for a change. */
  change?(client: Client): Promise<unknown>;
}

export const SKIP: string | false = process.platform !== 'linux' && 'the resident memory is read from /proc';

const LIMIT_MIB = 512;
const MB = 1_000_000;
const NO_MESSAGES = Buffer.of(0xdd, 0, 0, 0, 0);
const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));
/** A value that every text protocol must convert to JSON. */
const record = (bytes: number): object => ({ text: 'x'.repeat(bytes) });

function http(line: string, body = ''): Buffer {
  const headers = `Host: localhost\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  // The host may be busy, and the test is not about time.
  return Buffer.from(`${line} HTTP/1.1\r\n${headers}\r\nX-Timeout-Ms: 60000\r\n\r\n${body}`);
}

function query(request: unknown[], level: ReadLevel = ReadLevel.linearizable): Buffer {
  const out = new ByteWriter();
  encodeQuery(out, 1, level, encodeValue(request));
  return out.take();
}

function readersOf(value: unknown, count = 1): Crowd['prepare'] {
  const repeated = (request: Buffer): Buffer => Buffer.concat(times(count, () => request));
  return async (client) => {
    await client.push('s', value);
    return {
      binary: repeated(topFrame(1, 's')),
      HTTP: repeated(http('GET /v1/stacks/s/top?format=text')),
      RESP: repeated(encode('top', 's')),
    };
  };
}

export const CROWDS: Readonly<Record<string, Crowd>> = {
  'slow readers of 10 MB': {
    callers: 48,
    answerBytes: 10 * MB,
    reads: 'late',
    async prepare(client) {
      const values = times(1000, (n) => String(n).padEnd(1000, '.'));
      for (let part = 0; part < 10; part++) await client.pushMany('s', values);
      return {
        binary: query([StackOp.range, 's', 0, -1, wholeRangeLimit(10_000)]),
        HTTP: http('GET /v1/stacks/s/range?whole=true'),
        RESP: encode('LRANGE', 's', '0', '-1'),
      };
    },
  },
  'slow readers of a text of 4 MB': {
    callers: 200,
    answerBytes: 4 * MB,
    reads: 'late',
    prepare: readersOf('x'.repeat(4 * MB)),
  },
  // More requests would exceed `maxWaitingRequests`, at which HTTP connections are closed.
  'slow readers of 300 values of 30 kB': {
    callers: 100,
    answerBytes: 9 * MB,
    reads: 'late',
    prepare: readersOf('x'.repeat(30_000), 300),
  },
  'readers of a record of 1 MB': { callers: 500, answerBytes: MB, prepare: readersOf(record(MB)) },
  'idle connections that have read 1 MB': {
    callers: 500,
    answerBytes: MB,
    reads: 'in turn',
    prepare: readersOf('x'.repeat(MB)),
  },
  'idle connections that have read 200 kB': {
    callers: 2000,
    answerBytes: 200_000,
    reads: 'in turn',
    prepare: readersOf('x'.repeat(200_000)),
  },
  'pushes of a record of 500 kB': {
    callers: 500,
    answerBytes: 1,
    async prepare(client) {
      await client.create('s');
      const json = JSON.stringify(record(500_000));
      return {
        binary: pushFrame(1, 's', record(500_000)),
        HTTP: http('POST /v1/stacks/s/push', `{"value":${json}}`),
        RESP: encode('push', '--json-value', 's', json),
      };
    },
  },
  'slow consumers of a record of 2 MB': {
    callers: 200,
    answerBytes: 2 * MB,
    reads: 'late',
    protocols: ['HTTP', 'RESP'],
    async prepare(client) {
      for (let n = 0; n < 200; n++) await client.push('s', record(2 * MB));
      return { HTTP: http('POST /v1/stacks/s/pop'), RESP: encode('LPOP', 's') };
    },
  },
  'slow consumers that block for a record of 2 MB': {
    callers: 200,
    answerBytes: 2 * MB,
    reads: 'late',
    protocols: ['HTTP', 'RESP'],
    async prepare(client) {
      for (let n = 0; n < 200; n++) await client.push('s', record(2 * MB));
      return { HTTP: http('POST /v1/stacks/s/pop?waitMs=60000'), RESP: encode('BLPOP', 's', '0') };
    },
  },
  // A node refuses no pop outside an ordered session, because its retry could overtake later commands.
  'slow consumers that all pop 2 MB at once': {
    callers: 50,
    answerBytes: 2 * MB,
    reads: 'late',
    protocols: ['binary'],
    async prepare(client) {
      for (let n = 0; n < 50; n++) await client.push('s', record(2 * MB));
      const pop = new ByteWriter();
      encodeCommand(pop, 1, 0, 0, 0, encodeValue([StackOp.pop, 's']));
      return { binary: pop.take() };
    },
  },
  'watchers of a record of 1 MB': {
    callers: 400,
    answerBytes: MB,
    protocols: ['binary', 'HTTP'],
    async prepare(client) {
      const revision = await client.map('m').put('first', 0);
      return {
        binary: query([MapOp.changes, 'm', '', revision, 60_000], ReadLevel.local),
        HTTP: http(`GET /v1/maps/m?watch&after=${revision}`),
      };
    },
    change: (client) => client.map('m').put('key', record(MB)),
  },
  'slow subscribers of a direct message of 4 MB': {
    callers: 200,
    answerBytes: 4 * MB,
    reads: 'late',
    protocols: ['binary'],
    prepare: async () => ({ binary: subscribeFrames('news') }),
    change: (client) => client.topic('news', { durable: false }).publish('x'.repeat(4 * MB)),
  },
};

function startSmallNode(t: Test, hasTls: boolean): Promise<TestCluster> {
  return TestCluster.start(t, {
    nodes: 1,
    argsOf: (_id, dir) => [
      `--max-memory-mb=${LIMIT_MIB}`,
      ...(hasTls ? [`--certs=${writeCertificates(path.join(dir, 'certs'), nodeCertificate())}`] : []),
    ],
  });
}

/** Returns the resident memory that each of many idle connections adds to a node, in KiB. */
export async function connectionKib(t: Test, protocol: Protocol, hasTls: boolean): Promise<number> {
  const node = (await startSmallNode(t, hasTls)).nodes[0]!;
  const sockets: Socket[] = [];
  t.teardown(() => sockets.forEach((socket) => socket.destroy()));
  const peakWith = async (count: number): Promise<number> => {
    while (sockets.length < count) sockets.push(await open(node.clientPort, protocol, hasTls));
    return peakMibOf(node);
  };
  // The first connections also load code, and grow the heap's young generation.
  const before = await peakWith(1000);
  return Math.round((1024 * ((await peakWith(4000)) - before)) / 3000);
}

/** Starts a node, sends it a crowd, and checks its answers and its memory. */
export async function checkCrowd(t: Test, crowd: Crowd, protocol: Protocol, hasTls: boolean): Promise<void> {
  const cluster = await startSmallNode(t, hasTls);
  const node = cluster.nodes[0]!;
  const client = await cluster.client({ timeoutMs: 120_000 });
  const request = (await crowd.prepare(client))[protocol]!;
  const sockets: Socket[] = [];
  t.teardown(() => sockets.forEach((socket) => socket.destroy()));
  for (let n = 0; n < crowd.callers; n++) sockets.push(await open(node.clientPort, protocol, hasTls));

  const answers: Promise<string>[] = [];
  for (const socket of sockets) {
    answers.push(answerOf(socket, protocol, crowd.answerBytes, request));
    if (crowd.reads === 'late') socket.pause();
    socket.write(request);
    if (crowd.reads === 'in turn') await answers.at(-1);
  }
  if (crowd.change !== undefined) {
    await untilSettled(node);
    await crowd.change(client);
  }
  if (crowd.reads === 'late') await untilSettled(node);
  t.equal((await fetch(`${node.url}/healthz`)).status, 200, 'the node is healthy meanwhile');
  t.equal(await client.push('other', 1), 1, 'a small request is served meanwhile');
  for (const socket of sockets) socket.resume();
  t.strictSame([...new Set(await Promise.all(answers))], ['OK'], 'every caller gets its answer');
  const peakMib = peakMibOf(node);
  t.ok(peakMib <= LIMIT_MIB, `the node has used at most ${peakMib} MiB`);
}

/** Lets 200 clients of the library each take a value of 2 MB at the same moment, and checks the values and the node's memory. */
export async function checkConsumers(t: Test, kind: 'stack' | 'queue'): Promise<void> {
  const cluster = await startSmallNode(t, false);
  const clients = await Promise.all(times(200, () => cluster.client({ timeoutMs: 120_000 })));
  for (const [n, client] of clients.entries()) {
    const value = { n, ...record(2 * MB) };
    await (kind === 'stack' ? client.push('s', value) : client.queue('s').push(value));
  }
  const take = async (client: Client): Promise<unknown> =>
    kind === 'stack' ? client.pop('s') : (await client.queue('s').take({ leaseMs: 600_000 }))!.value;
  const numbers = await Promise.all(clients.map(async (client) => ((await take(client)) as { n: number }).n));
  t.strictSame(
    numbers.toSorted((a, b) => a - b),
    [...clients.keys()],
    'each value arrives once',
  );
  const peakMib = peakMibOf(cluster.nodes[0]!);
  t.ok(peakMib <= LIMIT_MIB, `the node has used at most ${peakMib} MiB`);
}

export function peakMibOf({ pid }: TestNode): number {
  return Math.round(Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) / 1024);
}

/** Returns a connection that has exchanged its first messages, so that the node's handshake timeout does not apply. */
async function open(port: number, protocol: Protocol, hasTls: boolean): Promise<Socket> {
  const socket = hasTls ? await encrypted(port) : connect(port, '127.0.0.1').on('error', () => {});
  socket.write({ binary: encodePreamble(), HTTP: http('HEAD /healthz'), RESP: encode('PING') }[protocol]);
  await once(socket, 'data');
  return socket;
}

/** Resolves to `OK`, or to what went wrong. */
function answerOf(
  socket: Socket,
  protocol: Protocol,
  wantedBytes: number,
  request: Uint8Array,
): Promise<string> {
  return new Promise((resolve) => {
    let bytes = 0;
    socket.on('close', () => resolve('the connection was closed'));
    socket.on('data', (chunk: Buffer) => {
      // A request for direct messages is completed without them after some time.
      if (protocol === 'binary' && bytes < 100 && chunk.subarray(-5).equals(NO_MESSAGES))
        socket.write(receiveFrame(3));
      if (bytes === 0) {
        const text = chunk.toString('latin1', 0, 500);
        // A RESP pop has no timeout of its own, and its turn may come later than the default one.
        if (/^-BUSY too many large values/.test(text)) return void socket.write(request);
        const isOk =
          protocol === 'binary' ? frameFlags(chunk, 0) === Status.ok : /^([$*:]|HTTP\S+ 200)/.test(text);
        if (!isOk) resolve(text);
      }
      bytes += chunk.length;
      if (bytes >= wantedBytes) resolve('OK');
    });
  });
}

/** Waits until the node's unsent and waiting work is the same in ten scrapes in a row. */
async function untilSettled(node: TestNode): Promise<void> {
  const seen: string[] = [];
  await until('the node to settle', async () => {
    const metrics = await (await fetch(`${node.url}/metrics`)).text();
    seen.push(metrics.match(/^cordwood_(unsent_bytes|requests_waiting_for_memory).*/gm)!.join());
    return seen.length >= 10 && new Set(seen.slice(-10)).size === 1;
  });
}

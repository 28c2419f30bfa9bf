// The second axis of the requests' costs: many callers at once, on a node with 512 MiB.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import path from 'node:path';
import type { Client } from '../../../lib/built-in/client.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp, wholeRangeLimit } from '../../../lib/data/stacks/operations.ts';
import { TOO_MANY_VALUES } from '../../../lib/server/memory/pop-memory.ts';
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
import { startBystander } from './bystander.ts';

export const PROTOCOLS = ['binary', 'HTTP', 'RESP'] as const;
export type Protocol = (typeof PROTOCOLS)[number];

export interface Crowd {
  readonly callers: number;
  /** The callers with `writesFirst`, if fewer. The node does not delay them, and closes connections above 512 MiB of unread replies. */
  readonly callersWritingFirst?: number;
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
  /** Set if each caller takes one value that begins with its number, such as `<7>`. Such a crowd needs small-send-buffers.ts. */
  readonly consumes?: boolean;
  /** Set if the node does not delay these callers, so that the operator must allow for them. */
  readonly isUnbounded?: boolean;
  /** The node's memory limit. Default 512. */
  readonly limitMib?: number;
}

export interface CrowdOptions {
  readonly hasTls?: boolean;
  /** Whether each RESP caller sends pushes behind its request, and reads nothing until it has written them all. */
  readonly writesFirst?: boolean;
}

export const SKIP: string | false = process.platform !== 'linux' && 'the resident memory is read from /proc';

const LIMIT_MIB = 512;
const MB = 1_000_000;
const NO_MESSAGES = Buffer.of(0xdd, 0, 0, 0, 0);
const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));
/** A value that every text protocol must convert to JSON. */
const record = (bytes: number): object => ({ text: 'x'.repeat(bytes) });

/** The formula of docs/sizing.md for callers that the node does not delay. */
const allowedMib = (callers: number, bytesEach: number, limitMib = LIMIT_MIB): number =>
  limitMib + Math.round((2 * callers * bytesEach) / 2 ** 20);

async function pushNumbered(client: Client, count: number): Promise<void> {
  for (let n = 0; n < count; n++) await client.stack('s').push({ id: `<${n}>`, ...record(2 * MB) });
}

/** Returns 200 slow consumers of a record of 2 MB. If they are `woken`, the values arrive after their requests. */
function consumers(HTTP: Buffer, RESP: Buffer, { woken = false } = {}): Crowd {
  const callers = 200;
  const fill = (client: Client): Promise<void> => pushNumbered(client, callers);
  return {
    callers,
    answerBytes: 2 * MB,
    reads: 'late',
    protocols: ['HTTP', 'RESP'],
    consumes: true,
    async prepare(client) {
      if (!woken) await fill(client);
      return { HTTP, RESP };
    },
    ...(woken && { change: fill, isUnbounded: true }),
  };
}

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
    await client.stack('s').push(value);
    return {
      binary: repeated(topFrame(1, 's')),
      HTTP: repeated(http('GET /v1/stacks/s/top?format=text')),
      RESP: repeated(encode('top', 's')),
    };
  };
}

/** A refused pop, and the replies to the pushes behind it. */
const REFUSAL_AND_PUSHES = /^(-BUSY too many large values.*\r\n|:\d+\r\n)*/;
const BLOCKING_POPS = [http('POST /v1/stacks/s/pop?waitMs=60000'), encode('BLPOP', 's', '0')] as const;
const BLOCKING_MOVES = [
  http('POST /v1/stacks/s/move?to=taken&waitMs=60000'),
  encode('BLMOVE', 's', 'taken', 'LEFT', 'LEFT', '0'),
] as const;

export const CROWDS: Readonly<Record<string, Crowd>> = {
  'slow readers of 10 MB': {
    callers: 48,
    answerBytes: 10 * MB,
    reads: 'late',
    async prepare(client) {
      const values = times(1000, (n) => String(n).padEnd(1000, '.'));
      for (let part = 0; part < 10; part++) await client.stack('s').pushMany(values);
      return {
        binary: query([StackOp.range, 's', 0, -1, wholeRangeLimit(10_000)]),
        HTTP: http('GET /v1/stacks/s/range?whole=true'),
        RESP: encode('LRANGE', 's', '0', '-1'),
      };
    },
  },
  'slow readers of a text of 4 MB': {
    callers: 200,
    callersWritingFirst: 130,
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
      await client.stack('s').create();
      const json = JSON.stringify(record(500_000));
      return {
        binary: pushFrame(1, 's', record(500_000)),
        HTTP: http('POST /v1/stacks/s/push', `{"value":${json}}`),
        RESP: encode('push', '--json-value', 's', json),
      };
    },
  },
  'slow consumers of a record of 2 MB': consumers(http('POST /v1/stacks/s/pop'), encode('LPOP', 's')),
  'slow consumers that block for a record of 2 MB': consumers(...BLOCKING_POPS),
  'slow consumers that move a record of 2 MB': consumers(...BLOCKING_MOVES),
  'slow consumers that move 4 MB, with a push behind each move': {
    callers: 60,
    answerBytes: 4 * MB,
    reads: 'late',
    protocols: ['RESP'],
    consumes: true,
    limitMib: 256,
    async prepare(client) {
      for (let n = 0; n < 60; n++) await client.stack('s').push(`<${n}>`.padEnd(4 * MB, 'x'));
      return { RESP: Buffer.concat([BLOCKING_MOVES[1], encode('LPUSH', 'behind', 'x')]) };
    },
  },
  'slow consumers that are woken for a record of 2 MB': consumers(...BLOCKING_POPS, { woken: true }),
  'slow consumers that are woken to move a record of 2 MB': consumers(...BLOCKING_MOVES, { woken: true }),
  'slow consumers that all pop 2 MB at once': {
    callers: 200,
    answerBytes: 2 * MB,
    reads: 'late',
    protocols: ['binary'],
    consumes: true,
    async prepare(client) {
      await pushNumbered(client, 200);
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

function startSmallNode(t: Test, hasTls: boolean, limitMib = LIMIT_MIB): Promise<TestCluster> {
  return TestCluster.start(t, {
    nodes: 1,
    argsOf: (_id, dir) => [
      `--max-memory-mb=${limitMib}`,
      // On a busy host, a connection can wait for its turn for longer than the default allows.
      '--http-idle-ms=3600000',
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
export async function checkCrowd(
  t: Test,
  crowd: Crowd,
  protocol: Protocol,
  { hasTls = false, writesFirst = false }: CrowdOptions = {},
): Promise<void> {
  const { limitMib = LIMIT_MIB } = crowd;
  const cluster = await startSmallNode(t, hasTls, limitMib);
  const node = cluster.nodes[0]!;
  const client = await cluster.client({ timeoutMs: 120_000 });
  const request = (await crowd.prepare(client))[protocol]!;
  const sockets: Socket[] = [];
  t.teardown(() => sockets.forEach((socket) => socket.destroy()));
  for (let n = 0; n < crowd.callers; n++) sockets.push(await open(node.clientPort, protocol, hasTls));

  const bystander = await startBystander(t, await cluster.client());

  const answers: Promise<string>[] = [];
  const ledger: string[] = [];
  const pushes = Buffer.concat(times(writesFirst ? 4 : 0, () => encode('LPUSH', 'out', 'x'.repeat(32_000))));
  const pipeline = Buffer.concat([request, pushes]);
  for (const socket of sockets) {
    answers.push(answerOf(socket, protocol, crowd.answerBytes, request, ledger));
    if (crowd.reads === 'late' || writesFirst) socket.pause();
    socket.write(pipeline, () => {
      if (crowd.reads !== 'late') socket.resume();
    });
    if (crowd.reads === 'in turn') await answers.at(-1);
  }
  if (crowd.change !== undefined) {
    await untilSettled(node);
    await crowd.change(client);
  }
  if (crowd.reads === 'late') await untilSettled(node);
  const isUnbounded = crowd.isUnbounded === true || writesFirst;
  if (crowd.consumes === true) await checkUnsent(t, node, isUnbounded ? Infinity : limitMib / 4);
  t.equal((await fetch(`${node.url}/healthz`)).status, 200, 'the node is healthy meanwhile');
  t.equal(await client.stack('other').push(1), 1, 'a small request is served meanwhile');
  await bystander.nextRound();
  for (const socket of sockets) socket.resume();
  const outcomes = await Promise.all(answers);
  t.strictSame([...new Set(outcomes)], ['OK'], 'every caller gets its answer');
  if (crowd.consumes === true) checkLedger(t, ledger, crowd.callers);
  if (writesFirst)
    await until(
      'the pushes',
      async () =>
        (await client
          .stack('out')
          .size()
          .catch(() => 0)) ===
        4 * crowd.callers,
    );
  await bystander.check();
  const bytesEach = Math.max(crowd.answerBytes, pushes.length);
  // The formula of docs/sizing.md for many large pops and moves.
  const moreMib = crowd.consumes === true ? Math.round((100 * crowd.answerBytes) / 2 ** 20) : 0;
  checkPeak(t, node, isUnbounded ? allowedMib(crowd.callers, bytesEach, limitMib) : limitMib + moreMib);
}

/** Checks that the consumers are slow for the node, and that it stops serving them. Replies in work count as well. */
async function checkUnsent(t: Test, node: TestNode, maxMib: number): Promise<void> {
  const unsentBytes = async (): Promise<number> =>
    Number(/^cordwood_unsent_bytes (\d+)/m.exec(await metricsOf(node))![1]);
  await until('replies that the kernel has not taken', async () => (await unsentBytes()) > 0);
  await untilSettled(node);
  const unsentMib = Math.round((await unsentBytes()) / 2 ** 20);
  t.ok(unsentMib <= maxMib, `${unsentMib} of ${maxMib} MiB of replies are unsent`);
}

function checkLedger(t: Test, ledger: readonly string[], count: number): void {
  t.strictSame(ledger.toSorted(), times(count, (n) => `<${n}>`).toSorted(), 'each value arrives once');
}

function checkPeak(t: Test, node: TestNode, maxMib: number): void {
  const peakMib = peakMibOf(node);
  t.ok(peakMib <= maxMib, `the node has used at most ${peakMib} of ${maxMib} MiB`);
}

/** Lets 200 clients of the library each take a value of 2 MB at the same moment, and checks the values and the node's memory. */
export async function checkConsumers(t: Test, kind: 'stack' | 'queue'): Promise<void> {
  const cluster = await startSmallNode(t, false);
  const clients = await Promise.all(times(200, () => cluster.client({ timeoutMs: 120_000 })));
  const [producer] = clients as [Client];
  if (kind === 'stack') await pushNumbered(producer, 200);
  else for (let n = 0; n < 200; n++) await producer.queue('s').push({ id: `<${n}>`, ...record(2 * MB) });
  const bystander = await startBystander(t, await cluster.client());
  const take = async (client: Client): Promise<unknown> =>
    kind === 'stack' ? client.stack('s').pop() : (await client.queue('s').take({ leaseMs: 600_000 }))!.value;
  const ledger = await Promise.all(
    clients.map(async (client) => ((await take(client)) as { id: string }).id),
  );
  checkLedger(t, ledger, 200);
  await bystander.check();
  checkPeak(t, cluster.nodes[0]!, allowedMib(200, 2 * MB));
}

/** Lets 150 clients of the library each push a value of 3 MB at the same moment, and checks the node's memory. */
export async function checkProducers(t: Test): Promise<void> {
  const cluster = await startSmallNode(t, false);
  const clients = await Promise.all(times(150, () => cluster.client({ timeoutMs: 120_000 })));
  const bystander = await startBystander(t, await cluster.client());
  const value = record(3 * MB);
  const sizes = await Promise.all(clients.map((client) => client.stack('s').push(value)));
  t.strictSame(
    sizes.toSorted((a, b) => a - b),
    times(150, (n) => n + 1),
  );
  await bystander.check();
  checkPeak(t, cluster.nodes[0]!, LIMIT_MIB);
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

/**
 * Resolves to `OK`, or to what went wrong. Adds the ID of a value from `pushNumbered` to `ledger`.
 *
 * @param retry is sent again if a binary or RESP pop is refused
 */
function answerOf(
  socket: Socket,
  protocol: Protocol,
  wantedBytes: number,
  retry: Uint8Array,
  ledger: string[],
): Promise<string> {
  return new Promise((resolve) => {
    let [bytes, head, wasRefused] = [0, '', false];
    if (socket.destroyed) resolve('the connection was closed before its request');
    socket.on('close', () => resolve('the connection was closed'));
    socket.on('data', (chunk: Buffer) => {
      // A request for direct messages is completed without them after some time.
      if (protocol === 'binary' && bytes < 100 && chunk.subarray(-5).equals(NO_MESSAGES))
        socket.write(receiveFrame(3));
      if (bytes === 0) {
        // The node refuses a binary pop instead of delaying it, and a client backs off before it retries.
        if (
          protocol === 'binary' &&
          frameFlags(chunk, 0) === Status.busy &&
          chunk.includes(TOO_MANY_VALUES)
        ) {
          setTimeout(() => socket.write(retry), 100);
          return;
        }
        // A RESP pop has no timeout of its own, and its turn may come later than the default one.
        const [skipped] = REFUSAL_AND_PUSHES.exec(chunk.toString('latin1', 0, 500))!;
        if (skipped.includes('-BUSY')) {
          wasRefused = true;
          socket.write(retry);
        }
        if (wasRefused) chunk = chunk.subarray(skipped.length);
        if (chunk.length === 0) return;
        const text = chunk.toString('latin1', 0, 500);
        const isOk =
          protocol === 'binary' ? frameFlags(chunk, 0) === Status.ok : /^([$*:]|HTTP\S+ 200)/.test(text);
        if (!isOk) resolve(text);
      }
      // An error in the middle of a pipeline would leave the caller short of its bytes forever.
      const errorAt = protocol === 'RESP' ? chunk.indexOf('\r\n-') : -1;
      if (errorAt >= 0) resolve(chunk.toString('latin1', errorAt + 2, errorAt + 200));
      if (bytes < 1000) head += chunk.toString('latin1', 0, 1000);
      if (bytes < wantedBytes && bytes + chunk.length >= wantedBytes) {
        ledger.push(...(/<\d+>/.exec(head) ?? []));
        resolve('OK');
      }
      bytes += chunk.length;
    });
  });
}

async function metricsOf({ url }: TestNode): Promise<string> {
  return (await fetch(`${url}/metrics`)).text();
}

/** Waits until the node's unsent and waiting work is the same in ten scrapes in a row. */
async function untilSettled(node: TestNode): Promise<void> {
  const seen: string[] = [];
  await until('the node to settle', async () => {
    seen.push(
      (await metricsOf(node)).match(/^cordwood_(unsent_bytes|requests_waiting_for_memory).*/gm)!.join(),
    );
    return seen.length >= 10 && new Set(seen.slice(-10)).size === 1;
  });
}

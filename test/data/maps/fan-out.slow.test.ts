// @shares-process
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { WebSocket } from 'ws';
import t, { type Test } from '../../support/tap.ts';
import { opOf } from '../../../lib/bytes/msgpack-in-place.ts';
import { ChangeFeed, type ChangeSyntax } from '../../../lib/data/maps/change-feed.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { Client, combine, type RaftNode, type StateMachine, wrapMachine } from '../../../lib/index.ts';
import { FanOut } from '../../../lib/server/conversions/fan-out.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { steadyClock } from '../../support/steady-clock.ts';
import { until } from '../../support/until.ts';

const HISTORY_BYTES = 1 << 20;
const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));

interface Setup {
  readonly node: RaftNode;
  readonly port: number;
  readonly client: Client;
  /** The sizes of the answers to queries for changes. */
  readonly answers: number[];
}

async function setUp(t: Test): Promise<Setup> {
  const answers: number[] = [];
  const machineOf = (): StateMachine => {
    const inner = combine({ name: 'watched', parts: [new MapPart({ recentBytes: HISTORY_BYTES })] });
    return wrapMachine(inner, {
      query(...given: Parameters<StateMachine['query']>) {
        const [bytes, start, end, out] = given;
        const { position } = out;
        const status = inner.query(...given);
        if (opOf(bytes, start, end) === MapOp.changes) answers.push(out.position - position);
        return status;
      },
    });
  };
  // Writes wait for watchers for half an election timeout at most, which a busy machine must not exceed.
  const options = { machineOf, runtime: steadyClock, electionTimeoutMs: 60_000 };
  const node = await (await NodeCluster.start(t, 1, options)).leader();
  await node.ready();
  const server = await startServer({ node, listen: { port: 0 } });
  const client = Client.local(node, { timeoutMs: 90_000 });
  t.teardown(() => server.close());
  await client.map('other').put('first', 1);
  return { node, port: server.port, client, answers };
}

/** A watcher of the map `prices` with server-sent events. It keeps the events only if they are short. */
class Stream {
  bytes = 0;
  text = '';
  /** The end of what has arrived. */
  tail = '';
  incoming!: IncomingMessage;

  static async open(t: Test, port: number, query = ''): Promise<Stream> {
    const stream = new Stream();
    const outgoing = get({ host: '127.0.0.1', port, path: `/v1/maps/prices?watch${query}`, agent: false });
    [stream.incoming] = (await once(outgoing, 'response')) as [IncomingMessage];
    t.teardown(() => outgoing.destroy());
    stream.incoming.on('error', () => undefined);
    stream.incoming.on('data', (piece: Buffer) => {
      if ((stream.bytes += piece.length) < 300_000) stream.text += piece.toString('latin1');
      stream.tail = (stream.tail + piece.subarray(-400).toString('latin1')).slice(-400);
    });
    return stream;
  }

  get events(): unknown[] {
    return Array.from(
      this.text.matchAll(/^event: put\ndata: (.*)\n\n/gm),
      ([, data]) => JSON.parse(data!) as unknown,
    );
  }
}

t.test('a change is read once for all watchers of each syntax, whenever they began', async (t) => {
  const { port, client, answers } = await setUp(t);
  const streams: Stream[] = [];
  for (let n = 0; n < 30; n++) {
    streams.push(await Stream.open(t, port));
    await client.map('other').put('unrelated', n);
  }
  const sockets = times(10, () => new WebSocket(`ws://127.0.0.1:${port}/v1/live?map=prices`));
  t.teardown(() => sockets.forEach((socket) => socket.terminate()));
  await Promise.all(sockets.map((socket) => once(socket, 'message')));
  const messages = sockets.map(() => [] as unknown[]);
  for (const [n, socket] of sockets.entries())
    socket.on('message', (data: Buffer) => data.length > 100 && messages[n]!.push(JSON.parse(String(data))));

  const value = times(4000, (id) => ({ id, name: `item ${id}`, price: id / 7 }));
  const revision = await client.map('prices').put('all', value);
  await until('all have the change', () => streams.every(({ tail }) => tail.endsWith('}]}\n\n')));
  await until('all have the message', () => messages.every(({ length }) => length > 0));
  const event = JSON.stringify([{ key: 'all', revision, value }]);
  t.ok(streams.every(({ events }) => JSON.stringify(events) === event));
  const message = JSON.stringify([
    { type: 'changes', revision, changes: [{ type: 'put', key: 'all', value }] },
  ]);
  t.ok(messages.every((own) => JSON.stringify(own) === message));
  t.equal(answers.filter((bytes) => bytes > 100_000).length, 2);
});

t.test('watchers that share a feed each get exactly the changes after their own positions', async (t) => {
  const { port, client } = await setUp(t);
  const prices = client.map('prices');
  const revisions = [await prices.put('0', 0)];
  const writing = (async () => {
    for (let n = 1; n < 80; n++) revisions.push(await prices.put(String(n), n));
  })();
  const streams: [first: number, stream: Stream][] = [];
  for (let n = 0; n < 30; n++) {
    const first = (7 * n) % revisions.length;
    const stream = await Stream.open(t, port, `&after=${revisions[first]! - 1}`);
    // The one that leaves may have begun the query that the others wait for.
    if (n % 3 === 0) stream.incoming.destroy();
    else streams.push([first, stream]);
  }
  await writing;
  await until('all have the last change', () =>
    streams.every(([, { text }]) => text.includes('"value":79}\n\n')),
  );
  const all = revisions.map((revision, n) => ({ key: String(n), revision, value: n }));
  t.strictSame(
    streams
      .filter(([first, { events }]) => JSON.stringify(events) !== JSON.stringify(all.slice(first)))
      .map(([first]) => first),
    [],
  );
});

t.test('a watcher that does not read delays neither the others nor the writer', async (t) => {
  const { port, client } = await setUp(t);
  const [stalled, prompt] = [await Stream.open(t, port), await Stream.open(t, port)];
  stalled.incoming.pause();
  // This is more than the history, and than the kernel's buffers.
  for (let n = 0; n < 80; n++) {
    await client.map('prices').put('all', `${'x'.repeat(500_000)} ${n}`);
    await until('the prompt watcher has it', () => prompt.tail.includes(` ${n}"}`));
  }
  stalled.incoming.resume();
  await until('the stalled watcher is told', () => stalled.tail.includes('COMPACTED'));
  t.ok(prompt.bytes > 80 * 500_000);
});

t.test('a slow conversion for one watcher does not delay writes', async (t) => {
  const { node, client } = await setUp(t);
  const prices = client.map('prices');
  const position = await prices.put('first', 0);
  await prices.put('second', 0);
  let finish: ((chunks: Uint8Array[]) => void) | undefined;
  const syntax: ChangeSyntax = {
    name: 'slow',
    convert: () => new Promise((resolve) => (finish = resolve)),
    progress: () => new Uint8Array(0),
    pieceBytes: null,
  };
  const watched = { client, map: 'prices', prefix: '' };
  const feed = ChangeFeed.follow(watched, syntax, FanOut.of(node), position, new AbortController().signal);
  const first = feed.next();
  await until('the conversion', () => finish !== undefined);
  // A delayed write would take half of the election timeout.
  for (let n = 0; n < 3; n++) await prices.put('large', 'x'.repeat(100_000), { timeoutMs: 25_000 });
  finish!([Uint8Array.of(1)]);
  t.strictSame((await first).value, Uint8Array.of(1));
  await feed.return();
});

t.test('waiting queries are answered in slices, and a writer does not outrun them', async (t) => {
  const { node, client } = await setUp(t);
  const [WATCHERS, PUTS] = [1500, 8];
  let [inIteration, mostInIteration] = [0, 0];
  const count = (): void => {
    if (inIteration++ === 0) setImmediate(() => (inIteration = 0));
    mostInIteration = Math.max(mostInIteration, inIteration);
  };
  const after = await client.map('other').put('last', 1);
  await using watching = Client.local(node);
  const firstKeys = times(WATCHERS, async () => {
    for await (const event of watching.map('prices').watch('', { after })) {
      count();
      return event.type === 'put' && event.key;
    }
    return null;
  });
  await until('all are waiting', () => watching.outstanding === WATCHERS);
  await client.map('other').get('last');
  // Each watcher reads one change of 50 kB, which the later ones push out of the history.
  await client.map('prices').put('first', 'x'.repeat(50_000));
  for (let n = 0; n < PUTS; n++) await client.map('other').put('later', 'x'.repeat(HISTORY_BYTES / 4));
  t.strictSame(new Set(await Promise.all(firstKeys)), new Set(['first']));
  t.ok(mostInIteration < WATCHERS / 4, `${mostInIteration} were answered at once`);
});

t.test('streams are written in slices, and a writer does not outrun them', async (t) => {
  const { port, client } = await setUp(t);
  const streams = await Promise.all(times(100, () => Stream.open(t, port)));
  for (let n = 0; n < 60; n++) await client.map('prices').put('all', `${'x'.repeat(50_000)} ${n}`);
  await until('all have ended', () => streams.every(({ tail }) => / 59"\}|COMPACTED/.test(tail)));
  t.equal(streams.filter(({ bytes }) => bytes > 60 * 50_000).length, streams.length);
});

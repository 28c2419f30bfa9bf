// @shares-process
import { createSocket, Socket } from 'node:dgram';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import t, { type Test } from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';

/** Adds up what it receives, as a StatsD daemon does. */
class Daemon {
  readonly counters = new Map<string, number>();
  readonly gauges = new Map<string, number>();
  readonly #socket = createSocket('udp4');

  static async start(t: Test): Promise<Daemon> {
    const daemon = new Daemon();
    daemon.#socket.on('message', (message) => {
      for (const line of message.toString().split('\n')) daemon.#take(line);
    });
    daemon.#socket.bind(0, '127.0.0.1');
    await once(daemon.#socket, 'listening');
    t.teardown(() => daemon.#socket.close());
    return daemon;
  }

  get address(): string {
    return `127.0.0.1:${this.#socket.address().port}`;
  }

  #take(line: string): void {
    const [, name, value, type] = /^([\w.-]+):(-?[\d.]+)\|([cg])$/.exec(line) ?? [];
    if (name === undefined) throw new Error(`not a line: ${line}`);
    if (type === 'g') this.gauges.set(name, Number(value));
    else this.counters.set(name, (this.counters.get(name) ?? 0) + Number(value));
  }
}

t.test('StatsD gets the same metrics as Prometheus', async (t) => {
  const daemon = await Daemon.start(t);
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  const statsd = { address: daemon.address, intervalMs: 20 };
  const server = await startServer({ node, listen: { port: 0 }, statsd });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [server.address] });
  await Promise.all(Array.from({ length: 1_000 }, (_, i) => client.stack('a').push(i)));
  const flushes = daemon.counters.get('cordwood.up') ?? 0;
  await until('more flushes', () => daemon.counters.get('cordwood.up')! > flushes + 2);
  t.equal(daemon.counters.get('cordwood.machine_push_total'), 1_000);
  t.equal(daemon.gauges.get('cordwood.role.leader'), 1);
  t.equal(daemon.gauges.get('cordwood.leader_id'), 1);

  const text = await (await fetch(`http://${server.address}/metrics`)).text();
  await client.close();
  await server.close();
  await until('the last flush', () => daemon.counters.has('cordwood.http_requests_total.GET._metrics.200'));
  const sent = [...daemon.counters.keys(), ...daemon.gauges.keys()];
  // Counters without a difference are not sent, so only those that have counted something can be here.
  const samples = text.split('\n').filter((line) => /^cordwood_/.test(line) && !/ 0$/.test(line));
  t.ok(samples.length > 20);
  for (const sample of samples) {
    const name = /^cordwood_(\w+)/.exec(sample)![1]!.replace(/_seconds_(bucket|sum|count)$/, '');
    t.ok(
      sent.some((each) => each === `cordwood.${name}` || each.startsWith(`cordwood.${name}.`)),
      sample,
    );
  }
});

/** Starts a node that reports to a daemon. `reported` resolves when a whole report has begun and arrived. */
async function startReporting(
  t: Test,
): Promise<{ daemon: Daemon; client: Client; reported: () => Promise<unknown> }> {
  const daemon = await Daemon.start(t);
  const node = await startOneNode(t);
  const server = await startServer({
    node,
    listen: { port: 0 },
    statsd: { address: daemon.address, intervalMs: 50 },
  });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  const reported = (): Promise<unknown> => {
    const reports = daemon.counters.get('cordwood.up') ?? 0;
    return until('more reports', () => daemon.counters.get('cordwood.up')! > reports + 2);
  };
  return { daemon, client, reported };
}

const waitingOn = (stack: string): string => `cordwood.stack_values.default.${stack}.waiting`;
const backlogsIn = ({ gauges }: Daemon): [string, number][] =>
  [...gauges].filter(([name]) => /stack_values.*waiting/.test(name));
const waitingIn = (queue: string): string => `cordwood.queue_jobs.default.queues.${queue}.waiting`;

t.test('the backlog of a dropped stack or queue ends at 0', async (t) => {
  const { daemon, client, reported } = await startReporting(t);
  const backlogs = (): unknown[] =>
    [waitingOn('mail'), waitingIn('reports')].map((name) => daemon.gauges.get(name));
  await client.stack('mail').pushMany([1, 2, 3]);
  await client.queue('reports').push(1);
  await reported();
  t.strictSame(backlogs(), [3, 1]);
  await client.stack('mail').drop();
  await client.queue('reports').drop();
  await reported();
  t.strictSame(backlogs(), [0, 0]);
});

t.test('a stack with a single value is sent, and so is a single failed value', async (t) => {
  const { daemon, client, reported } = await startReporting(t);
  const names = ['mail', 'jobs/eu/high', 'events/eu/2027-01-05', 'site.web.facade', `inbox/${randomUUID()}`];
  await Promise.all([...names, 'logs/failed'].map((name) => client.stack(name).push(1)));
  await reported();
  t.equal(daemon.gauges.get(waitingOn('mail')), 1);
  t.equal(daemon.gauges.get('cordwood.stack_values.default.logs.failed'), 1);
  t.equal(backlogsIn(daemon).filter(([, size]) => size === 1).length, names.length);
  t.equal(daemon.gauges.get('cordwood.stacks_omitted.default'), 0);
});

t.test("a stack that is named like a consumer's stays true once it has had two values", async (t) => {
  const { daemon, client, reported } = await startReporting(t);
  const cart = client.stack(`carts/eu/${randomUUID()}`);
  const sizes = (): Promise<number[]> => reported().then(() => backlogsIn(daemon).map(([, size]) => size));
  await cart.pushMany([1, 2]);
  t.strictSame(await sizes(), [2]);
  await cart.pop();
  t.strictSame(await sizes(), [1]);
  await cart.pop();
  t.strictSame(await sizes(), [0]);
});

t.test('a stack that larger ones have displaced keeps its true size', async (t) => {
  const { daemon, client, reported } = await startReporting(t);
  const small = client.stack('small');
  await small.pushMany([1, 2]);
  await reported();
  await Promise.all(
    Array.from({ length: 200 }, (_, i) => client.stack(`s${i}`).pushMany([1, 2, 3, 4, 5, 6])),
  );
  await until('it is omitted', () => daemon.gauges.get('cordwood.stacks_omitted.default') === 1);
  await reported();
  t.equal(daemon.gauges.get(waitingOn('small')), 2);
  await small.push(3);
  await until('it has grown', () => daemon.gauges.get(waitingOn('small')) === 3);
  await small.drop();
  await until('it has ended', () => daemon.gauges.get(waitingOn('small')) === 0);
});

t.test("the stacks of a consumer's values do not pile up in the daemon", async (t) => {
  const { daemon, client, reported } = await startReporting(t);
  await client.stack('work').pushMany([1, 2, 3]);
  for (const own of ['work.ann.7f3a9c', `work/ann/${randomUUID()}`]) {
    await client.stack('work').move(own);
    await reported();
    await client.stack(own).pop();
    await reported();
    await client.stack(own).drop();
  }
  await reported();
  t.strictSame(backlogsIn(daemon), [[waitingOn('work'), 1]]);
});

t.test('metrics are sent once the network is up, if it was down at the start', async (t) => {
  const daemon = await Daemon.start(t);
  const { connect } = Socket.prototype;
  t.teardown(() => void (Socket.prototype.connect = connect));
  // As Node reports it: to the callback if there is one, and only otherwise as an event.
  Socket.prototype.connect = function (this: Socket, ...given: unknown[]) {
    Socket.prototype.connect = connect;
    const report =
      given.find((each) => typeof each === 'function') ?? ((error: Error) => this.emit('error', error));
    process.nextTick(report, new Error('connect ENETUNREACH'));
  };
  const node = await (await NodeCluster.start(t, 1)).leader();
  const statsd = { address: daemon.address, intervalMs: 20 };
  const server = await startServer({ node, listen: { port: 0 }, statsd });
  t.teardown(() => server.close());
  t.ok(await until('a flush', () => daemon.counters.has('cordwood.up')));
});

const HEARS_REFUSALS = { skip: process.platform === 'win32' && 'libuv hides refused datagrams' };

t.test('without a daemon, the server works and logs one warning', HEARS_REFUSALS, async (t) => {
  // The port is free: its socket has just been closed.
  const gone = createSocket('udp4').bind(0, '127.0.0.1');
  await once(gone, 'listening');
  const refused = `127.0.0.1:${gone.address().port}`;
  gone.close();
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  let flushes = 0;
  const metrics = node.metrics.bind(node);
  node.metrics = () => {
    flushes++;
    return metrics();
  };
  const warnings: string[] = [];
  const say = (): void => {};
  const warn = (_fields: object, message: string): void => void warnings.push(message);
  const logger = { debug: say, info: say, warn, error: warn };
  const server = await startServer({
    node,
    listen: { port: 0 },
    logger,
    statsd: { address: refused, intervalMs: 20 },
  });
  t.teardown(() => server.close());
  await until('many flushes', () => flushes > 10);
  t.strictSame(warnings, ['metrics do not reach StatsD']);
  await until('explain says so', () =>
    node.explain().findings.some(({ message }) => message.includes('StatsD')),
  );
  t.equal((await fetch(`http://${server.address}/healthz`)).status, 200);
});

t.test('the settings for StatsD are checked', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  const wrong: [unknown, RegExp][] = [
    ['', /statsd must be host:port/],
    ['a b', /statsd.address must be host:port/],
    [{}, /statsd.address/],
    [{ address: 'a', prefix: 'a b' }, /statsd.prefix must be/],
    [{ address: 'a', prefix: '' }, /statsd.prefix must be/],
    [{ address: 'a', intervalMs: 0 }, /statsd.intervalMs must be/],
    [{ address: 'a', tag: true }, /tag/],
  ];
  for (const [statsd, message] of wrong)
    await t.rejects(startServer({ node, listen: { port: 0 }, statsd: statsd as string }), {
      code: 'BAD_OPTION',
      message,
    });
});

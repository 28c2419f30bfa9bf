import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { until } from '../../support/until.ts';
import type { Absent } from '../contestant.ts';
import type { JobBroker } from './job-broker.ts';
import { NOT_INSTALLED, npmPeer } from '../npm-peer.ts';
import { installed, ON_ONE_HOST, PeerProcess, type Placement } from '../peer-process.ts';

const NAME = 'RabbitMQ';
/** The program on the PATH would change to the user `rabbitmq`, and to the system's directories. */
const SERVER = process.env['RABBITMQ_SERVER'] ?? '/usr/lib/rabbitmq/bin/rabbitmq-server';
const NODES = [1, 2, 3];
const AMQP = 'amqplib/package.json';
const QUEUE = 'bench';
const START_TIMEOUT_MS = 120_000;

/** The parts of amqplib that are used. */
interface Amqp {
  connect(url: string, options: object): Promise<Connection>;
}

interface Connection {
  createChannel(): Promise<Channel>;
  createConfirmChannel(): Promise<Channel>;
  close(): Promise<void>;
}

interface Channel {
  assertQueue(name: string, options: object): Promise<unknown>;
  sendToQueue(name: string, value: Buffer, options: object, onConfirmed: (error: unknown) => void): void;
  prefetch(count: number): Promise<unknown>;
  consume(name: string, onMessage: (message: { content: Buffer }) => void): Promise<{ consumerTag: string }>;
  ack(message: object): void;
  cancel(consumerTag: string): Promise<unknown>;
}

/** Three nodes with one quorum queue, and a port mapper of their own. Everything listens on loopback only. */
export async function startRabbitMq(
  directory: string,
  placement: Placement = ON_ONE_HOST,
): Promise<(JobBroker & { readonly ports: readonly number[] }) | Absent> {
  const epmd = installed('epmd');
  if (epmd === null || !existsSync(SERVER))
    return { name: NAME, why: 'not installed (Debian: rabbitmq-server)' };
  if (npmPeer(AMQP) === null) return { name: NAME, why: NOT_INSTALLED };
  const [mapperPort, ...ports] = await freePorts(1 + 2 * NODES.length);
  mkdirSync(directory, { recursive: true });
  const mapper = new PeerProcess(epmd, ['-address', '127.0.0.1', '-port', String(mapperPort)], directory);
  await mapper.listens(mapperPort!);
  const servers: PeerProcess[] = [];
  // One after the other: nodes that start together may each found a cluster.
  for (const node of NODES) {
    const [port, peerPort] = [ports[node - 1]!, ports[NODES.length + node - 1]!];
    servers.push(
      startNode(path.join(directory, `node-${node}`), node, port, peerPort, mapperPort!, placement),
    );
    const serving = (): Promise<Connection | undefined> => connect(port).catch(() => undefined);
    await (await until(serving, START_TIMEOUT_MS, `node ${node} of RabbitMQ does not start`, 250)).close();
  }
  // The node that declares the queue leads it.
  const client = await connectRabbitMq(ports[0]!);
  const isReplicated = (): true | undefined =>
    NODES.every((node) => hasReplica(path.join(directory, `node-${node}`))) || undefined;
  await until(isReplicated, START_TIMEOUT_MS, 'a node of RabbitMQ has no replica of the queue');
  return {
    ...client,
    name: NAME,
    pids: servers.map(({ pid }) => pid),
    ports: ports.slice(0, NODES.length),
    stop: async () => {
      await client.stop();
      await Promise.all([...servers, mapper].map((server) => server.kill()));
    },
  };
}

function connect(port: number): Promise<Connection> {
  const amqp = createRequire(npmPeer(AMQP)!)('amqplib') as Amqp;
  return amqp.connect(`amqp://127.0.0.1:${port}`, { noDelay: true });
}

/** Connects a producer and a consumer to one node, and declares the queue. */
export async function connectRabbitMq(port: number): Promise<Pick<JobBroker, 'push' | 'work' | 'stop'>> {
  const connections = [await connect(port), await connect(port)] as const;
  const producer = await connections[0].createConfirmChannel();
  const consumer = await connections[1].createChannel();
  await producer.assertQueue(QUEUE, {
    durable: true,
    arguments: { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': NODES.length },
  });
  return {
    push: (value, onError) =>
      producer.sendToQueue(QUEUE, value, { persistent: true }, (error) => error && onError(error)),
    work: async (concurrency, handler) => {
      await consumer.prefetch(concurrency);
      const { consumerTag } = await consumer.consume(QUEUE, (message) => {
        handler(message.content);
        consumer.ack(message);
      });
      return () => consumer.cancel(consumerTag);
    },
    stop: async () => {
      await Promise.all(connections.map((connection) => connection.close()));
    },
  };
}

function startNode(
  home: string,
  node: number,
  port: number,
  peerPort: number,
  mapperPort: number,
  { peerHost, launcher }: Placement,
): PeerProcess {
  const file = (name: string, lines: readonly string[]): string => {
    writeFileSync(path.join(home, name), lines.join('\n'), { mode: 0o600 });
    return path.join(home, name);
  };
  mkdirSync(home);
  file('.erlang.cookie', ['bench']);
  const [program, ...args] = [...launcher, SERVER];
  return new PeerProcess(program, args, home, {
    HOME: home,
    ERL_EPMD_PORT: String(mapperPort),
    RABBITMQ_NODENAME: `node${node}@${peerHost}`,
    RABBITMQ_USE_LONGNAME: 'true',
    RABBITMQ_DIST_PORT: String(peerPort),
    RABBITMQ_MNESIA_BASE: home,
    RABBITMQ_LOG_BASE: home,
    RABBITMQ_ENABLED_PLUGINS_FILE: file('plugins', ['[].']),
    RABBITMQ_CONFIG_FILE: file('rabbitmq.conf', [
      `listeners.tcp.1 = 127.0.0.1:${port}`,
      'cluster_formation.peer_discovery_backend = classic_config',
      // Version 4 waits for all nodes in this list, so it names only those that have started.
      ...NODES.slice(0, node).map(
        (other) => `cluster_formation.classic_config.nodes.${other} = node${other}@${peerHost}`,
      ),
    ]),
    // With this, the script replaces itself with Erlang, so that its process is the server's.
    RABBITMQ_ALLOW_INPUT: '1',
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS:
      '-noinput -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}',
    ERL_EPMD_ADDRESS: '127.0.0.1',
  });
}

function hasReplica(home: string): boolean {
  const files = readdirSync(home, { recursive: true, encoding: 'utf8' });
  return files.some((file) => file.includes('quorum') && file.endsWith('config'));
}

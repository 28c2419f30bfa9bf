import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { freePorts } from '../../support/free-ports.ts';
import { until } from '../../support/until.ts';
import type { Absent } from '../contestant.ts';
import type { JobBroker } from './job-broker.ts';
import { NOT_INSTALLED, npmPeer } from '../npm-peer.ts';
import { installed, PeerProcess } from '../peer-process.ts';

const NAME = 'RabbitMQ';
/** The program on the PATH would change to the user `rabbitmq`, and to the system's directories. */
const SERVER = '/usr/lib/rabbitmq/bin/rabbitmq-server';
const NODES = [1, 2, 3];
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
export async function startRabbitMq(directory: string): Promise<JobBroker | Absent> {
  const epmd = installed('epmd');
  if (epmd === null || !existsSync(SERVER))
    return { name: NAME, why: 'not installed (Debian: rabbitmq-server)' };
  const file = npmPeer('amqplib/package.json');
  if (file === null) return { name: NAME, why: NOT_INSTALLED };
  const amqp = createRequire(file)('amqplib') as Amqp;
  const [mapperPort, ...ports] = await freePorts(1 + 2 * NODES.length);
  mkdirSync(directory, { recursive: true });
  const mapper = new PeerProcess(epmd, ['-address', '127.0.0.1', '-port', String(mapperPort)], directory);
  await mapper.listens(mapperPort!);
  const connect = (node: number): Promise<Connection> =>
    amqp.connect(`amqp://127.0.0.1:${ports[node - 1]}`, { noDelay: true });
  const servers: PeerProcess[] = [];
  // One after the other: nodes that start together may each found a cluster.
  for (const node of NODES) {
    const [port, peerPort] = [ports[node - 1]!, ports[NODES.length + node - 1]!];
    servers.push(startNode(path.join(directory, `node-${node}`), node, port, peerPort, mapperPort!));
    const serving = (): Promise<Connection | undefined> => connect(node).catch(() => undefined);
    await (await until(serving, START_TIMEOUT_MS, `node ${node} of RabbitMQ does not start`, 250)).close();
  }
  // The node that declares the queue leads it.
  const connections = [await connect(1), await connect(1)] as const;
  const producer = await connections[0].createConfirmChannel();
  const consumer = await connections[1].createChannel();
  await producer.assertQueue(QUEUE, {
    durable: true,
    arguments: { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': NODES.length },
  });
  const isReplicated = (): true | undefined =>
    NODES.every((node) => hasReplica(path.join(directory, `node-${node}`))) || undefined;
  await until(isReplicated, START_TIMEOUT_MS, 'a node of RabbitMQ has no replica of the queue');
  return {
    name: NAME,
    pids: servers.map(({ pid }) => pid),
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
      await Promise.all([...servers, mapper].map((server) => server.kill()));
    },
  };
}

function startNode(
  home: string,
  node: number,
  port: number,
  peerPort: number,
  mapperPort: number,
): PeerProcess {
  const file = (name: string, lines: readonly string[]): string => {
    writeFileSync(path.join(home, name), lines.join('\n'), { mode: 0o600 });
    return path.join(home, name);
  };
  mkdirSync(home);
  file('.erlang.cookie', ['bench']);
  return new PeerProcess(SERVER, [], home, {
    HOME: home,
    ERL_EPMD_PORT: String(mapperPort),
    RABBITMQ_NODENAME: `node${node}@localhost`,
    RABBITMQ_DIST_PORT: String(peerPort),
    RABBITMQ_MNESIA_BASE: home,
    RABBITMQ_LOG_BASE: home,
    RABBITMQ_ENABLED_PLUGINS_FILE: file('plugins', ['[].']),
    RABBITMQ_CONFIG_FILE: file('rabbitmq.conf', [
      `listeners.tcp.1 = 127.0.0.1:${port}`,
      'cluster_formation.peer_discovery_backend = classic_config',
      ...NODES.map((other) => `cluster_formation.classic_config.nodes.${other} = node${other}@localhost`),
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

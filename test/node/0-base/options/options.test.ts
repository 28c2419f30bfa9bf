// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { type GivenLimits, startServer, type Server } from '../../../../lib/server.ts';
import { testDir } from '../../../support/test-dir.ts';
import { FakeNode } from '../../../server/support/fake-node.ts';

type Loose = Record<string, unknown>;

const named = (fields: object): object => Object.assign(new StackMachine(), fields);
const nodeOptions = { id: 1, cluster: ['127.0.0.1:1'], dataDir: 'none', machine: new StackMachine() };
const startNode = (over: Loose): Promise<unknown> => RaftNode.start({ ...nodeOptions, ...over });
const connect = (over: Loose): Promise<unknown> => Client.connect({ addresses: ['127.0.0.1:1'], ...over });
const requests = new FakeNode();
const serve = (over: Loose): Promise<Server> => startServer({ node: requests, listen: { port: 0 }, ...over });

/** Who takes the options, one that is wrong, and what the message says. */
const WRONG: [(over: Loose) => Promise<unknown>, Loose, RegExp][] = [
  [
    startNode,
    { id: undefined },
    /^id must be a whole number from 1 up, not undefined: pass id and cluster, or autopilot: true /,
  ],
  [startNode, { id: 1.5 }, /^id /],
  [startNode, { id: 2 }, /^id must be a position in the cluster list/],
  [startNode, { cluster: undefined }, /^cluster must be a list .* not undefined$/],
  [startNode, { cluster: '127.0.0.1:1' }, /^cluster must be a list/],
  [startNode, { cluster: [] }, /^cluster must be a list of 1 to 63/],
  [startNode, { cluster: [1] }, /^cluster /],
  [startNode, { cluster: ['nowhere'] }, /^cluster must be host:port: "nowhere"/],
  [
    startNode,
    { cluster: ['127.0.0.1:0', '127.0.0.1:1'] },
    /^cluster must name a port that peers can reach: 127\.0\.0\.1:0$/,
  ],
  [startNode, { dataDir: undefined }, /^dataDir must be a string/],
  [startNode, { dataDir: '' }, /^dataDir must be a string that is not empty, not ''$/],
  [startNode, { machine: undefined }, /^machine must be a state machine/],
  [
    startNode,
    { machine: named({ version: 202611240236 }) },
    /^machine cannot be stored in a snapshot: A machine needs a version/,
  ],
  [startNode, { machine: named({ version: 1.5 }) }, /^machine cannot be stored/],
  [startNode, { machine: named({ version: '2' }) }, /^machine cannot be stored/],
  [startNode, { machine: named({ oldestVersion: 2 }) }, /^machine cannot be stored/],
  [
    startNode,
    { machine: named({ name: 'x'.repeat(300) }) },
    /^machine cannot be stored in a snapshot: A machine needs a name/,
  ],
  [startNode, { machine: named({ name: undefined }) }, /^machine cannot be stored/],
  [startNode, { machine: { apply() {} } }, /^machine must be a state machine, with apply\(\), query\(\)/],
  [
    startNode,
    { machine: { apply() {}, query() {}, snapshot() {} } },
    /^machine must be .*, not an object that lacks restore\(\)$/,
  ],
  [startNode, { machine: () => new StackMachine() }, /^machine must be .*: call it first$/],
  [startNode, { machine: StackMachine }, /^machine must be .*: create one with new$/],
  [startNode, { machine: Promise.resolve(new StackMachine()) }, /^machine must be .*: await it first$/],
  [startNode, { peerListen: 'nowhere' }, /^peerListen must be host:port/],
  [startNode, { priority: -1 }, /^priority must be a whole number from 0 to 1000000, not -1$/],
  [startNode, { join: 'yes' }, /^join must be true or false, not 'yes'$/],
  [startNode, { heartbeatMs: '100' }, /^heartbeatMs must be a positive number/],
  [startNode, { electionTimeoutMs: 2 ** 31 }, /^electionTimeoutMs /],
  [startNode, { electionTimeoutMs: 150 }, /^electionTimeoutMs must be at least twice heartbeatMs/],
  [startNode, { logAheadBytes: -1 }, /^logAheadBytes must be a number from 0 up/],
  [startNode, { minFreeBytes: NaN }, /^minFreeBytes must be a positive number, not NaN$/],
  [startNode, { maxBatchBytes: 16 << 20 }, /^maxBatchBytes must be a positive number up to 8388608, not /],
  [startNode, { logger: { info() {} } }, /^logger must be a logger/],
  [startNode, { heartbeatms: 3 }, /^unknown option: heartbeatms \(did you mean heartbeatMs\?\)$/],
  [startNode, { heartbeat: 3 }, /^unknown option: heartbeat \(did you mean heartbeatMs\?\)$/],
  [startNode, { colour: 'red' }, /^unknown option: colour$/],
  [connect, { addresses: undefined }, /^addresses must be a list/],
  [connect, { addresses: '127.0.0.1:1' }, /^addresses must be a list/],
  [connect, { addresses: ['127.0.0.1'] }, /^addresses must be host:port/],
  [connect, { session: 1 }, /^session must be true or false/],
  [connect, { secret: 'x' }, /^unknown option: secret$/],
  [connect, { timeout: 1 }, /^unknown option: timeout \(did you mean timeoutMs\?\)$/],
  [serve, { node: undefined }, /^node must be a RaftNode/],
  [serve, { listen: undefined }, /^listen must be an object/],
  [serve, { listen: {} }, /^listen\.port must be a whole number from 0 to 65535/],
  [serve, { port: 12380 }, /^unknown option: port \(did you mean listen\.port\?\)$/],
  [
    serve,
    { listen: { port: 0, hots: '::1' } },
    /^unknown option: listen\.hots \(did you mean listen\.host\?\)$/,
  ],
  [serve, { limits: { maxConnections: 0 } }, /^limits\.maxConnections must be a positive number/],
  [serve, { limits: { stallTimeoutMs: Infinity } }, /^limits\.stallTimeoutMs /],
  [
    serve,
    { limits: { maxConnection: 1 } },
    /^unknown option: limits\.maxConnection \(did you mean limits\.maxConnections/,
  ],
  [serve, { allowedHosts: 'example.org' }, /^allowedHosts must be a list of host names/],
];

t.test('the error names a missing, wrong or unknown option', async (t) => {
  for (const [take, over, message] of WRONG)
    await t.rejects(take(over), { code: 'BAD_OPTION', outcome: 'not_applied', message }, String(message));
});

t.test('a call without options is refused', async (t) => {
  for (const take of [RaftNode.start, Client.connect, startServer] as ((
    options?: unknown,
  ) => Promise<unknown>)[])
    await t.rejects(take(), { code: 'BAD_OPTION', message: 'the options must be an object' });
});

t.test('anything but options is refused, and the error says what they are', async (t) => {
  const calls: [call: () => Promise<unknown>, message: RegExp][] = [
    [() => Client.connect('127.0.0.1:1' as never), /^the options must be an object, not '127\.0\.0\.1:1'$/],
    [() => startServer(requests as never), /^give the node as an option: \{ node, listen: \{ port \} \}$/],
    [async () => Client.local(Promise.resolve(requests) as never), /^node must be .*: await it first$/],
    [async () => new (RaftNode as unknown as new (o: object) => unknown)({}), /RaftNode\.start\(\)$/],
  ];
  for (const [call, message] of calls)
    await t.rejects(call(), { code: 'BAD_OPTION', outcome: 'not_applied', message }, String(message));
});

t.test('creating a client with `new` is refused, because it would never connect', (t) => {
  const options = { addresses: ['127.0.0.1:1'] };
  t.throws(() => new Client(options, undefined as never), { name: 'TypeError', message: /Client\.connect/ });
  t.end();
});

t.test('an undefined option has its default', async (t) => {
  const limits: GivenLimits = { maxConnections: undefined };
  const server = await serve({ limits, logger: undefined });
  t.teardown(() => server.close());
  t.ok(server.port > 0);
});

t.test('a node with a numeric id and no machine has the built-in one', async (t) => {
  // Like objects of another realm, such as Jest's, it is no `instanceof Object`.
  const options = { __proto__: null, id: 1, cluster: ['127.0.0.1:0'], dataDir: testDir(t) };
  await using node = await RaftNode.start(options);
  await using client = Client.local(node);
  t.equal(await client.counter('visits').add(), 1);
});

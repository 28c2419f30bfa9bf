// The most expensive requests of every operation and interface, eight at a time, on a node with a heap of 256 MiB. Then
// a sample of the crowds of callers; the soak tests of this folder have all.
import t, { type Test } from '../support/tap.ts';
import {
  COSTLY_REQUESTS,
  CostlyCaller,
  type CostlyRequest,
} from '../../bench/support/load/costly-requests.ts';
import { type Shape, SHAPES } from '../../bench/support/load/costly-values.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { checkCrowd, CROWDS, SKIP } from './support/crowds.ts';

const CALLERS = 8;
const REFUSALS = ['MALFORMED', 'BAD_COMMAND', 'LIMIT', 'TOO_LARGE'];
/** Valid requests that are refused. All others must be served, or the test would not reach their expensive part. */
const REFUSED: readonly (readonly [request: RegExp, code: string])[] = [
  [/^stacks.range, RESP/, 'TOO_LARGE'],
  [/^stacks.expect /, 'CONFLICT'],
  [/^workflows.send .* deep nesting/, 'MALFORMED'],
];

process.env['NODE_OPTIONS'] = '--max-old-space-size=256';
const cluster = await TestCluster.start(t, { nodes: 1 });
const node = cluster.nodes[0]!;
const caller = new CostlyCaller(node.address, await cluster.client({ timeoutMs: 120_000 }));

/** Sends the requests at the same moment. Returns false if the node has ended. */
async function survives(t: Test, cases: readonly (readonly [CostlyRequest, Shape])[]): Promise<boolean> {
  const sendAll = async () => {
    const calls = await Promise.all(cases.map((each) => caller.prepare(...each)));
    return Promise.all(calls.map((send) => send()));
  };
  const outcomes = await Promise.race([sendAll(), node.exited.then(() => [])]);
  for (const [i, [{ name, via, isInvalid }, shape]] of cases.entries()) {
    const { code } = outcomes[i] ?? { code: 'NODE_ENDED' };
    const title = `${name}, ${via}, ${shape}`;
    const refusals = isInvalid
      ? REFUSALS
      : REFUSED.flatMap(([request, code]) => (request.test(title) ? code : []));
    t.ok(code === 'OK' || refusals.includes(code), title, { outcome: outcomes[i] });
  }
  return node.alive;
}

t.test('every request gets its answer or a clear refusal, and the node stays up', async (t) => {
  // Requests that are sent together differ only in their shape, field or interface.
  const cases = COSTLY_REQUESTS.flatMap((request) => SHAPES.map((shape) => [request, shape] as const));
  for (let at = 0; at < cases.length; at += CALLERS)
    if (!(await survives(t, cases.slice(at, at + CALLERS)))) break;
  t.ok(node.alive, 'the node is still running');
});

for (const [name, protocol, hasTls] of [
  ['slow readers of 10 MB', 'RESP', false],
  ['idle connections that have read 1 MB', 'binary', true],
] as const)
  t.test(`${name}, ${protocol}`, { skip: SKIP }, (t) => checkCrowd(t, CROWDS[name]!, protocol, { hasTls }));

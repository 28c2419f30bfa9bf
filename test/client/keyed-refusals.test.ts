// @shares-process
// An idempotency key repeats a refusal after its cause is gone, and the error says so.
import t from '../support/tap.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { builtInMachine, Client, collection, CommandError } from '../../lib/index.ts';
import * as declare from '../../lib/data-type.ts';
import { startServer } from '../../lib/built-in/server.ts';
import { runWhole } from '../../lib/operations/run-operation.ts';
import { ask } from '../server/support/http.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { startOnFiles } from '../support/cluster/one-node.ts';

const { server, port } = await serveOneNode(t);
const client = await Client.connect({ addresses: [server.address] });
t.teardown(() => client.close());
const ADVICE =
  /^((?!idempotency).)+\. This idempotency key will repeat the refusal; a retry with a new key is safe$/;
const NO_ADVICE = /^((?!idempotency).)+$/;
const run = (line: string, idempotencyKey?: string): Promise<unknown> =>
  runWhole(client, VOCABULARY.parseLine(line)!, { timeoutMs: 30_000, idempotencyKey });

t.test('a full queue', async (t) => {
  const queue = client.queue('mail');
  await queue.set({ maxJobs: 1 });
  await queue.push('first');
  await t.rejects(queue.push('second'), { code: 'LIMIT', message: NO_ADVICE });
  const reason = { code: 'LIMIT', outcome: 'not_applied', message: ADVICE };
  const push = (idempotencyKey: string): Promise<number> => queue.push('second', { idempotencyKey });
  t.match(await Promise.allSettled(['a', 'b', 'c'].map(push)), [{ reason }, { reason }, { reason }]);
  await t.rejects(run('enqueue mail second', 'line'), reason);
  const transact = () => client.transaction((tx) => tx.queue('mail').push('third'), { idempotencyKey: 'tx' });
  await t.rejects(transact(), { code: 'LIMIT', message: NO_ADVICE });

  await (await queue.take())!.ack();
  await t.rejects(push('a'), reason);
  await transact();
  await (await queue.take())!.ack();
  await push('new');
  t.equal((await queue.take())!.value, 'second');
});

t.test('conflicts', async (t) => {
  const error = { code: 'CONFLICT', message: ADVICE };
  await t.rejects(client.map('m').put('k', 1, { ifRevision: 9, idempotencyKey: 'put' }), error);
  await run('locks acquire door ann');
  await t.rejects(run('locks acquire door bob --idempotency-key lock'), error);
  const reply = await ask(port, '/v1/maps', {
    method: 'POST',
    headers: { 'idempotency-key': 'http', 'content-type': 'application/json' },
    body: JSON.stringify({ conditions: [{ map: 'm', key: 'k', revision: 9 }], changes: [] }),
  });
  t.match(JSON.parse(reply.text), { error });
});

t.test('the refusal of a custom command keeps the text of its machine', async (t) => {
  await t.rejects(client.send(['unknown'], { idempotencyKey: 'own' }), {
    code: 'BAD_COMMAND',
    message: NO_ADVICE,
  });
});

t.test("a program's own data type keeps the text of its CommandError on every interface", async (t) => {
  const Seats = declare.operations(
    { name: 'seat', keeps: 'seats', numbers: { book: 600 } },
    { book: declare.write([], { summary: 'book a seat', http: 'POST /v1/seats', command: 'seat book' }) },
  );
  const book = (): never => {
    throw new CommandError('Sold out.');
  };
  const seats = declare.defineDataType({
    name: 'seats',
    table: declare.tableOf(Seats),
    part: () =>
      declare.tablePart(Seats, { ops: [600, 609], collections: { seats: collection() }, run: { book } }),
  });
  const machine = builtInMachine({ dataTypes: [seats] });
  const node = await startOnFiles(t, { machine });
  await node.ready({ timeoutMs: 60_000 });
  const own = await startServer({ node, listen: { port: 0 } });
  const local = Client.local(node, { timeoutMs: 60_000 });
  const error = { code: 'BAD_COMMAND', message: /^Sold out\.$/ };
  await t.rejects(declare.callOperation(local, Seats.book, {}, { idempotencyKey: 'library' }), error);
  const headers = { 'idempotency-key': 'http' };
  const reply = await ask(Number(own.address.split(':')[1]), '/v1/seats', { method: 'POST', headers });
  t.match(JSON.parse(reply.text), { error });
  await own.close();
});

// Other languages start runs, send events to them and read them.
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { ask } from '../../server/support/http.ts';
import { PROGRAM, run as runProgram } from '../../support/run-program.ts';
import { parked, working } from './support/rig.ts';

const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
const server = await startServer({ node, listen: { port: 0 } });
t.teardown(() => server.close());

async function http(method: string, path: string, body?: object, key?: string): Promise<[number, unknown]> {
  const { status, text } = await ask(server.port, `/v1/workflows${path}`, {
    method,
    ...(body && { body: JSON.stringify(body) }),
    ...(key !== undefined && { headers: { 'idempotency-key': key } }),
  });
  return [status, text === '' ? null : JSON.parse(text)];
}

t.test('a run is started, signalled, read, retried and deleted', async (t) => {
  let isBroken = true;
  const flow = client.workflow('order', async (run, { cents }: { cents: number }) => {
    await run.step('charge', () => ({ cents }));
    const box = await run.waitFor('packed');
    return run.step('ship', () => (isBroken ? Promise.reject(new Error('no van')) : box), { maxTries: 1 });
  });
  working(t, flow);
  const start = { id: 'a/1', input: { cents: 5 } };
  const run = '/order/runs/a%2F1';
  t.strictSame(await http('POST', '/order/runs', start), [200, { id: 'a/1', started: true }]);
  t.strictSame(await http('POST', '/order/runs', start), [200, { id: 'a/1', started: false }]);
  await parked(flow);
  t.strictSame(await http('GET', ''), [200, { workflows: [{ name: 'order' }], next: null }]);
  t.strictSame(await http('GET', `${run}/result`), [204, null]);
  const waiting = http('GET', `${run}/result?waitMs=30000`);
  for (const event of ['other', 'other', 'packed'])
    t.strictSame(await http('POST', `${run}/events/${event}`, { value: 'B4' }, event), [200, { sent: true }]);
  t.match(await waiting, [424, { error: { code: 'RUN_FAILED', message: /step "ship": no van/ } }]);
  t.match(await http('GET', run), [200, { state: 'failed', input: { cents: 5 }, error: { step: 'ship' } }]);
  t.match(await http('GET', `${run}/events`), [
    200,
    { events: { length: 1, 0: { name: 'other', value: 'B4' } } },
  ]);
  t.match(await http('GET', '/order/runs?state=failed'), [200, { runs: [{ id: 'a/1', reason: /no van/ }] }]);
  const steps = [
    { name: 'charge', value: { cents: 5 } },
    { name: 'packed', kind: 'event', value: 'B4' },
    { name: 'ship', state: 'failed', error: { message: 'no van' } },
  ];
  t.match(await http('GET', `${run}/steps`), [200, { steps, next: null }]);
  const command = ['workflow', 'steps', 'order', 'a/1', '--addr', `127.0.0.1:${server.port}`];
  const { stdout } = await runProgram(process.execPath, [PROGRAM, ...command]);
  t.equal(stdout, 'done\tstep\tcharge\t{"cents":5}\ndone\tevent\tpacked\tB4\nfailed\tstep\tship\tno van\n');

  isBroken = false;
  t.strictSame(await http('POST', `${run}/retry`), [200, { retried: true }]);
  t.strictSame(await http('GET', `${run}/result?waitMs=30000`), [200, { value: 'B4' }]);
  t.strictSame(await http('POST', `${run}/cancel`), [200, { cancelled: false }]);
  t.match(await http('POST', `${run}/events/packed`), [412, { error: { code: 'CONFLICT' } }]);
  t.strictSame(await http('DELETE', run), [200, { deleted: true }]);
  t.match(await http('GET', run), [404, { error: { code: 'NOT_FOUND' } }]);
});

t.test('large inputs, results and values are shown unchanged', async (t) => {
  const list = Array.from({ length: 1000 }, (_, i) => ({ 404: i, name: 'é' }));
  const flow = client.workflow('large', (run, input: object) => run.step('echo', () => input));
  working(t, flow);
  for (const [id, value] of Object.entries({ list, record: { value: list, result: list, other: list } })) {
    await http('POST', '/large/runs', { id, input: value });
    t.strictSame(await http('GET', `/large/runs/${id}/result?waitMs=30000`), [200, { value }]);
    const [, run] = (await http('GET', `/large/runs/${id}`)) as [number, Record<string, unknown>];
    t.strictSame([run['state'], run['input'], run['result']], ['done', value, value]);
    const [, page] = (await http('GET', `/large/runs/${id}/steps`)) as [
      number,
      { steps: { value: unknown }[] },
    ];
    t.strictSame(page.steps[0]!.value, value);
  }
});

t.test('a start that is repeated with its key starts one run, and wrong names are refused', async (t) => {
  const first = await http('POST', '/keyed/runs', { input: 1 }, 'k');
  t.strictSame(await http('POST', '/keyed/runs', { input: 1 }, 'k'), first);
  t.match(await http('POST', '/keyed/runs', { input: 2 }, 'k'), [422, { error: { code: 'KEY_REUSED' } }]);
  t.match(await http('GET', '/keyed/runs'), [200, { runs: { length: 1 } }]);
  t.match(await http('POST', '/keyed%2Fupkeep/runs'), [400, { error: { message: /slash/ } }]);
  t.match(await http('POST', '/keyed/runs', { id: 'a\u001fhead' }), [400, { error: { message: /control/ } }]);
});

t.test('steps come in the order of their start, in pages of a bounded size', async (t) => {
  const names = ['z', 'y', 'x', 'w', 'v'];
  const flow = client.workflow('large', async (run) => {
    for (const name of names) await run.step(name, () => name.repeat(600_000));
  });
  working(t, flow);
  await flow.result(await flow.start(null, { id: 'l' }));
  const pages: string[][] = [];
  for (let after: string | null = ''; after !== null;) {
    const [, page] = await http('GET', `/large/runs/l/steps?after=${encodeURIComponent(after)}`);
    const { steps, next } = page as { steps: { name: string }[]; next: string | null };
    pages.push(steps.map(({ name }) => name));
    after = next;
  }
  t.strictSame(pages, [['z', 'y'], ['x', 'w'], ['v']]);
});

t.test('held runs are listed, counted, resumed and failed', async (t) => {
  const flow = client.workflow('buggy', () => Promise.reject(new TypeError('a bug')));
  working(t, flow);
  for (const id of ['a', 'b']) await flow.start(null, { id });
  await parked(flow);
  const held = { state: 'running', held: { reason: /a bug/ } };
  t.match(await http('GET', '/buggy/runs/a'), [200, held]);
  const command = (...words: string[]) =>
    runProgram(process.execPath, [PROGRAM, 'workflow', ...words, '--addr', server.address]);
  t.match(await command('get', 'buggy', 'a'), { stdout: /^running\n$/, stderr: /held: .*a bug/ });
  t.match(await command('runs', 'buggy'), { stdout: /^running\ta\theld: .*a bug/m });
  t.match(await http('GET', '/buggy/held?limit=1'), [200, { runs: [{ id: 'a', ...held }], next: 'a' }]);
  t.match(await http('GET', '/buggy/held?after=a'), [200, { runs: [{ id: 'b' }], next: null }]);
  t.match((await ask(server.port, '/metrics')).text, /^cordwood_workflow_held_runs\{.*"buggy"\} 2$/m);
  t.strictSame(await http('POST', '/buggy/held/resume', {}, 'all'), [200, { count: 2 }]);
  await parked(flow);
  await flow.queue.pause();
  t.strictSame(await http('POST', '/buggy/held/resume', {}, 'all'), [200, { count: 2 }]);
  t.match(await flow.get('a'), held, 'a repeat leaves a later hold alone');
  await flow.queue.resume();
  t.strictSame(await http('POST', '/buggy/runs/a/fail'), [200, { failed: true }]);
  t.match(await http('POST', '/buggy/runs', { id: 'a', reuseId: true }), [200, { started: true }]);
  for (const id of ['a', 'b']) await flow.delete(id);
  t.equal(await client.map('workflow:buggy').count('held/'), 0);
});

t.test('a run whose undoing has failed stays until it is cancelled with force', async (t) => {
  const flow = client.workflow('owing', { undoOnCancel: true }, (run) => {
    run.onCancel(() => run.step('refund', () => Promise.reject(new Error('no bank')), { maxTries: 1 }));
    return run.waitFor('never');
  });
  working(t, flow);
  await flow.start(null, { id: 'a' });
  await parked(flow);
  await http('POST', '/owing/runs/a/cancel', {}, 'undo');
  await t.rejects(flow.result('a'), { code: 'RUN_FAILED' });
  t.match(await http('POST', '/owing/runs', { id: 'a', reuseId: true }), [200, { started: false }]);
  t.match(await http('POST', '/owing/runs/a/cancel'), [412, { error: { code: 'CONFLICT' } }]);
  t.match(await http('POST', '/owing/runs/a/cancel', { force: true }, 'undo'), [
    422,
    { error: { code: 'KEY_REUSED' } },
  ]);
  t.strictSame(await http('POST', '/owing/runs/a/cancel', { force: true }), [200, { cancelled: true }]);
});

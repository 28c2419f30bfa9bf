// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';

/** Samples by name and labels; throws at a line that is none. */
function parse(text: string): Map<string, number> {
  const samples = new Map<string, number>();
  const types = new Map<string, string>();
  for (const line of text.split('\n')) {
    const type = /^# TYPE (\S+) (counter|gauge|histogram|summary)$/.exec(line);
    if (type !== null) types.set(type[1]!, type[2]!);
    if (line === '' || line.startsWith('#')) continue;
    const sample = /^([a-z_:][a-z0-9_:]*)(\{(?:[a-z_]+="[^"]*",?)*\})? (\S+)( \d+)?$/.exec(line);
    if (sample === null) throw new Error(`no sample: ${line}`);
    const name = sample[1]!;
    if (!types.has(name) && !types.has(name.replace(/_(bucket|sum|count)$/, '')))
      throw new Error(`without a type: ${line}`);
    const key = `${name}${sample[2] ?? ''}`;
    if (samples.has(key)) throw new Error(`twice: ${key}`);
    samples.set(key, Number(sample[3]));
  }
  return samples;
}

t.test('the metrics of a node and its server have the format of Prometheus', async (t) => {
  // Alone, it leads whatever the machine is busy with: what it is asked is answered once, and can be counted.
  const cluster = await NodeCluster.start(t, 1);
  const leader = await cluster.leader();
  const server = await startServer({ node: leader, listen: { port: 0 } });
  t.teardown(() => server.close());
  const url = `http://${server.address}`;
  const scrape = async (): Promise<Map<string, number>> => {
    const answer = await fetch(`${url}/metrics`);
    t.equal(answer.status, 200);
    t.match(answer.headers.get('content-type'), /^text\/plain; version=0\.0\.4/);
    return parse(await answer.text());
  };
  // It leads before the entry that opens its term is on disk.
  await until('a first commit', () => leader.status().commitIndex > 0);
  const before = await scrape();
  t.equal(before.get('cordwood_role{role="leader"}'), 1);
  t.equal(before.get('cordwood_role{role="follower"}'), 0);
  t.equal(before.get('cordwood_leader_id'), leader.id);
  t.equal(before.get('cordwood_machine_stacks'), 0);
  t.ok(before.get('cordwood_index{at="commit"}')! >= 1);

  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  for (let i = 0; i < 10; i++) await client.stack('a').push(i);
  await client.stack('a').pop();
  await client.stack('a').top();
  t.equal((await fetch(`${url}/sPop`, { method: 'POST', body: 'nothing' })).status, 404);
  t.equal((await fetch(`${url}/sPop/what/ever`, { method: 'PATCH' })).status, 404);
  leader.snapshot();
  await until('a snapshot', () => leader.status().snapshotIndex > 0);

  const after = await scrape();
  t.equal(after.get('cordwood_machine_push_total'), 10);
  t.equal(after.get('cordwood_machine_pop_total'), 2);
  t.equal(after.get('cordwood_machine_stacks'), 1);
  t.equal(after.get('cordwood_requests_total{kind="command"}'), 11);
  t.equal(after.get('cordwood_requests_total{kind="query"}'), 1);
  // On a slow machine, the client checks in between whether the node is still there.
  const pings = after.get('cordwood_requests_total{kind="ping"}')!;
  t.equal(after.get('cordwood_answers_total{status="ok"}'), 13 + pings, 'the session that was opened too');
  t.equal(after.get('cordwood_http_requests_total{method="POST",route="/sPop",status="404"}'), 1);
  t.equal(after.get('cordwood_http_requests_total{method="other",route="none",status="404"}'), 1);
  t.equal(after.get('cordwood_http_requests_total{method="GET",route="/metrics",status="200"}'), 1);
  t.equal(after.get('cordwood_connections{protocol="binary"}'), 1);
  t.equal(after.get('cordwood_snapshots_total{outcome="taken"}'), 1);
  t.ok(after.get('process_resident_memory_bytes')! > 1e6);
  for (const name of ['cordwood_sync_seconds', 'cordwood_commit_seconds']) {
    const buckets = [...after].filter(([key]) => key.startsWith(`${name}_bucket`)).map(([, value]) => value);
    t.strictSame(
      buckets,
      buckets.toSorted((a, b) => a - b),
      'buckets hold all below them',
    );
    t.equal(buckets.at(-1), after.get(`${name}_count`));
    t.equal(after.get(`${name}_bucket{le="+Inf"}`), after.get(`${name}_count`));
    t.ok(after.get(`${name}_count`)! > before.get(`${name}_count`)!);
  }
  for (const [name, value] of before) {
    if (/_total\b|_bucket|_count\b/.test(name) && !/^(nodejs|process)/.test(name))
      t.ok(after.get(name)! >= value, `${name} does not go back`);
  }
});

t.test('counters exist before anything has happened', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const server = await startServer({ node: await cluster.leader(), listen: { port: 0 } });
  t.teardown(() => server.close());
  const samples = parse(await (await fetch(`http://${server.address}/metrics`)).text());
  for (const name of [
    'cordwood_requests_total{kind="command"}',
    'cordwood_answers_total{status="noLeader"}',
    'cordwood_http_requests_total{method="POST",route="/sPush",status="503"}',
  ])
    t.equal(samples.get(name), 0, name);
  t.notOk(samples.has('cordwood_requests_total{kind="welcome"}'));
  t.ok(samples.get('nodejs_eventloop_lag_p99_seconds')! > 0.0099);
  t.ok(samples.has('nodejs_eventloop_lag_seconds'));
  t.ok(samples.has('nodejs_gc_duration_seconds_count{kind="weakcb"}'));
});

t.test('a machine’s metric with an invalid name is left out, with one warning', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const leader = await cluster.leader();
  const counts: Record<string, unknown> = { 'a b': 1, 'c\nd 5': 2, 'e-f_total': 3, text: '1 2', good: 4 };
  const metrics = leader.metrics.bind(leader);
  leader.metrics = () => ({ ...metrics(), machine: counts as Record<string, number> });
  const lines: string[] = [];
  const logger = {
    debug: (_: object, message: string) => lines.push(message),
    info: () => undefined,
    warn: (_: object, message: string) => lines.push(message),
    error: () => undefined,
  };
  const server = await startServer({ node: leader, listen: { port: 0 }, logger });
  t.teardown(() => server.close());
  for (let i = 0; i < 2; i++) {
    const samples = parse(await (await fetch(`http://${server.address}/metrics`)).text());
    t.strictSame(
      [...samples.keys()].filter((name) => name.startsWith('cordwood_machine_')),
      ['cordwood_machine_good'],
    );
  }
  t.equal(lines.length, 1);
  t.match(lines[0], /"a b".*"c\\nd 5".*"e-f_total".*text/);
});

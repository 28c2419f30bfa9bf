// @shares-process
import t from '../../support/tap.ts';
import { Latency } from '../../../lib/node/1-sensors/health/latency.ts';
import { StatsdLines, StatsdTotals } from '../../../lib/server/metrics/statsd-lines.ts';

const PLAIN = { prefix: 'cordwood', tags: null };

/** The lines of one flush. */
function linesOf(fill: (to: StatsdLines) => void, format = PLAIN, totals = new StatsdTotals()): string[] {
  const lines = new StatsdLines(format, totals);
  fill(lines);
  return lines.datagrams().join('\n').split('\n');
}

t.test('counters are sent as the difference from the last flush, unless it is 0', async (t) => {
  const totals = new StatsdTotals();
  const flush = (a: number, b: number): string[] =>
    linesOf(
      (to) =>
        to.counter('cordwood_requests_total', '', [
          [{ kind: 'a' }, a],
          [{ kind: 'b' }, b],
        ]),
      PLAIN,
      totals,
    );
  t.strictSame(flush(3, 0), ['cordwood.up:1|c', 'cordwood.requests_total.a:3|c']);
  t.strictSame(flush(5, 1), [
    'cordwood.up:1|c',
    'cordwood.requests_total.a:2|c',
    'cordwood.requests_total.b:1|c',
  ]);
  t.strictSame(flush(5, 1), ['cordwood.up:1|c']);
  t.strictSame(flush(2, 1), ['cordwood.up:1|c', 'cordwood.requests_total.a:2|c'], 'it has begun again at 0');
});

t.test('numbers have no exponent', async (t) => {
  const cases: [number, string | undefined][] = [
    [0, '0'],
    [1e21, '1000000000000000000000'],
    [0.25, '0.25'],
    [1e-7, '0'],
    [1234.5, '1234.5'],
    [10, '10'],
    [NaN, undefined],
    [Infinity, undefined],
  ];
  for (const [value, text] of cases) {
    const [, line] = linesOf((to) => to.gauge('cordwood_x', '', value));
    t.equal(line, text === undefined ? undefined : `cordwood.x:${text}|g`);
  }
});

t.test('a gauge below 0, such as the offset of a slow clock, is set to 0 first', async (t) => {
  t.strictSame(linesOf((to) => to.gauge('cordwood_x', '', -1.5)).slice(1), [
    'cordwood.x:0|g',
    'cordwood.x:-1.5|g',
  ]);
});

t.test('labels are parts of the name, or tags', async (t) => {
  const fill = (to: StatsdLines): void =>
    to.gauge('cordwood_x', '', [[{ route: 'GET /v1/a.b:c|#d', peer: 2 }, 1]]);
  t.equal(linesOf(fill)[1], 'cordwood.x.GET_v1_a_b_c_d.2:1|g');
  const tagged = linesOf(fill, { prefix: 'p', tags: { node: 3 } } as never);
  t.strictSame(tagged, ['p.up:1|c|#node:3', 'p.x:1|g|#node:3,route:GET_/v1/a.b:c_d,peer:2']);
});

t.test('histograms are sent as a count and percentiles of the interval', async (t) => {
  const latency = new Latency();
  const totals = new StatsdTotals();
  const flush = (): string[] =>
    linesOf((to) => to.histogram('cordwood_commit_seconds', '', latency.counts()), PLAIN, totals).slice(1);
  t.strictSame(flush(), []);
  for (let i = 0; i < 100; i++) latency.add(2);
  t.strictSame(flush(), [
    'cordwood.commit.count:100|c',
    'cordwood.commit.p50_ms:1.75|g',
    'cordwood.commit.p99_ms:2.485|g',
  ]);
  t.strictSame(flush(), [], 'nothing happened');
  for (let i = 0; i < 10; i++) latency.add(60_000);
  t.strictSame(flush(), [
    'cordwood.commit.count:10|c',
    'cordwood.commit.p50_ms:5000|g',
    'cordwood.commit.p99_ms:5000|g',
  ]);
});

t.test('datagrams contain whole lines and at most 1,432 bytes', async (t) => {
  const format = { prefix: 'p'.repeat(200), tags: null };
  const lines = new StatsdLines(format, new StatsdTotals());
  for (let peer = 0; peer < 100; peer++) lines.gauge('cordwood_peer_connected', '', [[{ peer }, 1]]);
  lines.gauge(`cordwood_${'x'.repeat(1_500)}`, '', 1);
  const datagrams = lines.datagrams();
  t.ok(datagrams.every((each) => each.length <= 1_432));
  t.ok(datagrams.length < 25, 'they are filled');
  const all = datagrams.flatMap((each) => each.split('\n'));
  t.equal(all.length, 101);
  t.ok(all.every((line) => /^p{200}\.[a-z_]+(\.\d+)?:1\|[cg]$/.test(line)));
  t.equal(lines.tooLong.length, 1);
});

t.test('names that users choose stay distinct, and tags keep them where they can', async (t) => {
  const names = [
    'mail',
    'mail_high',
    'mail.high',
    'mail,high',
    'mail high',
    '邮件',
    '日志',
    'почта',
    '_',
    'mail/out',
    'mail-out',
  ];
  for (const label of ['stack', 'queue', 'schedule', 'workflow']) {
    const fill = (to: StatsdLines): void =>
      to.gauge(
        'cordwood_x',
        '',
        names.map((name) => [{ [label]: name }, 1]),
      );
    const plain = linesOf(fill).slice(1);
    const tags = linesOf(fill, { prefix: 'p', tags: {} } as never)
      .slice(1)
      .map((line) => line.split(`|#${label}:`)[1]!);
    t.strictSame([new Set(plain).size, new Set(tags).size], [names.length, names.length]);
    t.ok(plain.every((line) => /^cordwood\.x\.[\w-]+:1\|g$/.test(line)));
    t.strictSame(plain.slice(0, 2), ['cordwood.x.mail:1|g', 'cordwood.x.mail_high:1|g']);
    t.strictSame(
      tags.map((tag) => tag.replace(/-[0-9a-f]{12}$/, '-HASH')),
      names.map((name) => name.replace(/[, ]/, '_') + (/[^\w.-]/.test(name) ? '-HASH' : '')),
    );
    const inDaemon = tags.map((tag) => tag.replaceAll('/', '-').replaceAll(/[^\w.;=-]/g, ''));
    t.equal(new Set(inDaemon).size, names.length, 'also after the original daemon has cleaned them');
  }
});

t.test('the size of a datagram is counted in bytes', async (t) => {
  const lines = new StatsdLines({ prefix: 'p', tags: {} }, new StatsdTotals());
  for (let i = 0; i < 20; i++) lines.gauge('cordwood_x', '', [[{ stack: '邮'.repeat(100) + i }, 1]]);
  t.ok(lines.datagrams().every((each) => Buffer.byteLength(each) <= 1_432));
});

t.test('a series that ends is set to 0, in three reports because one may be lost', async (t) => {
  const totals = new StatsdTotals();
  const flush = (fill: (to: StatsdLines) => void = () => undefined): string[] =>
    linesOf(fill, PLAIN, totals).slice(1);
  flush((to) => {
    to.gauge('cordwood_x', '', [
      [{ peer: 2 }, 5],
      [{ peer: 3 }, 0],
      [{ queue: 'unknown' }, 5],
    ]);
    to.gauge('cordwood_backup_base_seconds', '', 5);
  });
  const unknown = (to: StatsdLines): void => to.memory.lookUpAbsent('queue', () => undefined);
  const zero = ['cordwood.x.2:0|g'];
  t.strictSame(
    [1, 2, 3, 4].map(() => flush(unknown)),
    [zero, zero, zero, []],
  );
});

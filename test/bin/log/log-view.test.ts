// @shares-process
// The terminal views of the Raft log: `cordwood log` and `cordwood status --watch`.
import { clipToWidth } from '../../../bin/log/display-width.ts';
import { LogChanges } from '../../../bin/log/log-changes.ts';
import { logTable } from '../../../bin/log/log-table.ts';
import { WatchScreen } from '../../../bin/log/watch-screen.ts';
import { refreshIntervalMs } from '../../../bin/log/watch-status.ts';
import { missingLog, type NodeLog, type ReportedEntry } from '../../../protocol/client/log-report.ts';
import t from '../../support/tap.ts';

const PIPE = { columns: Infinity, hasColours: false };
const TERMINAL = { columns: 80, hasColours: false };
const FIVE = [1, 2, 3, 4, 5];

function entry(index: number, term: number, line: string, rest: Partial<ReportedEntry> = {}): ReportedEntry {
  return { index, term, state: 'applied', kind: 'commands', lines: [line], more: 0, bytes: 1, ...rest };
}

function batch(index: number): ReportedEntry {
  const lines = Array.from({ length: 8 }, (_, i) => `queue push mail {to: customer${i}@example.com}`);
  return entry(index, 1, '', { lines, more: 56 });
}

function logOf(id: number, entries: ReportedEntry[], rest: Partial<NodeLog> = {}): NodeLog {
  const lastIndex = entries.at(-1)!.index;
  const applied = entries.findLast(({ state }) => state === 'applied')?.index ?? 0;
  return {
    ...{
      id,
      state: 'up',
      clusterId: 'c',
      role: id === 3 ? 'leader' : 'follower',
      term: 1,
      vote: 3,
      leader: 3,
    },
    ...{ firstIndex: 1, lastIndex, durableIndex: lastIndex, commitIndex: applied, appliedIndex: applied },
    peers: [],
    entries,
    events: [1, 2, 3].map((n) => ({
      time: 10 * id + n,
      kind: 'election',
      term: 1,
      text: `event ${id}.${n}`,
    })),
    ...rest,
  };
}

const busy = FIVE.map((id) =>
  logOf(
    id,
    Array.from({ length: 20 }, (_, i) => batch(i + 1)),
  ),
);

t.test('a batch that all nodes share takes one line, and its commands are listed on request', async (t) => {
  const { head, rows } = logTable(busy, 20, TERMINAL);
  t.equal(head, 'index  n1 n2 n3 n4 n5  entry');
  t.equal(rows.length, 20);
  t.equal(rows[0], '    1  1A 1A 1A 1A 1A  64 commands: queue push mail {to: customer0@example.com}…');
  t.match(logTable(busy, 20, PIPE).rows[0], /customer2@example.com}; …$/);
  const listed = logTable(busy, 1, { ...TERMINAL, columns: 30, listsCommands: true }).rows;
  t.equal(listed.length, 9);
  t.match(listed, { 7: /^ +queue push mail {to: customer7@example.com}$/, 8: /^ +\+56 more$/ });
  const changes = new LogChanges([logOf(1, [batch(1)])], TERMINAL).next([logOf(1, [batch(1), batch(2)])]);
  t.match(changes, [/^2 t1 64 commands: .*… {2}applied on node 1$/]);
  t.equal(changes[0]!.length, 80);
});

t.test('only an index at which the logs disagree takes several lines', async (t) => {
  const shared = entry(1, 1, 'push a 10');
  const stale = [shared, entry(2, 1, 'push a 30', { state: 'stored' })];
  const current = [shared, entry(2, 2, 'no-op'), entry(3, 2, 'push a 40')];
  const unread = current.map((one) => ({ ...one, kind: 'unread', lines: ['(content not read)'] }) as const);
  const reports = [logOf(1, stale), logOf(2, unread), logOf(3, current), missingLog(4, 'silent')];
  const { rows, legend } = logTable(reports, 20, PIPE);
  t.strictSame(rows, [
    '    1  1A 1A 1A  ?  push a 10',
    '    2! 1S  -  -  ?  push a 30',
    '    2!  - 2A 2A  ?  no-op',
    '    3   - 2A 2A  ?  push a 40',
  ]);
  t.equal(legend[1], '!: the logs disagree   -: not in this log   ?: unknown');
});

t.test('a node that reports a later range is credited only with committed entries', async (t) => {
  const behind = logOf(1, [
    entry(4, 1, 'old'),
    entry(5, 1, 'kept'),
    entry(6, 1, 'doomed', { state: 'stored' }),
  ]);
  t.strictSame(logTable([behind, logOf(2, [entry(90, 2, 'new')], { firstIndex: 5 })], 20, PIPE).rows, [
    '    4  1A  *  old',
    '    5  1A 1A  kept',
    '    6  1S  ?  doomed',
    '    …',
    '   90   - 2A  new',
  ]);
});

t.test('lines are clipped by their width on the screen', async (t) => {
  for (const [character, width] of [
    ['薪', 2],
    ['か\u3099', 2],
    ['ｱ', 1],
    ['한'.normalize('NFD'), 2],
    ['e\u0301', 1],
    ['กี่', 1],
    ['שָׁ', 1],
    ['👩‍👩‍👧', 2],
    ['🇯🇵', 2],
    ['❤️', 2],
  ] as const) {
    const fitting = character.repeat(10 / width);
    t.equal(clipToWidth(fitting, 10), fitting);
    t.equal(clipToWidth(`${fitting}x`, 10), `${character.repeat(10 / width - 1)}…`);
  }
  const [row] = logTable([logOf(1, [entry(1, 1, '薪'.repeat(60))])], 1, TERMINAL).rows;
  t.equal(row, `    1  1A  ${'薪'.repeat(34)}…`);
});

t.test('--watch fits every terminal, and always shows the latest event', async (t) => {
  for (const columns of [25, 80])
    for (let rows = 1; rows <= 40; rows++) {
      const lines = new WatchScreen().draw(busy, rows, { ...TERMINAL, columns });
      const fits = lines.length <= rows && lines.every(({ length }) => length <= columns);
      t.ok(fits && lines.at(-1)!.endsWith('event 5.3'), `${columns} by ${rows}`);
    }
  t.match(new WatchScreen().draw(busy, 23, TERMINAL).join('\n'), /node 5: follower.* 20 {2}1A.*event 4\.1/s);
  t.match(new WatchScreen().draw(busy, 3, TERMINAL), [/node 3: leader/, '+4 more nodes', /event/]);
});

t.test('--watch keeps the events of nodes that have stopped', async (t) => {
  const screen = new WatchScreen();
  const first = screen.draw(busy, 60, TERMINAL);
  t.strictSame(screen.draw(busy, 60, TERMINAL), first, 'no event is repeated');
  const down = FIVE.map((id) => missingLog(id, 'unreachable'));
  t.strictSame(screen.draw(down, 60, TERMINAL).slice(5), first.slice(-12));
});

t.test('--watch asks an idle cluster less often', async (t) => {
  t.strictSame([0, 1, 5, 1000].map(refreshIntervalMs), [400, 400, 2000, 2000]);
});

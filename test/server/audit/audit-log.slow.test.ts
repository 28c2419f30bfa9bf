// @shares-process
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from '../../support/tap.ts';
import { AuditLog, type AuditOptions } from '../../../lib/server/audit/audit-log.ts';
import { until } from '../../support/until.ts';

interface Line {
  readonly id: number;
  readonly action: string;
  readonly target?: unknown;
  readonly count?: number;
}

const actor = { name: 'ci', address: '10.0.0.1', via: 'token', tls: false } as const;

function directoryOf(t: Test): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-audit-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

function open(t: Test, file: string, options: Partial<AuditOptions> = {}): AuditLog {
  const log = new AuditLog({ path: file, node: 1, writes: true, strict: true, retryMs: 10, ...options });
  t.teardown(() => log.close());
  return log;
}

function linesOf(file: string): Line[] {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch {
    // It may have been set aside at this very moment.
    return [];
  }
  return text === ''
    ? []
    : text
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line) as Line);
}

t.test('each event is one line of JSON without control characters', async (t) => {
  const file = path.join(directoryOf(t), 'audit');
  const log = open(t, file);
  log.record({
    actor,
    action: 'admin.add',
    target: { address: 'a\n\u001b[31m\u009b1\u202e' },
    outcome: 'ok',
    configIndex: 7,
  });
  await log.close();
  const [start, added] = linesOf(file);
  t.match(start, { id: 1, node: 1, action: 'start' });
  t.match(added, { id: 2, ...actor, target: { address: 'a\n\u001b[31m\u009b1\u202e' }, configIndex: 7 });
  t.notMatch(readFileSync(file, 'utf8'), /[^\n\u0020-\u007e]/);
});

t.test('a full file is renamed, and only a limited number is kept', async (t) => {
  const directory = directoryOf(t);
  const file = path.join(directory, 'audit');
  const log = open(t, file, { maxFileBytes: 1 });
  for (let i = 0; i < 15; i++) {
    log.record({ actor, action: 'backup', target: i, outcome: 'ok' });
    await until('it is written', () => linesOf(file).some(({ target }) => target === i));
  }
  t.equal(readdirSync(directory).length, 11);
  t.equal(linesOf(`${file}.1`).at(-1)!.id, linesOf(file)[0]!.id - 1, 'no line is missing between them');
});

t.test('after others have moved or removed the file, a new one is created', async (t) => {
  const file = path.join(directoryOf(t), 'audit');
  const log = open(t, file);
  await until('a first line', () => linesOf(file).length === 1);
  renameSync(file, `${file}.old`);
  log.record({ actor, action: 'backup', outcome: 'ok' });
  await until('a new file', () => linesOf(file).length === 1);
  rmSync(file);
  log.record({ actor, action: 'backup', outcome: 'ok' });
  await until('another', () => linesOf(file).length === 1);
  t.strictSame(
    [...linesOf(`${file}.old`), ...linesOf(file)].map(({ id }) => id),
    [1, 3],
  );
});

t.test('lines wait while the file cannot be written, and lost ones are counted', async (t) => {
  const directory = path.join(directoryOf(t), 'later');
  const file = path.join(directory, 'audit');
  const faults: (string | null)[] = [];
  const log = open(t, file, { maxWaitingBytes: 1_000, onFault: (fault) => faults.push(fault) });
  await until('a fault', () => log.fault !== null);
  t.ok(log.isClosed, 'strict: nothing may happen that cannot be recorded');
  for (let i = 0; i < 100; i++) log.record({ actor, action: 'backup', target: i, outcome: 'ok' });
  const { lost } = log;
  t.ok(lost > 50 && lost < 100);
  mkdirSync(directory);
  await until('the disk is back', () => linesOf(file).at(-1)?.action === 'audit.lost');
  const lines = linesOf(file);
  t.strictSame(lines.at(-1)!.target, { lines: lost });
  t.equal(lines.length, 1 + 100 - lost + 1);
  t.match(faults, [/ENOENT/, null]);
  t.equal(log.fault, null);
  t.notOk(log.isClosed);
});

t.test('a full disk leaves no partial lines', async (t) => {
  const log = open(t, '/dev/full');
  await until('a fault', () => log.fault !== null);
  t.match(log.fault, /ENOSPC/);
});

t.test('equal events of one second share a line', async (t) => {
  const file = path.join(directoryOf(t), 'audit');
  const log = open(t, file);
  for (let i = 0; i < 1_000; i++)
    log.count({ actor, action: 'push', target: i % 2 === 0 ? 'a' : 'b', outcome: 'ok' }, 1);
  await log.close();
  const pushes = linesOf(file).filter(({ action }) => action === 'push');
  t.equal(
    pushes.reduce((sum, { count }) => sum + count!, 0),
    1_000,
  );
  t.ok(pushes.length < 10);
});

t.test('the log continues if it is still full after a write', async (t) => {
  const file = path.join(directoryOf(t), 'audit');
  const log = open(t, file, { maxWaitingBytes: 500 });
  // The first line is being written now, and frees less room than the next one takes.
  await nextTurn();
  log.record({ actor, action: 'admin.add', target: 'a'.repeat(1_000), outcome: 'ok' });
  log.record({ actor, action: 'backup', outcome: 'ok' });
  await until('the loss is recorded', () => linesOf(file).at(-1)?.action === 'audit.lost');
  t.match(linesOf(file), [{ action: 'start' }, { action: 'admin.add' }, { target: { lines: 1 } }]);
  // The file has a line before its write has returned, and freed its room.
  await until('room for further lines', () => !log.isClosed);
});

t.test('close waits for lines that came during a write', async (t) => {
  const file = path.join(directoryOf(t), 'audit');
  const log = open(t, file);
  await nextTurn();
  log.record({ actor, action: 'backup', outcome: 'ok' });
  await log.close();
  t.match(linesOf(file), [{ action: 'start' }, { action: 'backup' }]);
});

// The drills of docs/backup.md, with its app and its commands, on three replicas under load.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import t, { type Test } from '../support/tap.ts';
import { Client } from '../../lib/index.ts';
import { testDir } from '../support/test-dir.ts';
import { pause, until } from '../support/until.ts';
import { fences, savedAs } from './support/fences.ts';
import { distDirectory } from '../support/built.ts';

const dist = distDirectory();
const cwd = testDir(t);
const env = { ...process.env, BACKUP: `${cwd}/backup`, PORT: '0', CORDWOOD_ADDR: '' };
const blocks = fences('docs/backup.md');
const urlOf = (file: string): string => JSON.stringify(pathToFileURL(`${dist}/lib/${file}`).href);
const app = `${blocks.find((block) => savedAs(block) === 'shop.mjs')!.code}
  const { Client } = await import('cordwood');
  console.log('at', server.address);
  await Client.local(node).queue('payments').work(({ id, value }) => {
    console.log('call handler', id, value);
    if (value < 0) throw new Error('declined');
  }, { onError() {}, onFailed: ({ id, value }) => console.log('call onFailed', id, value) });`
  .replaceAll("'cordwood'", urlOf('index.js'))
  .replace("'cordwood/server'", urlOf('server/index.js'));

let replicas: ChildProcess[] = [];
let [output, warnings] = ['', ''];
let client: Client | undefined;
const acknowledged: number[] = [];
/** Each call that must have been made, exactly once, as `CALLBACK JOB_ID VALUE`. */
const expectedCalls: string[] = [];
const failedIds: number[] = [];
const calls = (): string[] => output.match(/(?<=^call ).*$/gm) ?? [];

function start(code = app): void {
  writeFileSync(`${cwd}/shop.mjs`, code);
  [output, warnings] = [output.replaceAll(/^at .*$/gm, ''), ''];
  replicas = [1, 2, 3].map(() => spawn(process.execPath, ['shop.mjs'], { cwd, env }));
  for (const { stdout, stderr } of replicas) {
    stdout!.on('data', (text) => (output += String(text)));
    stderr!.on('data', (text) => (warnings += String(text)));
  }
}

async function connect(): Promise<void> {
  const addresses = (): string[] => output.match(/(?<=^at )\S+/gm) ?? [];
  await until(
    () => `the replicas: ${warnings}`,
    () => addresses().length === 3,
  );
  env.CORDWOOD_ADDR = addresses().join();
  client = await Client.connect({ addresses: addresses(), timeoutMs: 60_000 });
}

async function kill(): Promise<void> {
  await client?.close();
  await Promise.all(replicas.filter((each) => each.kill('SIGKILL')).map((each) => once(each, 'close')));
}
t.teardown(kill);

async function shell(code: string): Promise<string> {
  const script = `npx() { shift; "${process.execPath}" "${dist}/bin/cordwood.js" "$@"; }\n${code}`;
  return (await promisify(execFile)('sh', ['-ec', script], { cwd, env })).stdout;
}
const block = (words: string): string =>
  blocks.find(({ code }) => code.startsWith(`npx cordwood ${words}`))!.code;

async function buy(): Promise<void> {
  const n = acknowledged.length;
  const [, id] = await Promise.all([
    client!.map('orders').put(`order-${n}`, n),
    client!.queue('payments').push(n),
  ]);
  acknowledged.push(n);
  expectedCalls.push(`handler ${id} ${n}`);
}

/** Adds a payment that fails permanently, and waits until that has been reported. */
async function decline(): Promise<void> {
  const value = -1 - failedIds.length;
  const id = await client!.queue('payments').push(value, { maxTries: 1 });
  failedIds.push(id);
  expectedCalls.push(`handler ${id} ${value}`, `onFailed ${id} ${value}`);
  await until('the report', () => calls().includes(`onFailed ${id} ${value}`));
}

async function shipped(): Promise<void> {
  await client!.map('orders').count();
  const { commitIndex } = await client!.status();
  const names = (): string[] => readdirSync(`${env.BACKUP}/histories`, { recursive: true, encoding: 'utf8' });
  await until('the backup', () =>
    names().some((name) => Number(/(?:log|bases)\b.*\b(\d{16})-/.exec(name)?.[1]) >= commitIndex),
  );
}

const OLD_ORDERS = 3000;
async function checkLedger(t: Test): Promise<void> {
  // Failures are reported in the order of their IDs, so a repeated report would precede this one.
  await decline();
  const status = await until('the payments', async () => {
    const now = (await client!.queue('payments').status())!;
    return now.waiting + now.taken === 0 && calls().length >= expectedCalls.length && now;
  });
  t.equal(status.failed, failedIds.length);
  for (const id of failedIds)
    t.hasStrict(await client!.queue('payments').inspect(id), { state: 'failed', tries: 1 });
  t.equal(await client!.map('orders').count(), OLD_ORDERS + acknowledged.length, 'the ledger is whole');
  t.strictSame(calls().sort(), expectedCalls.toSorted(), 'each callback has run once for each job ID');
}

async function loseAllDisks(): Promise<void> {
  await shipped();
  await kill();
  rmSync(`${cwd}/app-data`, { recursive: true });
}

async function lookAndResume(t: Test): Promise<void> {
  await connect();
  await buy();
  t.equal(await client!.queue('payments').take(), undefined, 'the queue is paused');
  t.match(await shell(block('resume')), /resumed the queue payments/);
  await checkLedger(t);
  t.notMatch(warnings, /BACKUP_SHARED/);
}

await t.test('a clear and a discard are undone', async (t) => {
  start();
  await connect();
  await Promise.all(Array.from({ length: OLD_ORDERS }, (_, n) => client!.map('orders').put(`old-${n}`, n)));
  for (let i = 0; i < 3; i++) await decline();
  await shipped();
  const closed = new AbortController();
  const buying = (async () => {
    while (!closed.signal.aborted) await buy().then(() => pause(300));
  })();
  await shell(block('map clear'));
  await shipped();
  const [clear, discard] = (await shell(block('inspect "'))).match(/(?<=cordwood undo \S+ )\S+/g)!;
  await shell(block('undo').replace('8811303', clear).replace('8811950', discard!));
  t.match(
    await shell(block('restore "$BACKUP" --to').replace('8811302', String(Number(clear) - 1))),
    /map orders-before: 3\d{3} keys/,
  );
  closed.abort();
  await buying;
  await checkLedger(t);
});

const restore = block('restore "$BACKUP" --voters').trim();

await t.test('a disaster, after which the app begins empty', async (t) => {
  await loseAllDisks();
  start(app.replace('env.BACKUP }', 'env.BACKUP, waitForRestore: false }'));
  const [, history] = await until('the warning', () =>
    /began empty.*cordwood restore \S+ (--history \S+) --voters 3/.exec(warnings),
  );
  await t.rejects(shell(`${restore} ${history}`), /stop them all/);
  await connect();
  await kill();
  await t.rejects(shell(restore), /Choose with --history.*began without/);
  await shell(`${restore} ${history}`);
  t.match(readdirSync(`${cwd}/app-data`).sort(), ['1', '2', '3', /^before-restore/, 'places']);
  start();
  await lookAndResume(t);
});

await t.test('the next disaster, after which the app waits', async (t) => {
  await loseAllDisks();
  start();
  await until('the warnings', () => warnings.match(/waits, because .*cordwood restore/g)?.length === 3);
  await shell(restore);
  await lookAndResume(t);
});

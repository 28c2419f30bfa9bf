// Runs every command of docs/raft-experiments.md in order, and checks what the page says about the logs.
import t from '../support/tap.ts';
import path from 'node:path';
import type { Test } from 'tap';
import { type ControlRequest, controlSocketPath, sendControl } from '../../bin/local/control.ts';
import { DEFAULT_LOCAL_DATA } from '../../lib/command-line/addresses.ts';
import type { NodeLog } from '../../protocol/client/log-report.ts';
import { until } from '../support/until.ts';
import { fences } from './support/fences.ts';
import { LocalCluster, runBlock } from './support/shell-blocks.ts';
import { shellCommands } from './support/shell-commands.ts';

const ALL = [1, 2, 3, 4, 5];
const commands = fences('docs/raft-experiments.md')
  .filter(({ language }) => language === 'sh')
  .flatMap(({ code }) => shellCommands(code));
const cluster = await LocalCluster.start(t, ALL.length);
const { ports, place } = cluster;
const urlOf = (id: number): string => `http://${ports.addresses[id - 1]}`;
const control = (request: ControlRequest) =>
  sendControl(controlSocketPath(path.join(place.dir, DEFAULT_LOCAL_DATA)), request);

/** Runs the page's next commands, up to and including the one that contains `last`. */
async function runThrough(t: Test, last: string): Promise<void> {
  const count = commands.findIndex(({ text }) => text.includes(last)) + 1;
  if (count === 0) throw new Error(`the page has no further command with "${last}"`);
  for (const command of commands.splice(0, count)) {
    // On a busy machine, a transfer may expire, and an election may outlast the default request timeout.
    const text = command.status === 200 ? `${command.text} -H 'X-Timeout-Ms: 60000'` : command.text;
    if (text.includes('cordwood transfer')) await untilPrinted(text, /node 1/);
    else await runBlock(t, [{ ...command, text }], cluster);
  }
}

/** Repeats a command that is safe to repeat until it succeeds with the expected output. */
function untilPrinted(text: string, pattern: RegExp): Promise<true> {
  return until(`${text} prints ${pattern}`, async () => {
    const { code, stdout } = await place.shell(text);
    return code === 0 && pattern.test(stdout);
  });
}

const nextPrints = (pattern: RegExp): Promise<true> => untilPrinted(commands.shift()!.text, pattern);

function logsOf(ids: readonly number[]): Promise<NodeLog[]> {
  return Promise.all(
    ids.map(async (id) => {
      const response = await fetch(`${urlOf(id)}/v1/admin/log?limit=100`);
      return (await response.json()) as NodeLog;
    }),
  );
}

const entryOf = ({ entries }: NodeLog, command: string) =>
  entries.find(({ lines }) => lines.includes(command));

/** Waits until the nodes have applied a command, and returns its entry in each log. */
function applied(ids: readonly number[], command: string) {
  return until(`nodes ${ids.join()} apply ${command}`, async () => {
    const entries = (await logsOf(ids)).map((log) => entryOf(log, command));
    return entries.every((entry) => entry?.state === 'applied') && entries.map((entry) => entry!);
  });
}

t.test('1. replication', async (t) => {
  await runThrough(t, '-d 1,20');
  const entries = await applied(ALL, 'push 1 20');
  t.equal(new Set(entries.map(({ index, term }) => `${index}/${term}`)).size, 1, 'all logs agree');
  await nextPrints(/( +\d+A){5} +push 1 10\n[^]*( +\d+A){5} +push 1 20\n/);
});

t.test('2. a killed leader', async (t) => {
  const [before] = await applied([2], 'push 1 20');
  await runThrough(t, '-d 2,20');
  const [after] = await applied([2], 'push 2 20');
  t.ok(after!.term > before!.term, 'the new leader has a higher term');
  await nextPrints(/node [2-5] was elected leader/);
  await runThrough(t, 'start 1');
  t.equal((await applied([1], 'push 2 20'))[0]!.index, after!.index, 'node 1 catches up');
});

t.test('3. a lost majority', async (t) => {
  await runThrough(t, 'kill 3');
  await until('the survivors have no leader', async () =>
    (await logsOf([4, 5])).every(({ leader }) => leader === null),
  );
  await runThrough(t, 'start 1');
  await applied(ALL, 'push 3 10');
});

t.test('4. an isolated leader', async (t) => {
  await runThrough(t, '-d 4,10');
  const [transfer, isolate] = commands.splice(0, 2);
  await untilPrinted(transfer!.text, /node 1/);
  let response = (await place.shell(await ports.replaceIn(isolate!.text))).stdout;
  t.match(response, /partitioned: 1,2 \| 3,4,5\n.*"(TIMEOUT|NO_LEADER)"/);
  await until('the isolated leader has accepted the push', async () => {
    if ((await logsOf([1, 2])).some((log) => entryOf(log, 'push 4 30') !== undefined)) return true;
    // The leader had already stepped down. Repeat as the page says, but without the delay of starting curl.
    await control({ command: 'heal' });
    await untilPrinted(transfer!.text, /node 1/);
    await fetch(`${urlOf(1)}/sPush`, { method: 'POST', body: 'session,open' });
    await control({
      command: 'partition',
      groups: [
        [1, 2],
        [3, 4, 5],
      ],
    });
    response = await (await fetch(`${urlOf(1)}/sPush`, { method: 'POST', body: '4,30' })).text();
    return false;
  });
  t.match(response, /"TIMEOUT".*"outcome":"unknown"/);
  await runThrough(t, '-d 4,40');
  await nextPrints(/^(?=[^]*\dS .* push 4 30)(?=[^]*\dA +push 4 40)/);
  await runThrough(t, 'heal');
  await applied(ALL, 'push 4 40');
  await runThrough(t, 'sPop');
  await runThrough(t, 'sPop');
  for (const log of await logsOf(ALL)) t.equal(entryOf(log, 'push 4 30'), undefined, `node ${log.id}`);
  const events = (await logsOf([1, 2])).flatMap((log) => log.events);
  t.ok(
    events.some(({ kind }) => kind === 'truncation'),
    'the timeline shows the truncation',
  );
  await nextPrints(/( +\d+A){5} +push 4 40/);
});

t.test('5. a retried request', async (t) => {
  await runThrough(t, 'sSize');
  await runThrough(t, 'sPush');
  t.strictSame(commands, [], 'every command of the page has run');
  t.equal(await cluster.interrupt(), 0);
});

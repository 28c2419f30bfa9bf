import assert from 'node:assert/strict';
import { listExtents } from '../../lib/backup/choose-history.ts';
import { findRestorePoint } from '../../lib/backup/restore-point.ts';
import type { Client } from '../../lib/built-in/client.ts';
import { MemoryDisk } from '../../lib/log/disk/memory-disk.ts';
import { DirectPageDevice } from '../../lib/log/pages/direct-page-device.ts';
import { PROGRESS_PREFIX } from '../../lib/operations/data-copy.ts';
import { NOTES_MAP } from '../../lib/operations/restore-notes.ts';
import { DestructiveCommands } from '../../lib/restore/replay/destructive-commands.ts';
import { PastState } from '../../lib/restore/replay/past-state.ts';
import { undoFrom, type UndoOptions } from '../../lib/restore/undo/undo.ts';
import { pick } from '../../lib/testing/scenario.ts';
import { recordIndex, recordsIn } from '../../protocol/record.ts';
import { Ledger } from '../sim/pairs/ledger.ts';
import { type Program, unless } from '../sim/pairs/program.ts';
import type { Workload } from '../sim/pairs/workload.ts';
import { QueueLevel } from '../../lib/data/queues/levels.ts';

// It imports the data types, which takes real time.
const commands = await DestructiveCommands.load();

/** A deletion, as `cordwood undo` names it. */
interface Entry {
  readonly history: string;
  readonly entry: string;
}

function stateInMemory(): PastState {
  const disk = new MemoryDisk();
  disk.mkdir('scratch');
  const pages = new DirectPageDevice(
    disk,
    'scratch',
    (_, run, afterMs) => void setTimeout(run, afterMs),
    () => 1,
  );
  return new PastState({ pages, close: () => Promise.resolve() });
}

/** Lists the deletions of the data with this name, once the backup has all that is committed now. */
async function deletionsOf(program: Program, client: Client, name: string): Promise<Entry[]> {
  const { backup } = program;
  // A read makes sure that the node which reports the index is not behind.
  await program.retry(() => client.map(name).count());
  const { commitIndex } = await program.retry(() => client.status());
  while (((await listExtents(backup)).at(-1)?.lastIndex ?? 0) < commitIndex) await program.pause();
  const found: Entry[] = [];
  for (const { bases, history } of await listExtents(backup)) {
    const point = await findRestorePoint(backup, { history: history.name, index: bases[0]!.index });
    for await (const { bytes } of point.laterEntries())
      for (const at of recordsIn(bytes))
        for (const [i, deletion] of commands.deletionsAt(bytes, at).entries())
          if (deletion.name === name)
            found.push({ history: history.name, entry: `${recordIndex(bytes, at)}.${i + 1}` });
  }
  return found;
}

/** Repeats the command as its messages say, and resolves to its outcome. */
async function undo(program: Program, client: Client, { entry, history }: Entry): Promise<string> {
  const options = { history, yes: true, json: true, timeout: 120_000 } as UndoOptions;
  let outcome = '';
  await program.retry(() =>
    undoFrom(program.backup, entry, options, {
      connected: (_, work) => work(client),
      newState: stateInMemory,
      warn: (text) => program.trace(text),
      inform: (text) => program.trace(text),
      print: (line) => {
        program.trace(line);
        ({ outcome } = JSON.parse(line) as { outcome: string });
      },
    }).catch((error: unknown) => {
      // `deletionsOf` also finds the copies that a client has sent again, each after its original.
      if (!String(error).includes('is a duplicate of entry')) throw error;
      outcome = 'nothing';
    }),
  );
  return outcome;
}

/** Each program has a map, a queue, a stack and a counter under its name. It deletes them while it writes, and undoes that. */
const mistakes: Workload = {
  name: 'undo of clears, discards and drops',
  hasBackup: true,
  steps: 3,
  excludes: {
    'backup and restore': 'the nodes die before they have shipped the last mistake, so nothing has its data',
    'restore to a point in time': 'undo refuses in another cluster',
  },
  create() {
    const [keys, jobs, values] = [new Ledger(), new Ledger(), new Ledger()];
    const finished = new Set<string>();
    /** By value: the ID under which a job was taken, once the cluster has the level that keeps it. */
    const ids = new Map<string, number>();
    /** By name: the last acknowledged value of the key that is overwritten, and the additions to the counter. */
    const facts = new Map<string, { newest: number; added: number; inDoubt: number; tried: number }>();

    /** Resolves to whether there was a job. */
    async function work(program: Program, client: Client, name: string, fails: boolean): Promise<boolean> {
      const keepsIds = client.partCalls.level('queue') >= QueueLevel.originals;
      const job = await program.retry(() => unless('NOT_FOUND', client.queue<string>(name).take()));
      if (job === undefined) return false;
      assert(!finished.has(job.value), `${job.value} runs again after it has finished`);
      assert.equal(job.id, ids.get(job.value) ?? job.id, `${job.value} has a new ID`);
      if (keepsIds) ids.set(job.value, job.id);
      if (fails) await program.attempt(() => job.fail('no', { final: true }), 'CONFLICT');
      else {
        jobs.receive(program, job.value, true);
        if ((await program.attempt(() => job.ack(), 'CONFLICT')).outcome === 'applied')
          finished.add(job.value);
      }
      return true;
    }

    return {
      async main(program) {
        const client = await program.connect();
        const { name, rng } = program;
        const [map, queue, counter] = [client.map<number>(name), client.queue(name), client.counter(name)];
        const own = { newest: 0, added: 0, inDoubt: 0, tried: 0 };
        facts.set(name, own);
        const undone = new Set<string>();
        const slips: (() => Promise<unknown>)[] = [
          () => map.clear(),
          () => queue.discard(),
          () => queue.drop(),
          () => client.stack(name).drop(),
          () => counter.delete(),
        ];
        const write = async (): Promise<void> => {
          const next = ++own.tried;
          // Until there is an answer it is unknown, because the program may die.
          own.inDoubt++;
          const [, , , added, put] = await Promise.all([
            keys.send(program, (key) => map.put(key, 1)),
            jobs.send(program, (job) => queue.push(job)),
            values.send(program, (value) => client.stack(name).push(value)),
            program.attempt(() => counter.add(1)),
            program.attempt(() => map.put('newest', next)),
          ]);
          if (added.outcome === 'applied') own.added++;
          if (added.outcome !== 'unknown') own.inDoubt--;
          if (put.outcome === 'applied') own.newest = next;
          await program.pause();
        };
        const slipAndUndo = async (): Promise<void> => {
          // Nothing can be undone before the first base.
          while ((await listExtents(program.backup)).length === 0) await program.pause();
          for (const fails of [false, true, false]) await work(program, client, name, fails);
          await program.attempt(pick(rng, slips), 'NOT_FOUND');
          for (const each of await deletionsOf(program, client, name)) {
            if (undone.has(each.entry)) continue;
            assert.match(await undo(program, client, each), /^(undone|undoneBefore|nothing)$/);
            undone.add(each.entry);
          }
          const { newest } = own;
          const stored = await program.retry(() => map.get('newest'));
          assert((stored ?? 0) >= newest, `the key has ${stored} after ${newest} was written`);
          program.progress();
        };
        await program.repeat(write, slipAndUndo);
      },
      async verify(program) {
        const client = await program.connect();
        for (const [name, { added, inDoubt, newest }] of facts) {
          // That completes the work of a program that was killed, and must add nothing otherwise.
          for (const each of await deletionsOf(program, client, name)) await undo(program, client, each);
          const [map, queue, counter] = [client.map<number>(name), client.queue(name), client.counter(name)];
          assert(((await map.get('newest')) ?? 0) >= newest, 'a newer value was overwritten');
          for await (const { key } of map.list()) if (key !== 'newest') keys.receive(program, key);
          for (const value of (await unless('NOT_FOUND', client.stack<string>(name).popMany(100_000))) ?? [])
            values.receive(program, value);
          const sum = await counter.get();
          assert(sum >= added && sum <= added + inDoubt, `the counter has ${sum} after ${added} additions`);
          for (; ; await program.pause()) {
            await unless('NOT_FOUND', queue.retry());
            while (await work(program, client, name, false));
            const { delayed = 0, failed = 0, taken = 0, waiting = 0 } = (await queue.status()) ?? {};
            if (delayed + failed + taken + waiting === 0) break;
          }
          for (const remove of [
            () => map.clear(),
            () => queue.drop(),
            () => client.stack(name).drop(),
            () => counter.delete(),
          ])
            await unless<unknown>('NOT_FOUND', remove());
        }
        for (const ledger of [keys, jobs, values]) ledger.check();
        for await (const { name } of client.counters(PROGRESS_PREFIX)) assert.fail(`${name} is left`);
        await client.map(NOTES_MAP).clear();
      },
    };
  },
};

export const workloads: readonly Workload[] = [mistakes];

// @shares-process
import t from '../../support/tap.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import type { DirectLogOptions } from '../../../lib/log/engine/direct-log-store.ts';
import type { AckChannel, LogDamage, LogSlice, LogWrite } from '../../../lib/log/log-store.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { Message } from '../../../lib/core/types.ts';
import { decodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { collectGarbage } from '../../machine/support/run-machine.ts';
import { config, entry, tinySizes, writeOf } from '../support/log-model.ts';
import { randomFrom } from '../../support/random.ts';

interface Rig {
  readonly disk: MemoryDisk;
  readonly store: DirectLogStore;
  readonly durable: number[];
  readonly failures: Error[];
  readonly damages: LogDamage[];
  readonly steps: string[];
  /** Runs what is scheduled, at most `limit` steps. */
  run(limit?: number): void;
}

function rig(disk = new MemoryDisk(), options: Partial<DirectLogOptions> = {}): Rig {
  const durable: number[] = [];
  const failures: Error[] = [];
  const damages: LogDamage[] = [];
  const steps: string[] = [];
  const queue: (() => void)[] = [];
  const choose = randomFrom(3);
  const store = new DirectLogStore({
    disk,
    path: '/d',
    sizes: tinySizes,
    random: (bytes) => {
      for (let i = 0; i < bytes.length; i++) bytes[i] = choose(256);
    },
    schedule: (step, _bytes, run) => {
      steps.push(step);
      queue.push(run);
    },
    events: {
      onDurable: (ticket) => durable.push(ticket),
      onFailure: (error) => failures.push(error),
      onDamage: (damage) => damages.push(damage),
    },
    ...options,
  });
  const run = (limit = Infinity): void => {
    for (let i = 0; i < limit && queue.length > 0; i++) queue.shift()!();
  };
  return { disk, store, durable, failures, damages, steps, run };
}

/** What an ack says that is sent on a channel; none where `sends` does not. */
function channel(said: Message[], sends = true): AckChannel {
  return {
    send: (frame) => {
      if (sends) said.push(decodeMessage(frame, 0, frame.length));
      return sends;
    },
  };
}

t.test('the ack is sent as soon as a write is durable, and not before', async (t) => {
  const told: [ticket: number, acked: number][] = [];
  const { disk, store, run } = rig(new MemoryDisk(), {
    events: {
      onDurable: (ticket, _forMs, acked) => told.push([ticket, acked]),
      onFailure: () => undefined,
    },
  });
  run();
  const said: Message[] = [];
  let syncs = 0;
  disk.onCall = ({ operation }) => {
    if (operation === 'datasync' && syncs++ === 0) t.strictSame(said, [], 'not before the sync');
    return undefined;
  };
  store.announce(false);
  store.append({ ...writeOf(1, [entry(1, 1, 1)]), ack: { term: 1, match: 1, channel: channel(said) } });
  store.append({ ...writeOf(2, [entry(2, 1, 2)]), ack: { term: 1, match: 2, channel: channel(said) } });
  run();
  t.ok(syncs > 0);
  t.match(said, [{ kind: 'appendAck', term: 1, match: 2, rejected: false }], 'once for both');
  t.strictSame(told, [], 'nobody is woken for it');
  store.poll();
  t.strictSame(told, [[2, 2]]);

  store.append({
    ...writeOf(3, [entry(3, 1, 3)]),
    ack: { term: 1, match: 3, channel: channel(said, false) },
  });
  run();
  t.strictSame(told.at(-1), [3, 2], 'an ack that cannot leave is told');
  store.append({ ...writeOf(4, [entry(4, 1, 4)]), ack: { term: 1, match: 4, channel: null } });
  run();
  t.strictSame(told.at(-1), [4, 2]);
  t.equal(said.length, 1);
});

t.test('no ack is sent for a write whose sync has failed', async (t) => {
  const { disk, store, failures, run } = rig();
  run();
  disk.onCall = ({ operation }) => {
    if (operation === 'datasync') throw Object.assign(new Error('EIO'), { code: 'EIO' });
    return undefined;
  };
  const said: Message[] = [];
  store.append({ ...writeOf(1, [entry(1, 1, 1)]), ack: { term: 1, match: 1, channel: channel(said) } });
  run();
  t.equal(failures.length, 1);
  t.strictSame(said, []);
});

t.test('appends that wait together share one write and one fdatasync', async (t) => {
  const { disk, store, durable, run } = rig();
  run();
  const syncs: string[] = [];
  disk.onCall = (call) => {
    if (call.operation === 'write' || call.operation === 'datasync') syncs.push(call.operation);
    return undefined;
  };
  store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  for (let i = 2; i <= 4; i++) store.append(writeOf(i, [entry(i, 1, i)]));
  t.strictSame(durable, [], 'nothing is durable within the call');
  // One step of the log: the write.
  run(1);
  store.append(writeOf(5, [entry(5, 1, 5)]));
  run();
  t.strictSame(durable, [4, 5], 'one answer for the group, one for what came during its sync');
  t.strictSame(syncs.slice(0, 4), ['write', 'datasync', 'write', 'datasync']);
});

t.test('a group does not exceed its maximum size', async (t) => {
  const { store, durable, run } = rig(new MemoryDisk(), { sizes: { ...tinySizes, maxGroupBytes: 200 } });
  for (let i = 1; i <= 5; i++)
    store.append(writeOf(i, [entry(i, 1, i, 50)], i === 1 ? { term: 1, vote: 1 } : null));
  run();
  t.strictSame(durable, [1, 3, 5]);
});

for (const operation of ['write', 'datasync', 'rename', 'syncDirectory'] as const) {
  for (const code of ['EIO', 'ENOSPC']) {
    t.test(`the log ends if ${operation} fails with ${code}`, async (t) => {
      const { disk, store, durable, failures, run } = rig();
      store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
      run();
      t.strictSame(durable, [1]);
      // A write that finds the disk full is tried again with less; the others are not.
      const stays = operation === 'write' && code === 'ENOSPC';
      let failed = 0;
      disk.onCall = (call) => {
        if (call.operation !== operation || (failed > 0 && !stays)) return undefined;
        failed++;
        throw Object.assign(new Error(code), { code });
      };
      // Large enough to need a new segment: all four operations happen.
      store.append(writeOf(2, [entry(2, 1, 2, 600)]));
      const read = store.read(1, 1, 100);
      run();
      store.append(writeOf(3, [entry(3, 1, 3)]));
      run();
      t.equal(failed, stays ? 2 : 1);
      t.strictSame(durable, [1], 'nothing is acknowledged after a failure');
      t.equal(failures.length, 1, 'it is said once');
      t.match(failures[0], { code: code === 'ENOSPC' ? 'DISK_FULL' : 'LOG_FAILED', cause: { code } });
      await t.rejects(read, { code: code === 'ENOSPC' ? 'DISK_FULL' : 'LOG_FAILED' });
      await store.close();
    });
  }
}

// Cluster story 85: the look at the room gives up files made ahead, and the disk fails at just that.
t.test('the log ends if the disk fails during a check of the free space', async (t) => {
  const sizes = { ...tinySizes, reserveBytes: 0, lowSpaceBytes: 4096 };
  const { disk, store, durable, failures, run } = rig(new MemoryDisk(), { sizes });
  for (let i = 1; i <= 12; i++)
    store.append(writeOf(i, [entry(i, 1, i, 100)], i === 1 ? { term: 1, vote: 1 } : null));
  run();
  const { freeBytes, totalBytes } = disk.space();
  disk.capacityBytes = totalBytes - freeBytes + 1000;
  let calls = 0;
  disk.onCall = () => {
    calls++;
    throw Object.assign(new Error('EIO'), { code: 'EIO' });
  };
  store.checkSpace();
  store.append(writeOf(13, [entry(13, 1, 13)]));
  run();
  store.checkSpace();
  run();
  t.equal(calls, 1, 'a failed disk is left alone');
  t.not(durable.at(-1), 13);
  t.equal(failures.length, 1, 'it is said once');
  t.match(failures[0], { code: 'LOG_FAILED', cause: { code: 'EIO' } });
  await store.close();
});

t.test('short writes are continued', async (t) => {
  const disk = new MemoryDisk();
  disk.onCall = (call) =>
    call.operation === 'write' || call.operation === 'read' ? 1 + (call.bytes >> 1) : undefined;
  const { store, durable, failures, run } = rig(disk);
  for (let i = 1; i <= 20; i++)
    store.append(writeOf(i, [entry(i, 1, i, 70)], i === 1 ? { term: 1, vote: 1 } : null));
  run();
  t.equal(durable.at(-1), 20);
  t.strictSame(failures, []);
  disk.kill();
  const again = rig(disk);
  t.equal(again.store.recovery.damage, null);
  t.equal(again.store.recovery.lastIndex, 20);
});

t.test('a disk that accepts no bytes causes an error, and no endless loop', async (t) => {
  const { disk, store, failures, run } = rig();
  disk.onCall = (call) => (call.operation === 'write' ? 0 : undefined);
  store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  run();
  t.match(failures, [{ code: 'LOG_FAILED' }]);
});

t.test('invalid writes are reported as failures', async (t) => {
  const wrong = [
    writeOf(2, [entry(3, 1, 1)]),
    writeOf(2, [entry(2, 1, 1), entry(4, 1, 1)]),
    writeOf(2, [entry(2, 0, 1)]),
    writeOf(2, [], { term: 0, vote: 1 }),
    { ...writeOf(2, [entry(2, 1, 1)]), last: 5 },
  ];
  for (const write of wrong) {
    const { store, durable, failures, run } = rig();
    store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
    run();
    store.append(write);
    run();
    t.strictSame(durable, [1]);
    t.equal(failures.length, 1);
  }
});

t.test('reads return everything appended before them, across segments and overwrites', async (t) => {
  const { store, run } = rig();
  const written: Uint8Array[] = [];
  for (let i = 1; i <= 30; i++) {
    const one = entry(i, 1, i, 20 + i * 3);
    written.push(one.bytes);
    store.append(writeOf(i, [one], i === 1 ? { term: 1, vote: 1 } : null));
  }
  const replaced = [entry(10, 2, 100, 33), entry(11, 2, 101, 500), entry(12, 2, 102)];
  written.splice(9, 21, ...replaced.map(({ bytes }) => bytes));
  store.append(writeOf(31, replaced, { term: 2, vote: 0 }));
  const reads: Promise<LogSlice>[] = [];
  for (let from = 1; from <= 12; from++)
    for (let to = from; to <= 12; to++) reads.push(store.read(from, to, 1 << 20));
  const small = store.read(2, 12, 200);
  run();
  for (const slice of await Promise.all(reads)) {
    t.strictSame(Buffer.from(slice.bytes), Buffer.concat(written.slice(slice.first - 1, slice.last)));
  }
  const few = await small;
  t.equal(few.first, 2);
  t.ok(few.last >= 2 && few.last < 12 && few.bytes.length <= 200);
  const one = store.read(11, 12, 1);
  const beyond = store.read(12, 13, 1);
  run();
  t.equal((await one).last, 11, 'always at least one');
  await t.rejects(beyond, RangeError);
});

t.test('an entry damaged by bit rot is not returned', async (t) => {
  const { disk, store, run } = rig();
  store.append(writeOf(1, [entry(1, 1, 0x77, 40), entry(2, 1, 2)], { term: 1, vote: 1 }));
  run();
  const path = disk.files().find((name) => name.endsWith('.log'))!;
  disk.corrupt(path, Buffer.from(disk.content(path)).indexOf(Buffer.alloc(40, 0x77)), 1);
  const rotten = store.read(1, 2, 1000);
  const fine = store.read(2, 2, 1000);
  run();
  await t.rejects(rotten, { code: 'LOG_DAMAGED' });
  t.equal((await fine).first, 2);
});

t.test('an entry that the disk cannot read counts as damaged, and the log continues', async (t) => {
  const { disk, store, damages, durable, run } = rig();
  store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  run();
  disk.onCall = (call) => {
    if (call.operation === 'read') throw Object.assign(new Error('EIO'), { code: 'EIO' });
    return undefined;
  };
  const read = store.read(1, 1, 1000);
  run();
  disk.onCall = null;
  await t.rejects(read, { code: 'LOG_DAMAGED', message: /entries 1 to 1: .*EIO/ });
  run();
  t.match(damages, [{ reason: /EIO/ }]);
  store.append(writeOf(2, [entry(2, 1, 2)]));
  run();
  t.equal(durable.at(-1), 2);
});

t.test('compaction keeps the directory small while the log is busy, and reuses segments', async (t) => {
  const { disk, store, run, failures } = rig();
  const snapshots = store.snapshots;
  let most = 0;
  let renamed = 0;
  disk.onCall = (call) => {
    if (call.operation === 'rename' && call.path.endsWith('.log')) renamed++;
    return undefined;
  };
  for (let i = 1; i <= 300; i++) {
    store.append(writeOf(i, [entry(i, 1, i & 255, 100)], i === 1 ? { term: 1, vote: 1 } : null));
    run();
    if (i % 20 === 0) {
      const created = snapshots.create({ index: i, term: 1, config, configIndex: 0 });
      run();
      const committed = (await created).commit();
      run();
      await committed;
      store.compact(i);
      run();
    }
    most = Math.max(most, store.stats.logBytes);
  }
  t.strictSame(failures, []);
  t.ok(most < 8 * 1024, `${most} bytes at most, of ${300 * 140} written`);
  t.ok(renamed > 5, 'segments were recycled');
  t.ok(store.stats.snapshotBytes > 0);
  const gone = store.read(1, 1, 10);
  run();
  await t.rejects(gone, RangeError);
  await store.close();
  const again = rig(disk);
  t.equal(again.store.recovery.lastIndex, 300);
  t.equal(again.store.recovery.snapshot?.index, 300);
  t.ok(again.store.recovery.prevIndex <= 300 && again.store.recovery.prevIndex > 250);
});

t.test('recovery finds configurations, but not those that were replaced', async (t) => {
  const { encodeConfig } = await import('../../../protocol/peer/config-codec.ts');
  const { encodeRecord } = await import('../../../lib/log/segments/log-record.ts');
  const configEntry = (index: number, term: number): ReturnType<typeof entry> => ({
    index,
    term,
    bytes: encodeRecord(2, term, index, 5000 + index, encodeConfig(config)),
  });
  const { disk, store, run } = rig();
  store.append(writeOf(1, [configEntry(1, 1), entry(2, 1, 2), configEntry(3, 1)], { term: 1, vote: 1 }));
  store.append(writeOf(2, [entry(3, 2, 3)], { term: 2, vote: 0 }));
  run();
  await store.close();
  const { recovery } = rig(disk).store;
  t.strictSame(recovery.configs, [{ index: 1, config }]);
  t.strictSame(recovery.termRuns, [
    { first: 1, term: 1 },
    { first: 3, term: 2 },
  ]);
  t.strictSame([...recovery.sizes], [configEntry(1, 1).bytes.length, 48, 48]);
  t.equal(recovery.lastTimeMs, 5003);
});

t.test(
  'a node in quarantine that has never written anything is still in quarantine after a restart',
  async (t) => {
    // Cluster story 304948233: the file that says whom the node has met had rotted. Its log was empty, hence "new", and
    // for a new log nobody asked the vote file.
    const first = rig();
    first.run();
    const marked = first.store.setQuarantine('peers does not verify');
    first.run();
    await marked;
    first.disk.kill();
    const second = rig(first.disk);
    t.match(second.store.recovery, {
      lastIndex: 0,
      damage: null,
      doubt: { reason: /peers does not verify/ },
    });

    const healed = second.store.setQuarantine(null);
    second.run();
    await healed;
    second.disk.kill();
    t.equal(rig(first.disk).store.recovery.doubt, null);
  },
);

t.test(
  'after announce(false), durable writes are reported only by poll() or after announce(true)',
  async (t) => {
    const { store, durable, run } = rig();
    run();
    store.announce(false);
    store.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
    run();
    t.strictSame(durable, []);
    store.poll();
    t.strictSame(durable, [1]);
    store.append(writeOf(2, [entry(2, 1, 2)]));
    run();
    t.strictSame(durable, [1]);
    store.announce(true);
    t.strictSame(durable, [1], 'not within the call');
    run();
    t.strictSame(durable, [1, 2]);
  },
);

t.test('finished writes are released from memory even if others are always waiting', async (t) => {
  const { store, durable, run } = rig(new MemoryDisk(), { sizes: { ...tinySizes, maxGroupBytes: 100 } });
  const written: WeakRef<LogWrite>[] = [];
  const append = (index: number): void => {
    const write = writeOf(index, [entry(index, 1, index, 80)], index === 1 ? { term: 1, vote: 1 } : null);
    written.push(new WeakRef(write));
    store.append(write);
  };
  append(1);
  append(2);
  for (let index = 3; index <= 100; index++) {
    append(index);
    // One write and its sync, and who hears of it.
    while (durable.length < index - 2) run(1);
  }
  // References made in one turn hold until its end.
  await new Promise((resolve) => setImmediate(resolve));
  collectGarbage();
  const kept = written.filter((write) => write.deref() !== undefined).length;
  t.ok(kept <= 4, `${kept} of 100 are kept, ${100 - durable.length} wait`);
  run();
  t.equal(durable.at(-1), 100);
});

t.test('the end of the log is reported only after the writes that were queued before', async (t) => {
  // A leader sends entries while it writes them. A node that has lost such an entry would take a shorter log for complete.
  const { durable, run, store } = rig();
  run();
  store.append(writeOf(1, [entry(1, 1, 1)]));
  run(1);
  store.append(writeOf(2, [entry(2, 1, 2)]));
  let answer: unknown = null;
  void store.offer({ first: 1, last: 0 }).then(({ end }) => (answer = [end, durable.at(-1)]));
  for (let steps = 0; answer === null && steps < 100; steps++) {
    run(1);
    await new Promise(setImmediate);
  }
  t.strictSame(answer, [{ index: 2, term: 1 }, 2]);
});

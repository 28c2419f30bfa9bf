// @shares-process
import t from '../../support/tap.ts';
import { EntryKind, type Append } from '../../../lib/core/types.ts';
import type { LogSlice, LogStore } from '../../../lib/log/log-store.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { AppendOutbox, PeerSender } from '../../../lib/node/9-turns/append-outbox.ts';
import { EntryCache } from '../../../lib/node/2-batch-writes/entry-cache.ts';
import { RoleWatcher, type RoleWatcherDeps } from '../../../lib/node/9-turns/role-watcher.ts';
import type { Transport } from '../../../lib/transport/transport.ts';
import { decodeMessage } from '../../../protocol/peer/peer-codec.ts';

/** Entry 1 to 3 are of term 1, later ones of term 2. */
const record = (index: number): Uint8Array =>
  encodeRecord(EntryKind.noop, index > 3 ? 2 : 1, index, 0, new Uint8Array(100));

const healthy = {
  core: { progressOf: () => undefined },
  links: { of: () => undefined, needsDataLane: () => false },
  onAppendSent: () => undefined,
  applier: { applied: 0 },
  failed: (error: Error): void => {
    throw error;
  },
};

function slice(first: number, last: number): LogSlice {
  const records = Array.from({ length: last - first + 1 }, (_, i) => record(first + i));
  return { first, last, bytes: Buffer.concat(records) };
}

t.test('a message is sent completely, from disk as far as it is there, and then from memory', async (t) => {
  const cache = {
    first: 6,
    last: 9,
    send: (_peer: number, first: number, last: number, write: (records: Uint8Array[]) => unknown) =>
      write([slice(first, last).bytes]),
  } as unknown as EntryCache;
  const sent: Append[] = [];
  const transport = {
    flush: () => undefined,
    totalBytes: () => 0,
    send: (_peer: number, _lane: number, parts: Uint8Array[]) => {
      const frame = Buffer.concat(parts);
      const message = decodeMessage(frame, 0, frame.length);
      if (message.kind === 'append') sent.push(message);
      return true;
    },
  } as unknown as Transport;
  const read: [from: number, to: number][] = [];
  const log = {
    read: async (from: number, to: number) => {
      read.push([from, to]);
      // The disk gives two at a time.
      return slice(from, Math.min(to, from + 1));
    },
  } as unknown as LogStore;
  const outbox = new AppendOutbox(2, { cache, log, transport, ...healthy });
  outbox.push({ kind: 'append', term: 2, prevIndex: 2, prevTerm: 1, last: 8, commit: 1, entries: [] });
  while (sent.length < 3) await new Promise((resolve) => setImmediate(resolve));
  t.strictSame(read, [
    [3, 5],
    [5, 5],
  ]);
  t.strictSame(
    sent.map(({ prevIndex, prevTerm, last }) => [prevIndex, prevTerm, last]),
    [
      [2, 1, 4],
      [4, 2, 5],
      [5, 2, 8],
    ],
  );
});

t.test('a former leader does not send entries that it was still reading from disk', async (t) => {
  // What stood there may have been replaced: behind the entry before it a follower would take what never stood there.
  const read: ((slice: LogSlice) => void)[] = [];
  const log = { read: () => new Promise<LogSlice>((resolve) => read.push(resolve)) } as unknown as LogStore;
  let sent = 0;
  const transport = {
    flush: () => undefined,
    totalBytes: () => 0,
    send: () => ++sent > 0,
  } as unknown as Transport;
  const peerSender = new PeerSender({ cache: new EntryCache(9), log, transport, ...healthy });
  const core = { role: 'leader', term: 1, leader: 1 };
  const pipeline = { abandon: () => undefined, reroute: () => undefined };
  const others = {
    admin: { relay: { endWaits: () => undefined } },
    options: { id: 1 },
    admission: { passOnHeld: () => undefined },
    transfers: { stop: () => undefined, resign: () => undefined },
    forwarder: { lost: () => undefined },
    reports: { of: () => undefined },
    catchUp: { doubt: () => undefined },
    leaderWatch: { follow: () => undefined },
    timeline: { followElection: () => undefined },
    telemetry: { followLeader: () => undefined },
  };
  const parts = { core, peerSender, pipeline, ...others } as unknown as RoleWatcherDeps;
  const roleWatcher = new RoleWatcher(Object.assign(parts, { loop: { wake: () => undefined } }));
  roleWatcher.followRole();

  const append: Append = {
    kind: 'append',
    term: 1,
    prevIndex: 2,
    prevTerm: 1,
    last: 4,
    commit: 1,
    entries: [],
  };
  peerSender.send(2, append);
  read.shift()!(slice(3, 4));
  await new Promise((resolve) => setImmediate(resolve));
  t.equal(sent, 1);

  peerSender.send(2, append);
  Object.assign(core, { role: 'follower', term: 2, leader: 3 });
  roleWatcher.followRole();
  read.shift()!(slice(3, 4));
  await new Promise((resolve) => setImmediate(resolve));
  t.equal(sent, 1);
});

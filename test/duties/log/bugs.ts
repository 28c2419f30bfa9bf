import { bugsIn, type PlantedBug } from '../support/planted-bug.ts';

/** Bugs in the code that both stores share. */
export const logBugs: readonly PlantedBug[] = [
  ...bugsIn('sync', 'log/engine/log-engine', {
    'a write is reported before its sync': [
      'this.#writer.datasync(); this.#state.synced(',
      'this.#state.synced(',
    ],
    'a vote is reported before the vote file has it': [
      'this.#state.synced(this.#wholeUpTo());',
      'onDurable?.(); onDurable = undefined;',
    ],
  }),
  ...bugsIn('sync', 'log/segments/segment-writer', {
    'a new segment is not synced': ['this.#disk.datasync(file.fd);', ''],
    'the name of a new segment is not synced': ['this.#disk.syncDirectory(this.#directory);', ''],
  }),
  ...bugsIn('sync', 'log/recovery/vote-file', {
    'the vote file is not synced': ['this.#disk.datasync(this.#fd);', ''],
    'a vote in the same term is not stored twice': [' || vote !== this.#hardState.vote', ''],
  }),
  ...bugsIn('order', 'log/engine/log-scheduler', {
    'an offer overtakes queued writes': [
      "this.#queue.push({ kind: 'repair'",
      "this.#queue.unshift({ kind: 'repair'",
    ],
    'the mark overtakes queued writes': [
      "this.#queue.push({ kind: 'quarantine'",
      "this.#queue.unshift({ kind: 'quarantine'",
    ],
    'a request runs between a write and its sync': [
      'if (this.#unsynced >= 0) return',
      'if (this.#unsynced >= 0 && this.#queue.length === 0) return',
    ],
  }),
  ...bugsIn('ack', 'log/engine/log-scheduler', {
    'an ack leaves before the sync': [
      'this.#ack = last.ack ?? null;',
      'this.#ack = last.ack ?? null; if (last.ack) sendAck(last.ack);',
    ],
    'an ack that was not sent is reported as sent': ['if (isSent) this.#acked', 'this.#acked'],
  }),
  ...bugsIn('recovery', 'log/engine/log-engine', {
    'the last block is not synced at a start': ['disk.datasync(fd);', ''],
    'the names of segments are not synced at a start': ['disk.syncDirectory(directory);', ''],
    'the vote file is not synced at a start': ['this.#run(() => votes.settle(this.#damage === null));', ''],
  }),
  ...bugsIn('recovery', 'log/engine/open-log-files', {
    'an interrupted installation is not completed': ['finishInstall(engine, snapshots.latest);', ';'],
  }),
  ...bugsIn('mark', 'log/engine/log-engine', {
    'a damaged log is replaced without a mark': ['this.#state.doubt(this.#damage.reason);', ''],
  }),
  ...bugsIn('mark', 'log/recovery/vote-file', {
    'the mark is not stored': [
      'this.#quarantine = reason; this.store(lastBlock);',
      'this.#quarantine = reason;',
    ],
  }),
  ...bugsIn('mark', 'log/engine/log-rebuilder', {
    'a log with lost entries reports its end': ["? 'votes' : 'entries'", "? 'votes' : 'votes'"],
    'a log without its vote file reports a certain end': ["? 'votes' : 'entries'", "? 'none' : 'entries'"],
  }),
  ...bugsIn('repair', 'log/engine/log-rebuilder', {
    'a log is rebuilt before its term is stored': [' || last.term > engine.hardState.term', ''],
    'a log is rebuilt up to an earlier bound': [' || last.term !== this.#end.term', ''],
  }),
  ...bugsIn('repair', 'log/repair/rewrite-log', {
    'the rebuilt log is not synced': ['disk.datasync(fd);', ''],
  }),
  ...bugsIn('snapshot file', 'log/snapshots/snapshot-files', {
    'the name of a snapshot is not synced': ['this.#disk.syncDirectory(this.#directory);', ''],
    'the names of page files are not synced': ['if (pages.length > 0) this.#disk', 'if (false) this.#disk'],
    'the digest is not compared': ['digest !== expectedDigest', 'false'],
  }),
  ...bugsIn('snapshot file', 'log/engine/log-engine', {
    'compaction drops one entry too many': [
      'Math.min(through, lastIndex)',
      'Math.min(through + 1, lastIndex)',
    ],
  }),
];

/** Bugs in the code that the simulator replaces. Each costs a traced process. */
export const threadBugs: readonly PlantedBug[] = [
  ...bugsIn('sync', 'log/disk/node-disk', {
    'segments are opened without O_DSYNC': ['(syncs ? O_DSYNC : 0)', '0'],
    'the length of a file is not synced': ['if (file.writtenBytes <= file.durableBytes) return;', 'return;'],
  }),
  ...bugsIn('sync', 'log/thread/thread-messages', {
    'a vote does not reach the log thread': ['vote: message[5]!', 'vote: 0'],
  }),
  ...bugsIn('order', 'log/thread/log-worker', {
    'the thread answers an offer when it arrives': [
      'this.#repair(message.id, () => this.#rebuilder.offer(message.range));',
      "this.#send({ kind: 'answer', id: message.id, result: this.#rebuilder.offer(message.range) });",
    ],
  }),
  ...bugsIn('ack', 'log/thread/thread-ring', {
    'every durable write counts as acknowledged': ['ACKED, acked | 0', 'ACKED, ticket | 0'],
  }),
  ...bugsIn('mark', 'log/thread/thread-log-store', {
    'the mark is confirmed before the thread has it': [
      "await this.#request((id) => ({ kind: 'quarantine', id, reason }));",
      "setImmediate(() => this.#post({ kind: 'quarantine', id: 0, reason }));",
    ],
  }),
];

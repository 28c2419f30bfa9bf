import { bugsIn, type PlantedBug } from '../support/planted-bug.ts';

/** Bugs in the driver: durability that is reported early, wrong facts, and missing guards between steps. */
export const driverBugs: readonly PlantedBug[] = [
  ...bugsIn('start', 'node/start/bootstrap', {
    'the vote is forgotten': [
      '...usable(log.recovery),',
      '...usable(log.recovery), hardState: { ...log.recovery.hardState, vote: 0 },',
    ],
    'the configurations in the log are forgotten': [
      '...usable(log.recovery),',
      '...usable(log.recovery), configs: [],',
    ],
  }),
  ...bugsIn('tickets', 'node/9-turns/driver', {
    'a report counts for all queued writes': [
      'this.core.durable(ticket, acked);',
      'this.core.durable(this.core.state.nextTicket - 1, acked);',
    ],
    'an ack counts as sent': ['this.core.durable(ticket, acked);', 'this.core.durable(ticket, ticket);'],
  }),
  ...bugsIn('tickets', 'node/9-turns/turn', {
    'a write counts when it is queued': [
      'records.write(persist, log, channel);',
      'records.write(persist, log, channel); this.#driver.core.durable(persist.ticket);',
    ],
    'an ack goes to the wrong node': ['(persist.ack.to)', '(2)'],
  }),
  ...bugsIn('tickets', 'node/9-turns/peer-events', {
    'the log is not polled before a refetch': ["if (message.kind === 'refetch') log.poll();", ''],
  }),
  ...bugsIn('records', 'node/9-turns/append-outbox', {
    'a read from an earlier term is sent': ['generation === this.#generation && slice', 'slice'],
    'the rest of an append keeps its first term': ['prevIndex: last, prevTerm }', 'prevIndex: last }'],
  }),
  ...bugsIn('records', 'node/9-turns/peer-events', {
    'records are replaced before their clients are answered': ['roleWatcher.followRole();', ''],
  }),
  ...bugsIn('records', 'node/2-batch-writes/record-buffer', {
    'memory is reused during its write': [
      'recordArena.drained(this.durableTicket,',
      'recordArena.drained(Infinity,',
    ],
  }),
  ...bugsIn('records', 'node/2-batch-writes/slab-arena', {
    'memory is reused while a socket reads it': [" || sockets === 'reading'", ''],
  }),
  ...bugsIn('records', 'node/2-batch-writes/entry-cache', {
    'a send is not recorded': ['if (end === null) return;', 'return;'],
  }),
  ...bugsIn('records', 'node/3-apply-writes/apply/applier', {
    'uncommitted entries are read ahead': ['Math.min(to, cache.first - 1)', 'cache.first - 1'],
  }),
  ...bugsIn('identity', 'node/0-base/peers/peer-registry', {
    'a peer is not remembered': ['this.#options.memory.remember(other.from, other.incarnation);', ''],
    'an uncommitted removal counts': ['=== true && this.#options.isCommitted()', '=== true'],
  }),
  ...bugsIn('identity', 'node/start/bootstrap', {
    'an evicted node votes': ['core.enterQuarantine({ nonce: runtime.random() + 1 });', ''],
  }),
  ...bugsIn('configuration', 'node/4-serve-requests/members/config-change', {
    'a change is based on any configuration': [
      'core.proposeConfig(target, expectedIndex)',
      'core.proposeConfig(target, core.configIndex)',
    ],
    'a change is reported before its commit': ['configIndex <= commitIndex &&', ''],
  }),
  ...bugsIn('commit record', 'node/9-turns/peer-events', {
    'the recorded commit is ignored': ['log.recovery.committed', 'undefined'],
  }),
  ...bugsIn('commit record', 'node/7-repair/files/file-watch', {
    'a durable entry is recorded as committed': [
      'Math.min(core.commitIndex, core.durableIndex)',
      'core.durableIndex',
    ],
  }),
  ...bugsIn('amendment', 'node/7-repair/data/loss/amendments', {
    'an amendment counts before it is durable': [
      'Math.min(core.commitIndex, core.durableIndex)',
      'core.commitIndex',
    ],
  }),
  ...bugsIn('amendment', 'node/7-repair/data/loss/answered-commands', {
    'the answers of an earlier process are forgotten': ['command.index <= lastIndex ||', ''],
  }),
  ...bugsIn('progress', 'node/9-turns/peer-events', {
    'a new process of a peer is not probed': [
      "if (lane !== Lane.bulk && core.role === 'leader') core.peerLost(peer);",
      '',
    ],
  }),
  ...bugsIn('progress', 'node/9-turns/turn', {
    'a stall is not reported': ['core.stalled();', ''],
  }),
  ...bugsIn('read', 'node/9-turns/turn', {
    'a read does not wait for its index': ['reads.confirmed(token, index)', 'reads.confirmed(token, 0)'],
    'a read waits only for the commit': [
      'reads.serve(state, applier.applied);',
      'reads.serve(state, this.#driver.core.commitIndex);',
    ],
  }),
  ...bugsIn('read', 'node/4-serve-requests/reads/pending-reads', {
    'a query joins a group whose index has been requested': [
      'this.#append(this.#open,',
      'this.#append([...this.#asked.values()][0] ?? this.#open,',
    ],
  }),
  ...bugsIn('read', 'node/4-serve-requests/forwarding/forwarder', {
    'each process uses the same tokens': ['Math.max(1, runtime.random())', '1'],
  }),
  ...bugsIn('lease', 'node/4-serve-requests/reads/read-levels', {
    'every voter is taken to make a promise': ['factsOf(id)?.leaseMs ?? 0', 'factsOf(id)?.leaseMs || 1000'],
    'a lease is checked by the time of the last turn': [
      'return now < core.leaseUntil',
      'return core.state.nowMs < core.leaseUntil',
    ],
    'a lease survives a suspension': ['core.dropLease();', ''],
  }),
  ...bugsIn('lease', 'node/9-turns/peer-events', {
    'a promise counts from an old time': ["options.leaseReads && message.kind === 'heartbeat'", 'false'],
  }),
  ...bugsIn('lease', 'node/start/connect-peers', {
    'a node without leases announces a promise': ['resolved.leaseReads ?', 'true ?'],
  }),
  ...bugsIn('lanes', 'transport/tcp-transport', {
    'a replaced connection stays open': ['other.lane === hello.lane) other.destroy();', 'false);'],
  }),
  ...bugsIn('lanes', 'transport/lane-output', {
    'a socket is lent while frames wait': [' || this.#queue.bytes > 0', ''],
  }),
  ...bugsIn('quarantine', 'node/9-turns/append-outbox', {
    'lostLog takes another lane than acks': [" || message.kind === 'lostLog'", ''],
  }),
  ...bugsIn('quarantine', 'node/7-repair/log/quarantine-guard', {
    'the mark is cleared twice': ['if (this.#leaving) return;', ''],
    'the mark is not awaited': [
      'await log.setQuarantine(this.#reason);',
      'void log.setQuarantine(this.#reason);',
    ],
    'the removal of the mark is not awaited': [
      'await log.setQuarantine(null);',
      'void log.setQuarantine(null);',
    ],
  }),
  ...bugsIn('loss', 'node/7-repair/log/quarantine-guard', {
    'a later term in another file is ignored': ['reachedTerm: log.recovery.reachedTerm,', ''],
    'any loss counts as that of the vote file': ['log.recovery.lacksOnlyVotes === true && mayAsk', 'mayAsk'],
    'every end counts as exact': [
      'ending, lacksOnlyVotes',
      'ending: ending && { ...ending, isExact: true }, lacksOnlyVotes',
    ],
    'the core judges by the configuration of the snapshot': ['config: registry.config,', ''],
    'each loss has the same nonce': ['this.#deps.options.runtime.random() + 1', '1'],
  }),
  ...bugsIn('loss', 'node/start/bootstrap', {
    'the core starts with the readable part of a damaged log': [
      '...usable(log.recovery),',
      '...log.recovery,',
    ],
  }),
  ...bugsIn('members', 'node/7-repair/log/entry-queries', {
    'nodes that were only met are not asked': [', ...met]', ']'],
    'members in the damaged part are not asked': ['...(log.recovery.ending?.members ?? []),', ''],
    'only voters are asked': ['...members.map(({ id }) => id)', '...registry.config.voters'],
  }),
  ...bugsIn('members', 'node/7-repair/log/quarantine-guard', {
    'only connected members count': [
      'core.recover(logRepair.members)',
      'core.recover([...this.#deps.registry.connected])',
    ],
  }),
  ...bugsIn('reports', 'node/7-repair/log/entry-queries', {
    'an answer to an earlier process fits': ['this.#token ?? runtime.random()', 'this.#token ?? 0'],
    'an answer of another peer fits': ['asked?.peer !== from', 'asked === undefined'],
    'every reported end counts as certain': [
      'endReported(from, answer)',
      'endReported(from, { ...answer, isExact: true })',
    ],
    'a report has the term of the last entry': ['term: this.#deps.core.term', 'term: offer.end?.term ?? 0'],
  }),
  ...bugsIn('rebuild', 'node/7-repair/log/log-repair', {
    'an entry is guessed while a member is silent': [' && isRepeated', ''],
    'a turn interferes with a rebuild': [
      'if (this.#isOver || this.#isRunning) return;',
      'if (this.#isOver) return;',
    ],
    'a log is rebuilt up to its own end': ['end: this.#end }', 'end: log.recovery.ending }'],
    'an evicted node takes its rebuilt log': ['if (loop.stopped || registry.eviction !== null) return;', ''],
  }),
  ...bugsIn('rebuild', 'node/9-turns/peer-events', {
    'a deposed leader makes a node drop its damaged log': [
      'dropDamagedLog(message.term)',
      'dropDamagedLog(core.term)',
    ],
  }),
  ...bugsIn('adoption', 'node/7-repair/log/log-adoption', {
    'adopted entries are taken as those of a leader': ['core.adopt(message)', 'core.receive(2, message)'],
    'the term before an entry is guessed': [
      'term: copies.termBefore(next) }',
      'term: core.termAt(next.index - 1) }',
    ],
    'refused records are kept': ['if (first === 0) return;', ''],
  }),
  ...bugsIn('install', 'node/3-apply-writes/snapshots/snapshot-receiver', {
    'the term of the sender is not passed on': ['core.snapshotTraffic(from, leaderTerm);', ''],
    'a deposed leader starts a transfer': [' || leaderTerm < core.term', ''],
    'the log is applied past a snapshot that is being opened': [' && meta.index > applier.applied', ''],
    'the records after a snapshot are dropped': ['if (!keepsLog) cache.reset', 'cache.reset'],
    'a snapshot is replaced while it is opened': ['reader.snapshot.digest !== stored.digest ||', ''],
    'chunks of two senders are mixed': ['staging?.from !== from', 'staging === null'],
  }),
  ...bugsIn('install', 'node/0-base/holds/state-holds', {
    'entries are applied during an installation': ['(core.installing ? 0 : Infinity)', 'Infinity'],
  }),
  ...bugsIn('compaction', 'node/3-apply-writes/snapshots/snapshots', {
    'a snapshot is ahead of the log': ['if (index > core.durableIndex ||', 'if ('],
    'a snapshot is ahead of its term': [' || !core.hardStateDurable) return;', ') return;'],
  }),
  ...bugsIn('compaction', 'node/3-apply-writes/snapshots/log-compaction', {
    'entries after the snapshot are dropped': [
      'Math.min(snapshot.meta.index, core.commitIndex,',
      'Math.min(core.commitIndex,',
    ],
  }),
  ...bugsIn('rewind', 'node/3-apply-writes/snapshots/log-compaction', {
    'the log is compacted during a rewind': ['if (core.installing &&', 'if (false &&'],
  }),
  ...bugsIn('rewind', 'node/7-repair/data/pages/rewind', {
    'a node in quarantine rewinds': ['core.quarantined || index', 'index'],
  }),
  ...bugsIn('transfer', 'node/3-apply-writes/snapshots/snapshot-transfers', {
    'a chunk has the present term': [
      '{ leaderTerm: this.#term, index',
      '{ leaderTerm: this.#deps.core.term, index',
    ],
    'a transfer continues after its end': ['if (this.#transfers.get(peer) !== transfer) return;', ''],
  }),
];

// @shares-process
import t from '../../../support/tap.ts';
import { ByteWriter, readU32 } from '../../../../protocol/byte-writer.ts';
import { encodeCommand, frameFlags, frameRequestId } from '../../../../protocol/client/client-codec.ts';
import { encodeKeepAlive, encodeKeyedCommand } from '../../../protocol/support/request-frames.ts';
import { GIVE_BACK_KEY_PREFIX, INDEPENDENT, Status } from '../../../../protocol/constants.ts';
import { DECODED_SIZE, IS_DISPOSABLE } from '../../../../lib/machine/abilities.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';
import type { RequestRefusal } from '../../../../lib/node/0-base/holds/node-hold.ts';
import { dismiss, Replies, type Sink } from '../../../../lib/node/0-base/loop/replies.ts';
import { PeerReports } from '../../../../lib/node/1-sensors/peers/peer-reports.ts';
import { Admission, type AdmissionDeps } from '../../../../lib/node/4-serve-requests/writes/admission.ts';
import { DecodingLimit } from '../../../../lib/node/4-serve-requests/decoding-limit.ts';
import { Cause } from '../../../../lib/node/0-base/loop/cause.ts';

const BUSY: RequestRefusal = { status: Status.busy, message: 'on hold' };
const REFUSED: RequestRefusal = { status: Status.refused, message: 'not this command' };
/** The bodies of commands. The checks in these tests refuse `BAD`. */
const [GOOD, BAD] = [0, 1];
const refuseBad = (bytes: Uint8Array, start: number): RequestRefusal | null =>
  bytes[start] === GOOD ? null : REFUSED;

/** A command with this body, a bad command with this idempotency key, or a keep-alive. */
type Write = number | string | null;

function framesIn(bytes: Uint8Array, start: number, end: number): number[] {
  const offsets: number[] = [];
  for (let at = start; at < end; at += 4 + readU32(bytes, at)) offsets.push(at);
  return offsets;
}

/** An `Admission` on the leader of three nodes. It numbers requests from 1, and records where they go. */
class Rig {
  readonly id = 1;
  readonly core = {
    role: 'leader',
    leader: 1,
    term: 1,
    config: { voters: [1, 2, 3], outgoing: [], learners: [] },
  };
  readonly space = { isFullAt: () => false };
  readonly liveness = { isLive: () => true };
  readonly laggards = { isLate: () => false };
  /** Whether commands declare their order. */
  declaresOrder = false;
  readonly loop = { turns: 0, now: 0, stopped: false, wake: () => undefined, wakeFor: () => undefined };
  readonly options = { id: 1, electionTimeoutMs: 100, maxUncommittedBytes: 1000 };
  readonly connected = new Set([2]);
  readonly holds = new Holds();
  readonly replies = new Replies(1);
  readonly machine = {};
  decodingLimit = new DecodingLimit(this as never);
  readonly reads = { bytes: 0 };
  readonly quiescence = { end: () => undefined };
  readonly shortage = { current: null as object | null, cacheLimit: null as object | null };
  readonly baseline = { isClosed: false, obstacle: null as RequestRefusal | null };
  readonly activation = { isGated: false, activateFor: refuseBad };
  readonly state = {
    holds: { isEmpty: true },
    isOfOrderedSession: () => false,
    answerOfRepeat: (): object | undefined => undefined,
    isRepeat: (): boolean => false,
    digestOf: () => 0,
    answerOfKey: (): object | undefined => undefined,
  };
  readonly pipeline = { bytes: 0, batcher: { add: this.#record.bind(this, 'batch') } };
  readonly forwarder = {
    bytes: 0,
    forward: (to: number, bytes: Uint8Array, start: number, end: number) =>
      this.#record(`node ${to}`, bytes, start, end),
  };
  readonly failed = (error: Error): void => void this.#events.push(error.name);
  readonly sink: Sink = { out: new ByteWriter(), flush: () => undefined };
  readonly reports = new PeerReports();
  readonly admission = new Admission(this as unknown as AdmissionDeps);
  readonly #events: string[] = [];
  #requestId = 0;

  follow(leader: number): this {
    Object.assign(this.core, { role: 'follower', leader });
    return this;
  }

  announceStop(...ids: number[]): this {
    for (const id of ids) this.reports.record(id, { stopping: true, room: {} } as never);
    return this;
  }

  /** Submits one run, and returns `outcomes()`. */
  submit(...writes: Write[]): string[] {
    const run = new ByteWriter();
    for (const write of writes) {
      const id = ++this.#requestId;
      if (write === null) encodeKeepAlive(run, id, 1);
      else if (typeof write === 'string') encodeKeyedCommand(run, id, Buffer.from(write), Uint8Array.of(BAD));
      else encodeCommand(run, id, 1, id, 0, Uint8Array.of(write));
    }
    if (this.declaresOrder)
      for (const at of framesIn(run.buffer, 0, run.position)) run.buffer[at + 5] = INDEPENDENT;
    const from = this.sink.out.position;
    this.admission.submit(run.buffer, 0, run.position, this.sink);
    return this.outcomes(from);
  }

  /** Returns the runs that were passed on since the last call, followed by the answers. */
  outcomes(from = 0): string[] {
    const { buffer, position } = this.sink.out;
    for (const at of framesIn(buffer, from, position)) {
      const [status] = Object.entries(Status).find(([, value]) => value === frameFlags(buffer, at))!;
      this.#events.push(`${status}: ${frameRequestId(buffer, at)}`);
    }
    this.sink.out.clear();
    return this.#events.splice(0);
  }

  #record(target: string, bytes: Uint8Array, start: number, end: number): void {
    this.#events.push(
      `${target}: ${framesIn(bytes, start, end)
        .map((at) => frameRequestId(bytes, at))
        .join()}`,
    );
  }
}

t.test('a leader batches writes, a follower forwards them, and a stopped node refuses them', async (t) => {
  const rig = new Rig();
  t.strictSame(rig.submit(GOOD, BAD), ['batch: 1,2']);
  t.strictSame(rig.follow(2).submit(GOOD), ['node 2: 3'], 'even within the same turn');
  rig.loop.stopped = true;
  t.strictSame(rig.submit(GOOD), ['shuttingDown: 4']);
});

t.test('a hold refuses writes in every role, or only on the leader', async (t) => {
  for (const [check, onFollower] of [
    ['writeRefusal', 'busy: 2'],
    ['proposalRefusal', 'node 2: 2'],
  ] as const) {
    const rig = new Rig();
    rig.holds.register({ name: 'test', [check]: () => BUSY });
    t.strictSame(rig.submit(GOOD), ['busy: 1']);
    t.strictSame(rig.follow(2).submit(GOOD), [onFollower]);
  }
});

t.test('a leader that has admitted a write asks the holds again only after the next turn', async (t) => {
  const rig = new Rig();
  rig.submit(GOOD);
  rig.holds.register({ name: 'test', proposalRefusal: () => BUSY });
  t.strictSame(rig.submit(GOOD), ['batch: 2']);
  rig.loop.turns++;
  t.strictSame(rig.submit(GOOD), ['busy: 3']);
});

t.test('a refusal that would acknowledge the write stops the node instead', async (t) => {
  const rig = new Rig();
  rig.holds.register({ name: 'test', writeRefusal: () => ({ status: Status.ok, message: 'wrong' }) });
  t.strictSame(rig.submit(GOOD), ['InvariantError']);
});

t.test('a command check spares other commands, session frames and retries', async (t) => {
  const rig = new Rig();
  rig.holds.register({ name: 'test', commandCheck: () => refuseBad });
  t.strictSame(rig.submit(BAD, GOOD, null, BAD), ['batch: 2,3', 'refused: 1', 'refused: 4']);
  rig.state.isRepeat = () => true;
  t.strictSame(rig.submit(BAD), ['batch: 5']);
});

t.test('a command that is too large to decode is refused, unless it has already run', async (t) => {
  const rig = new Rig();
  Object.assign(rig.machine, { [DECODED_SIZE]: (bytes: Uint8Array, start: number) => bytes[start]! * 100 });
  rig.decodingLimit = new DecodingLimit(rig as never, 100);
  t.strictSame(rig.submit(GOOD), ['batch: 1']);
  t.strictSame(rig.submit(BAD, GOOD), ['batch: 3', 'refused: 2'], 'even within the same turn');
  rig.state.answerOfKey = () => ({ status: Status.ok, body: Uint8Array.of(0xc0) });
  t.strictSame(rig.submit('key'), ['ok: 4']);
  rig.state.isRepeat = () => true;
  t.strictSame(rig.submit(BAD), ['batch: 5']);
});

t.test('a command whose feature cannot be activated is refused', async (t) => {
  const rig = new Rig();
  rig.activation.isGated = true;
  t.strictSame(rig.submit(BAD, GOOD), ['batch: 2', 'refused: 1']);
});

t.test('a shortage refuses new data, but not a value that is given back', async (t) => {
  const rig = new Rig();
  const reserve = { takeOnTrust: () => true };
  rig.shortage.current = { of: 'disk', margin: 'wide', reserve, admitsUnclassified: () => false };
  t.strictSame(rig.submit(GOOD, 'key', `${GIVE_BACK_KEY_PREFIX}1`), [
    'batch: 3',
    'diskFull: 1',
    'diskFull: 2',
  ]);
});

t.test('a cache limit refuses only disposable writes', async (t) => {
  const rig = new Rig();
  rig.shortage.cacheLimit = { of: 'disk', roomBytes: 0 };
  t.strictSame(rig.submit(GOOD), ['batch: 1']);
  Object.assign(rig.machine, { [IS_DISPOSABLE]: () => 'The map is a cache', makesRoom: () => false });
  t.strictSame(rig.submit(GOOD), ['diskFull: 2']);
});

t.test('a keyed command that has already run gets its first answer instead of a refusal', async (t) => {
  const rig = new Rig();
  rig.holds.register({ name: 'test', commandCheck: () => refuseBad });
  rig.state.answerOfKey = () => ({ status: Status.ok, body: Uint8Array.of(1) });
  t.strictSame(rig.submit('key', BAD), ['ok: 1', 'refused: 2']);
  rig.sink.out.bytes(new Uint8Array(5 << 20));
  t.strictSame(rig.submit('key'), ['busy: 3'], 'unless too many answers are unsent');
});

t.test('writes wait for an election, and keep their order', async (t) => {
  const rig = new Rig().follow(0);
  t.strictSame(rig.submit(GOOD), []);
  t.strictSame(rig.follow(2).submit(GOOD), ['node 2: 1', 'node 2: 2']);
  rig.follow(0).submit(GOOD);
  dismiss(rig.sink);
  t.strictSame(rig.follow(2).submit(GOOD), ['node 2: 4'], 'a write whose client has left is dropped');
});

t.test('each write waits for two election timeouts from its own arrival', async (t) => {
  const rig = new Rig().follow(0);
  rig.submit(GOOD);
  rig.loop.now = 50;
  rig.submit(GOOD);
  rig.admission.expire(201);
  t.strictSame(rig.outcomes(), ['noLeader: 1']);
  rig.admission.expire(251);
  t.strictSame(rig.outcomes(), ['noLeader: 2']);
  t.equal(rig.admission.uncommittedBytes, 0);
});

t.test('a write does not wait if it was forwarded, or no leader can be elected', async (t) => {
  const causes: ((rig: Rig) => unknown)[] = [
    (rig) => Object.assign(rig.sink, { forwarded: true }),
    (rig) => rig.connected.clear(),
    (rig) => (rig.core.config.voters = []),
  ];
  for (const cause of causes) {
    const rig = new Rig().follow(0);
    cause(rig);
    t.strictSame(rig.submit(GOOD), ['noLeader: 1']);
  }
});

t.test('readers are resumed once there is room, unless they have cancelled', async (t) => {
  const { admission, pipeline } = new Rig();
  const calls: string[] = [];
  admission.onRoom(() => calls.push('immediate'));
  pipeline.bytes = 1001;
  admission.onRoom(() => {
    calls.push('first');
    cancel();
  });
  const cancel = admission.onRoom(() => calls.push('cancelled'));
  admission.turn();
  t.strictSame(calls, ['immediate']);
  pipeline.bytes = 1000;
  admission.turn();
  t.strictSame(calls, ['immediate', 'first']);
});

t.test('writes wait in order while the baseline is raised, but forwarded ones are refused', async (t) => {
  for (const [leader, way] of [
    [1, 'batch'],
    [2, 'node 2'],
  ] as const) {
    const rig = leader === 1 ? new Rig() : new Rig().follow(leader);
    rig.baseline.isClosed = true;
    t.strictSame([...rig.submit(GOOD), ...rig.submit(GOOD)], []);
    rig.baseline.isClosed = false;
    t.strictSame(rig.submit(GOOD), [`${way}: 1`, `${way}: 2`, `${way}: 3`]);
  }
  const rig = new Rig();
  rig.baseline.isClosed = true;
  Object.assign(rig.sink, { forwarded: true });
  t.strictSame(rig.submit(GOOD), ['busy: 1']);
});

t.test('the end of a turn passes on held writes, but only once they need not wait', async (t) => {
  const rig = new Rig().follow(0);
  const turnAt = (now: number): string[] => {
    rig.loop.now = now;
    rig.admission.turn();
    return rig.outcomes();
  };
  rig.submit(GOOD);
  t.strictSame(turnAt(50), [], 'without a leader');
  rig.follow(2).baseline.isClosed = true;
  t.strictSame(turnAt(100), [], 'below the baseline');
  rig.submit(GOOD);
  rig.admission.expire(201);
  t.strictSame(rig.outcomes(), ['busy: 1'], 'neither turns nor later writes prolong the wait');
  rig.baseline.isClosed = false;
  t.strictSame(turnAt(202), ['node 2: 2']);
});

t.test('the end of a write to the log wakes admission only while something waits there', async (t) => {
  const wakes = ({ admission }: Rig): boolean => (admission.wakesOn & Cause.log) !== 0;
  const [idle, held, saturated, contested] = [new Rig(), new Rig().follow(0), new Rig(), new Rig()];
  idle.submit(GOOD);
  held.submit(GOOD);
  saturated.pipeline.bytes = 1001;
  saturated.admission.onRoom(() => undefined);
  contested.state.holds.isEmpty = false;
  t.strictSame([idle, held, saturated, contested].map(wakes), [false, true, true, true]);
});

t.test('held writes are refused at once if only an operator can raise the baseline', async (t) => {
  const rig = new Rig();
  rig.holds.register({ name: 'baseline', writeRefusal: () => rig.baseline.obstacle });
  rig.baseline.isClosed = true;
  t.strictSame(rig.submit(GOOD), []);
  rig.baseline.obstacle = BUSY;
  rig.admission.turn();
  t.strictSame(rig.outcomes(), ['busy: 1']);
});

t.test('a refusal blames the baseline only if there is a leader that has not raised it', async (t) => {
  const rig = new Rig().follow(0);
  rig.baseline.isClosed = true;
  rig.submit(GOOD);
  rig.admission.expire(201);
  t.strictSame(rig.outcomes(), ['noLeader: 1']);
  rig.connected.clear();
  t.strictSame(rig.submit(GOOD), ['noLeader: 2'], 'no write waits unless a leader can be elected');

  const late = new Rig().follow(0);
  late.submit(GOOD);
  late.follow(2).admission.expire(201);
  t.strictSame(late.outcomes(), ['noLeader: 1'], 'the leader has come too late');
});

t.test('a fenced command enters the log only through the leader of its term', async (t) => {
  const rig = new Rig();
  Object.assign(rig.sink, { ifTerm: 1 });
  t.strictSame(rig.submit(GOOD), ['batch: 1']);
  rig.core.term = 2;
  t.strictSame(rig.submit(GOOD, null), ['batch: 3', 'refused: 2'], 'even within the same turn');
  rig.core.term = 1;
  t.strictSame(rig.follow(2).submit(GOOD), ['refused: 4']);
  rig.loop.stopped = true;
  t.strictSame(rig.submit(GOOD), ['shuttingDown: 5']);
});

t.test('beside a stop, a command that cannot commit is refused, unless that could reorder it', async (t) => {
  for (const [arrange, ofOlderClient] of [
    [(rig: Rig) => rig.announceStop(2, 3), ['batch: 1']],
    [(rig: Rig) => rig.follow(2).announceStop(2), ['node 2: 1']],
    [(rig: Rig) => rig.follow(0).announceStop(2), []],
  ] as const) {
    t.strictSame(arrange(new Rig()).submit(GOOD), ofOlderClient);
    t.strictSame(Object.assign(arrange(new Rig()), { declaresOrder: true }).submit(GOOD), ['noLeader: 1']);
  }
  const rig = Object.assign(new Rig().announceStop(2, 3), { declaresOrder: true });
  rig.state.answerOfRepeat = () => ({ status: Status.ok, body: Uint8Array.of(1) });
  t.strictSame(rig.submit(GOOD), ['ok: 1'], 'the retry of an executed pop gets its value');
});

t.test('without a stop, such a command is passed on', async (t) => {
  const rig = Object.assign(new Rig(), { declaresOrder: true });
  rig.activation.isGated = true;
  t.strictSame(rig.submit(GOOD, BAD), ['batch: 1', 'refused: 2']);
  t.strictSame(rig.follow(2).submit(GOOD), ['node 2: 3']);
  t.strictSame(rig.follow(0).submit(GOOD), []);
});

t.test('a leader that refuses a write ends its quiescence only if copies are missing', async (t) => {
  const rig = Object.assign(new Rig(), { declaresOrder: true });
  let ends = 0;
  Object.assign(rig.quiescence, { end: () => ends++ });
  rig.activation.isGated = true;
  t.strictSame([rig.submit(BAD), ends], [['refused: 1'], 0]);
  t.strictSame([rig.announceStop(2, 3).submit(GOOD), ends], [['noLeader: 2'], 1]);
});

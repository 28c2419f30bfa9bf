import { ByteWriter, copyOf } from '../../../../../protocol/byte-writer.ts';
import { Status } from '../../../../../protocol/constants.ts';
import { MergedKind, MergedOp } from '../../../../../lib/data/crdts/operations.ts';
import { decodeValue, encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { CrdtData, type CrdtOptions, replicaId } from '../../../../../lib/data/crdts/state/index.ts';

let starts = 0;

/** One node's merged data with its disk: what a test needs to play several nodes. */
export class MergedPeer {
  readonly id: number;
  data: CrdtData;
  timeMs = 1_800_000_000_000;
  /** Everything that changed the data since the snapshot. */
  journal: Uint8Array[] = [];
  snapshot: Uint8Array[] = [];
  readonly #options: Omit<CrdtOptions, 'replica'>;

  constructor(id: number, options: Omit<CrdtOptions, 'replica'> = {}) {
    this.id = id;
    this.#options = options;
    this.data = this.#fresh();
  }

  /** Executes a command, and returns its status, its answer and the change. */
  try(...command: unknown[]): { status: number; value: unknown; change: Uint8Array } {
    const bytes = encodeValue(command);
    const answer = new ByteWriter();
    const changes = new ByteWriter();
    const status = this.data.apply(bytes, 0, bytes.length, this.timeMs, answer, changes);
    const change = copyOf(changes.buffer, 0, changes.position);
    if (change.length > 0) this.journal.push(change);
    return { status, value: decodeValue(answer.buffer, 0, answer.position), change };
  }

  /** Executes commands that arrive together, and returns what they change. */
  turn(commands: readonly (readonly unknown[])[]): Uint8Array {
    const changes = new ByteWriter();
    for (const command of commands) {
      const bytes = encodeValue(command);
      this.data.apply(bytes, 0, bytes.length, this.timeMs, new ByteWriter(), changes);
    }
    const change = changes.take();
    if (change.length > 0) this.journal.push(change);
    return change;
  }

  do(...command: unknown[]): unknown {
    const { status, value } = this.try(...command);
    if (status !== Status.ok) throw new Error(`status ${status}: ${String(value)}`);
    return value;
  }

  ask(...query: unknown[]): unknown {
    const bytes = encodeValue(query);
    const answer = new ByteWriter();
    const status = this.data.query(bytes, 0, bytes.length, answer);
    if (status !== Status.ok && status !== Status.notFound) throw new Error(`status ${status}`);
    return decodeValue(answer.buffer, 0, answer.position);
  }

  /** Takes in records of another node. Returns the request that follows. */
  receive(records: Uint8Array): Uint8Array | null {
    const { changed, next } = this.data.receive(records);
    if (changed) this.journal.push(copyOf(records));
    return next;
  }

  decide(number: number, decision: Uint8Array): void {
    const record = this.data.decide(number, decision);
    if (record !== null) this.journal.push(record);
  }

  step(): Uint8Array {
    const changes = new ByteWriter();
    while (this.data.step(changes));
    const change = copyOf(changes.buffer, 0, changes.position);
    if (change.length > 0) this.journal.push(change);
    return change;
  }

  /** Writes a snapshot, and begins a new journal. */
  save(): void {
    const view = this.data.save();
    this.snapshot = [...view.chunks()].map((chunk) => copyOf(chunk));
    view.release();
    this.journal = [];
  }

  /** Starts again, as another replica, from what is on the disk. */
  async restart(from: Pick<MergedPeer, 'snapshot' | 'journal'> = this): Promise<void> {
    const { snapshot, journal } = from;
    this.data = this.#fresh();
    this.snapshot = [...snapshot];
    this.journal = [...journal];
    if (snapshot.length > 0) await this.data.load(stream(snapshot));
    for (const records of journal) this.data.receive(records);
  }

  /** Everything that clients can see. */
  get content(): unknown {
    const list = (kind: number): unknown => this.ask(MergedOp.names, kind, null, null, 10_000);
    const names = (kind: number): string[] =>
      (list(kind) as [boolean, [string, number][]])[1].map(([name]) => name);
    return {
      counters: list(MergedKind.counter),
      sets: names(MergedKind.set).map((name) => [name, this.ask(MergedOp.setValues, name)]),
      maps: names(MergedKind.map).map((name) => [name, this.ask(MergedOp.mapEntries, name)]),
    };
  }

  #fresh(): CrdtData {
    const random = new Uint8Array(12);
    new DataView(random.buffer).setUint32(0, ++starts);
    return new CrdtData({ ...this.#options, replica: replicaId(this.id, random) });
  }
}

async function* stream(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

/** `to` asks `from` until it lacks nothing. Returns the number of answers. */
export function pull(to: MergedPeer, from: MergedPeer, maxBytes: number = 64 * 1024): number {
  let request: Uint8Array | null = to.data.syncRequest();
  for (let answers = 0; ; answers++) {
    const answer: Uint8Array | null = request === null ? null : from.data.answer(request, maxBytes);
    if (answer === null) return answers;
    if (answers > 2000) throw new Error('The answers do not end.');
    request = to.receive(answer);
  }
}

/** All ask all, until nobody lacks anything. */
export function meet(peers: readonly MergedPeer[], maxBytes?: number): void {
  const pairs = peers.flatMap((to) => peers.filter((from) => from !== to).map((from) => ({ to, from })));
  for (
    let rounds = 0;
    pairs.some(({ to, from }) => from.data.compare(to.data.syncRequest()).lacks);
    rounds++
  ) {
    if (rounds > 40) throw new Error('The nodes do not come to rest.');
    for (const { to, from } of pairs) pull(to, from, maxBytes);
  }
}

import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { ChunkReader, damaged, ownedChunks } from '../../bytes/chunk-reader.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { KEY_RETENTION_LEVEL, SKIPPED_REVISIONS_LEVEL } from '../engine-levels.ts';
import { ENGINE_LEVEL, engineFeature, engineLevelIn } from '../features.ts';
import type { KeyedAnswers, KeysView } from './keys/keyed-answers.ts';
import { readKeys, writeKeys } from './keys/keys-snapshot.ts';
import { readNumberedKeys, writeNumberedKeys } from './keys/numbered-keys.ts';
import type { LiveView } from '../shared/live-views.ts';
import { releaseViews } from '../shared/release-views.ts';
import { NO_REFUSALS, type Refusals, unionOf } from './refusals.ts';
import { NEVER_RESTORED, type Restored } from './restoration.ts';
import { FieldReader, readSession } from './session-codec.ts';
import { SessionTable } from './session-table.ts';
import type { Session } from './session.ts';
import { encodeRevisionRanges, readRevisionRanges, type RevisionRange } from './skipped-revisions.ts';
import { blocksOf, readBlocks, readRecord, writeBlocks } from '../shared/snapshot-stream.ts';
import type { SnapshotView, StateMachine } from '../state-machine.ts';
import type { TimerPause } from '../timer-pauses.ts';
import { borrowChunks } from '../shared/snapshot-chunks.ts';

/**
 * A whole snapshot, which is divided into the blocks described in `snapshot-stream.ts`:
 * ```
 * | record: head | record: skipped revisions | record: session … | idempotency keys … | the machine's own bytes … |
 * record: | bytes u32 | … |
 * head:   | "CWST" | format u32 | appliedIndex u64 | timeMs u64 | sessions u64 | nextSession u64 | useOrder u64 |
 *         | keyed u64 | nextKeyed u64 | answersHash u32 | machine version u32 | nameBytes u8 | machine name … |
 * ```
 * Format 2 is used as soon as a feature is active. Its head continues with `| revision u64 | features u8 |` and `|
 * nameBytes u8 | name … |` for each feature. Format 3 is that of a cluster that was restored, and adds
 * `| idFloor u64 | restoredRevision u64 | pending u8 |`. Format 4 adds `| pauses u32 |` to that, and
 * `| offset u32 | untilMs u64 |` for each, while timers stand still for lost data.
 * Format 5 adds `| forgottenIndex u64 | refusals u32 |`, and `| index u64 | offset u32 |` for each.
 * Format 6 adds `| ranges u32 |` for each pause, and `| owner u32 | key | before |` for each range. These two are
 * `| bytes u32 | … |`, and an empty `before` is the end. Format 7 is that of a snapshot by reference, and adds
 * `| bytes u32 | … |` for `RecordAges`.
 *
 * The engine's level among the features decides the format of the keys: `keys/keys-snapshot.ts` or `keys/numbered-keys.ts`.
 * It also decides whether the record of `skipped-revisions.ts` exists.
 */
const MAGIC = 0x54535743;
const FORMAT = 1;
const FORMAT_WITH_FEATURES = 2;
const FORMAT_RESTORED = 3;
const FORMAT_PAUSED = 4;
const FORMAT_REFUSALS = 5;
const FORMAT_NARROW_PAUSES = 6;
const FORMAT_AGES = 7;
/** The head can be large, because a restore may add a refusal for each second of a month. */
const MAX_HEAD_BYTES = 32 << 20;
/** Far above what the limits allow for one session; a longer record is damage. */
const MAX_RECORD_BYTES = 1 << 30;
const PIECE_BYTES = 64 * 1024;

export interface StateHead {
  readonly machine: string;
  readonly version: number;
  readonly appliedIndex: number;
  readonly timeMs: number;
  readonly answersHash: number;
  readonly revision: number;
  readonly features: readonly string[];
  readonly restored?: Restored;
  readonly skippedRevisions?: readonly RevisionRange[];
  readonly pauses?: readonly TimerPause[];
  readonly refusals?: Refusals;
  readonly ages?: Uint8Array | undefined;
}

/** The head also says how many records follow, and how the tables continue their numbers. */
interface StoredHead extends StateHead {
  readonly sessions: number;
  readonly nextSession: number;
  readonly useOrder: number;
  readonly keyed: number;
  readonly nextKeyed: number;
}

export class StateSnapshot implements SnapshotView {
  readonly #head: Uint8Array;
  readonly #skippedRevisions: Uint8Array | null;
  readonly #sessions: LiveView<Session, Uint8Array>;
  readonly #keyed: KeysView;
  readonly #writeKeys: typeof writeKeys;
  readonly #machine: SnapshotView;

  constructor(head: StateHead, sessions: SessionTable, keyed: KeyedAnswers, machine: SnapshotView) {
    this.#head = encodeHead({
      ...head,
      sessions: sessions.count,
      nextSession: sessions.nextId,
      useOrder: sessions.useOrder,
      keyed: keyed.count,
      nextKeyed: keyed.nextId,
    });
    this.#skippedRevisions = listsSkippedRevisions(head)
      ? encodeRevisionRanges(head.skippedRevisions ?? [])
      : null;
    this.#sessions = sessions.view();
    this.#keyed = keyed.view();
    this.#writeKeys = hasNumberedKeys(head) ? writeNumberedKeys : writeKeys;
    this.#machine = machine;
  }

  get bytesAtOnce(): number {
    return this.#machine.bytesAtOnce ?? 0;
  }

  chunks(): Iterable<Uint8Array> {
    return writeBlocks(this.#pieces());
  }

  release(): unknown {
    return releaseViews([this.#sessions, this.#keyed, this.#machine]);
  }

  *#pieces(): Generator<Uint8Array, void, undefined> {
    yield this.#head;
    const out = new ByteWriter(PIECE_BYTES);
    if (this.#skippedRevisions !== null) out.u32(this.#skippedRevisions.length).bytes(this.#skippedRevisions);
    for (const session of this.#sessions.read()) {
      out.u32(session.length).bytes(session);
      if (out.position >= PIECE_BYTES) yield flush(out);
    }
    if (out.position > 0) yield flush(out);
    yield* this.#writeKeys(this.#keyed);
    yield* borrowChunks(this.#machine);
  }
}

function encodeHead(head: StoredHead): Uint8Array {
  const name = Buffer.from(head.machine, 'utf8');
  const out = new ByteWriter(1024);
  const { features, restored = NEVER_RESTORED, pauses = [], refusals = NO_REFUSALS } = head;
  const isRestored = restored.idFloor > 0 || restored.pending > 0;
  const usual = isRestored ? FORMAT_RESTORED : features.length === 0 ? FORMAT : FORMAT_WITH_FEATURES;
  const ofLoss = refusals.commands.length > 0 ? FORMAT_REFUSALS : pauses.length > 0 ? FORMAT_PAUSED : usual;
  const ofState = pauses.some(({ ranges }) => ranges !== undefined) ? FORMAT_NARROW_PAUSES : ofLoss;
  const format = head.ages === undefined ? ofState : FORMAT_AGES;
  out.u32(0).u32(MAGIC).u32(format).u64(head.appliedIndex).u64(head.timeMs);
  out.u64(head.sessions).u64(head.nextSession).u64(head.useOrder).u64(head.keyed).u64(head.nextKeyed);
  out.u32(head.answersHash).u32(head.version).u8(name.length).bytes(name);
  if (format !== FORMAT) out.u64(head.revision).u8(features.length);
  for (const feature of features) {
    const bytes = Buffer.from(feature, 'utf8');
    out.u8(bytes.length).bytes(bytes);
  }
  if (format >= FORMAT_RESTORED)
    out.u64(restored.idFloor).u64(restored.restoredRevision).u8(restored.pending);
  if (format >= FORMAT_PAUSED) out.u32(pauses.length);
  for (const { offset, untilMs } of pauses) out.u32(offset).u64(untilMs);
  if (format >= FORMAT_REFUSALS) out.u64(refusals.forgottenIndex).u32(refusals.commands.length);
  for (const { index, offset } of refusals.commands) out.u64(index).u32(offset);
  for (const { ranges = [] } of format >= FORMAT_NARROW_PAUSES ? pauses : []) {
    out.u32(ranges.length);
    for (const { owner, key, before } of ranges) {
      out.u32(owner);
      for (const bytes of [key, before ?? new Uint8Array(0)]) out.u32(bytes.length).bytes(bytes);
    }
  }
  if (head.ages !== undefined) out.u32(head.ages.length).bytes(head.ages);
  out.patchU32(0, out.position - 4);
  return out.take();
}

/** Yields a snapshot whose state will refuse `commands` when it comes to their entries. */
export function withRefusals(
  chunks: AsyncIterable<Uint8Array>,
  commands: readonly LoggedCommand[],
): AsyncGenerator<Uint8Array, void, undefined> {
  async function* pieces(): AsyncGenerator<Uint8Array> {
    const reader = new ChunkReader(readBlocks(chunks));
    try {
      const { refusals = NO_REFUSALS, ...head } = await readHead(reader);
      yield encodeHead({
        ...head,
        refusals: { ...refusals, commands: unionOf(refusals.commands, commands) },
      });
      yield* rest(reader);
    } finally {
      await reader.close();
    }
  }
  return blocksOf(pieces());
}

/** Returns the written bytes, which are valid until the next write. */
function flush(out: ByteWriter): Uint8Array {
  const piece = out.buffer.subarray(0, out.position);
  out.clear();
  return piece;
}

/**
 * Reads a snapshot and restores `machine` from its part. `onMachine` is called before the machine receives anything:
 * after that, any failure leaves the machine in an unknown state.
 */
export async function readState(
  chunks: AsyncIterable<Uint8Array>,
  machine: StateMachine,
  pager: Pager | null,
  onMachine: () => void,
): Promise<{ head: StateHead; sessions: SessionTable; keyed: KeyedAnswers }> {
  const reader = new ChunkReader(readBlocks(chunks));
  try {
    const head = await readHead(reader);
    mustFit(head, machine);
    const skippedRevisions = listsSkippedRevisions(head)
      ? readRevisionRanges(await readFields(reader, MAX_HEAD_BYTES))
      : [];
    const sessions = await readSessions(reader, head, pager);
    const keyed = await readKeyed(reader, head, pager);
    onMachine();
    await restoreMachine(machine, ownedChunks(rest(reader)), head);
    if (!(await reader.atEnd())) throw damaged("the state machine's restore() left bytes unread");
    return { head: { ...head, skippedRevisions }, sessions, keyed };
  } catch (error) {
    if (CordwoodError.is(error)) throw error;
    const reason = messageOf(error);
    throw new CordwoodError('SNAPSHOT_DAMAGED', `The snapshot cannot be restored: ${reason}`, {
      cause: error,
    });
  } finally {
    await reader.close();
  }
}

/**
 * Restores the machine. An error of its own is the machine's fault, because the checksums of its input have been
 * verified.
 */
async function restoreMachine(
  machine: StateMachine,
  chunks: AsyncIterable<Uint8Array>,
  { features, version }: StateHead,
): Promise<void> {
  let method = 'restoreFeatures';
  try {
    machine.restoreFeatures?.(features);
    method = 'restore';
    await machine.restore(chunks, version);
  } catch (cause) {
    if (CordwoodError.is(cause)) throw cause;
    const reason = `machine "${machine.name}" threw in ${method}: ${String(cause)}`;
    throw new CordwoodError('MACHINE_FAILED', reason, { cause });
  }
}

function fromLaterVersion(what: string): CordwoodError {
  return new CordwoodError(
    'INCOMPATIBLE_VERSION',
    `The snapshot uses ${what}, which needs a later version of Cordwood. Upgrade this program to the version that wrote it.`,
  );
}

/** Called before any content is read, because the content of a later version would look damaged. */
function mustFit(head: StateHead, { name, version, oldestVersion = version }: StateMachine): void {
  const level = engineLevelIn(head.features);
  if (level > ENGINE_LEVEL) throw fromLaterVersion(engineFeature(level));
  if (head.machine === name && head.version <= version && head.version >= oldestVersion) return;
  const known = oldestVersion === version ? `version ${version}` : `versions ${oldestVersion} to ${version}`;
  throw new CordwoodError(
    'INCOMPATIBLE_VERSION',
    `The snapshot was written by machine "${head.machine}" version ${head.version}, but this node supports ` +
      `"${name}" ${known}. ${
        head.machine === name && head.version < oldestVersion
          ? `Start the node with the code that wrote it, or with later code whose oldestVersion is at most ${head.version}.`
          : 'Start the node with the code that wrote it, or with later code.'
      }`,
  );
}

/** Describes the state in a snapshot. */
export interface StateDescription {
  readonly machine: string;
  readonly version: number;
  readonly appliedIndex: number;
  /** The cluster's clock. */
  readonly timeMs: number;
  readonly sessions: number;
  /** Number of idempotency keys whose answers are kept. */
  readonly keys: number;
}

/**
 * Reads the state in `chunks` to its end, verifies each of its checksums, and describes it, whichever machine it
 * belongs to. Throws `SNAPSHOT_DAMAGED`.
 */
export async function describeState(chunks: AsyncIterable<Uint8Array>): Promise<StateDescription> {
  const reader = new ChunkReader(readBlocks(chunks));
  try {
    const { machine, version, appliedIndex, timeMs, sessions, keyed } = await readHead(reader);
    while (!(await reader.atEnd())) reader.at = reader.end;
    return { machine, version, appliedIndex, timeMs, sessions, keys: keyed };
  } finally {
    await reader.close();
  }
}

/** Reads the next record. Its fields are valid until the reader continues. */
async function readFields(reader: ChunkReader, maxBytes: number): Promise<FieldReader> {
  const { start, end } = await readRecord(reader, maxBytes);
  return new FieldReader(reader.buffer, start, end);
}

/** @throws CordwoodError `SNAPSHOT_DAMAGED`, `INCOMPATIBLE_VERSION` */
async function readHead(reader: ChunkReader): Promise<StoredHead> {
  const fields = await readFields(reader, MAX_HEAD_BYTES);
  if (fields.u32() !== MAGIC) throw damaged('it does not begin with a snapshot header');
  const format = fields.u32();
  // The checksum of the head has been verified.
  if (format > FORMAT_AGES) throw fromLaterVersion(`format ${format}`);
  if (format < FORMAT) throw damaged(`format ${format} is unknown`);
  const numbers = {
    appliedIndex: fields.u64(),
    timeMs: fields.u64(),
    sessions: fields.u64(),
    nextSession: fields.u64(),
    useOrder: fields.u64(),
    keyed: fields.u64(),
    nextKeyed: fields.u64(),
    answersHash: fields.u32(),
    version: fields.u32(),
  };
  const name = (): string => fields.bytes(fields.u8()).toString('utf8');
  const machine = name();
  const counts = format >= FORMAT_WITH_FEATURES;
  const revision = counts ? fields.u64() : 0;
  const features = counts ? Array.from({ length: fields.u8() }, name) : [];
  const restored =
    format >= FORMAT_RESTORED
      ? { idFloor: fields.u64(), restoredRevision: fields.u64(), pending: fields.u8() }
      : NEVER_RESTORED;
  const pauses: TimerPause[] = [];
  for (let left = format >= FORMAT_PAUSED ? fields.u32() : 0; left > 0; left--)
    pauses.push({ offset: fields.u32(), untilMs: fields.u64() });
  const refusals = format >= FORMAT_REFUSALS ? readRefusals(fields) : NO_REFUSALS;
  if (format >= FORMAT_NARROW_PAUSES)
    for (const [i, pause] of pauses.entries()) pauses[i] = withRanges(pause, fields);
  const ages = format >= FORMAT_AGES ? Buffer.from(fields.bytes(fields.u32())) : undefined;
  fields.done();
  return { ...numbers, machine, revision, features, restored, pauses, refusals, ages };
}

function withRanges(pause: TimerPause, fields: FieldReader): TimerPause {
  const bytes = (): Buffer => Buffer.from(fields.bytes(fields.u32()));
  const ranges = Array.from({ length: fields.u32() }, () => {
    const [owner, key, before] = [fields.u32(), bytes(), bytes()];
    return { owner, key, before: before.length === 0 ? null : before };
  });
  return ranges.length === 0 ? pause : { ...pause, ranges };
}

function readRefusals(fields: FieldReader): Refusals {
  const forgottenIndex = fields.u64();
  const commands: LoggedCommand[] = [];
  for (let left = fields.u32(); left > 0; left--)
    commands.push({ index: fields.u64(), offset: fields.u32() });
  return { commands, forgottenIndex };
}

async function readSessions(
  reader: ChunkReader,
  head: StoredHead,
  pager: Pager | null,
): Promise<SessionTable> {
  const { sessions: count, nextSession: nextId, useOrder } = head;
  const table = new SessionTable();
  table.pool.pageTo(pager);
  let bodyBytes = 0;
  const sessions: Session[] = [];
  const ids = new Set<number>();
  for (let i = 0; i < count; i++) {
    const session = readSession(await readFields(reader, MAX_RECORD_BYTES), 0);
    if (session.id >= nextId || ids.has(session.id) || session.useOrder > useOrder) {
      throw damaged('a session ID is invalid or duplicated');
    }
    ids.add(session.id);
    sessions.push(session);
    table.parkIfMany(session, (bodyBytes += session.bodyBytes));
  }
  table.restore(sessions, nextId, useOrder);
  return table;
}

async function readKeyed(reader: ChunkReader, head: StoredHead, pager: Pager | null): Promise<KeyedAnswers> {
  const { keyed: count, nextKeyed: nextId } = head;
  const keyed = await (hasNumberedKeys(head)
    ? readNumberedKeys(reader, count, nextId, pager)
    : readKeys(reader, count, pager));
  keyed.nextId = nextId;
  return keyed;
}

function listsSkippedRevisions({ features }: StateHead): boolean {
  return engineLevelIn(features) >= SKIPPED_REVISIONS_LEVEL;
}

function hasNumberedKeys({ features }: StateHead): boolean {
  return engineLevelIn(features) < KEY_RETENTION_LEVEL;
}

/** Yields all bytes that the reader has not returned yet. Each piece is valid until the next one is requested. */
async function* rest(reader: ChunkReader): AsyncGenerator<Uint8Array, void, undefined> {
  while (!(await reader.atEnd())) {
    const { buffer, byteOffset } = reader.buffer;
    const piece = new Uint8Array(buffer, byteOffset + reader.at, reader.available);
    reader.at = reader.end;
    yield piece;
  }
}

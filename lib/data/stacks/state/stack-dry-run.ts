import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type CommandReader, type Slot, TOO_MANY_FIELDS } from '../../../bytes/command-reader.ts';
import { arrayLength, opOf, writeArrayHeader, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { refuseAtLimit } from '../../../machine/shared/limit-refusal.ts';
import { refuseWith, verdict } from '../../../machine/shared/refusals.ts';
import type { DryRun } from '../../../machine/state-machine.ts';
import { MAX_PEEKED_VALUES, MAX_RESULT_BYTES, StackOp } from '../operations.ts';
import { itemBytesOf, type SlabStack } from './slab-stack.ts';
import { checkBound, keptBy, pushedBy } from './stack-bounds.ts';
import { type DraftValue, StackDraft } from './stack-draft.ts';
import type { StackLimits } from './stack-limits.ts';
import { stackBytes, type StackTable } from './stack-table.ts';

/** What one `popMany` is sure to remove: its limit includes the header of its answer. */
const MAX_POPPED_BYTES = MAX_RESULT_BYTES - 8;

/** The stacks' share of one transaction. */
export class StackDryRun implements DryRun {
  readonly #table: StackTable;
  readonly #reader: CommandReader;
  readonly #limits: StackLimits;
  /** Whether `StackLevel.trim` is in force. Before that, a log must replay with the verdicts of the lower levels. */
  readonly #hasTrim: boolean;
  readonly #drafts = new Map<SlabStack | string, StackDraft>();
  #newStacks = 0;
  #pushedBytes = 0;
  #pops = 0;
  #poppedBytes = 0;

  constructor(table: StackTable, reader: CommandReader, limits: StackLimits, hasTrim: boolean) {
    this.#hasTrim = hasTrim;
    this.#table = table;
    this.#reader = reader;
    this.#limits = limits;
  }

  condition(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const reader = this.#reader;
    if (opOf(bytes, start, end) !== StackOp.expect) return null;
    if (!this.#hasTrim && arrayLength(bytes, start, end) > 4) return reader.refuse(out, TOO_MANY_FIELDS);
    if (reader.query(bytes, start, end) < 0) return reader.refuse(out);
    const stack = this.#find(reader.slot('name'));
    const [size, values] = [reader.slot('size'), reader.slot('values')];
    if (size.isGiven && size.number !== (stack?.size ?? 0)) return verdict(out, false);
    const depth = reader.slot('start').number;
    const stored = depth === 0 ? stack?.fromTop() : stack && valuesFrom(stack, depth);
    // No msgpack value is the beginning of another one, so the expected ones need not be taken apart.
    for (let at = values.start; at < values.end;) {
      const value = stored?.next().value;
      if (
        !value ||
        Buffer.compare(value, bytes.subarray(at, Math.min((at += value.length), values.end))) !== 0
      )
        return verdict(out, false);
    }
    return verdict(out, true);
  }

  change(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const reader = this.#reader;
    const op = opOf(bytes, start, end);
    const isPush = op === StackOp.push || op === StackOp.pushMany;
    const isNew = op === StackOp.trim || op === StackOp.clear || op === StackOp.move;
    if (!isPush && op !== StackOp.pop && op !== StackOp.popMany && !(isNew && this.#hasTrim)) return null;
    if (reader.command(bytes, start, end) < 0) return reader.refuse(out);
    // The limits of later pushes count on the stacks that exist now.
    if (!isPush && op !== StackOp.clear && reader.slot('dropsEmpty').isGiven) return null;
    const draft = this.#draftOf(reader.slot('name'));
    if (isPush) return this.#push(draft, op, bytes, out);
    if (op === StackOp.move) return this.#move(draft, out);
    if (!isNew) return this.#pop(draft, op === StackOp.pop ? 1 : reader.slot('count').number, out);
    draft.trim(keptBy(op, reader, draft.size));
    return Status.ok;
  }

  #push(draft: StackDraft, op: number, bytes: Uint8Array, out: ByteWriter): number {
    const reader = this.#reader;
    const { start, end } = reader.slot(op === StackOp.push ? 'value' : 'values');
    const count = pushedBy(op, reader);
    const status = checkBound(reader, draft.size + count, out);
    if (status !== Status.ok) return status;
    this.#pushedBytes += itemBytesOf(bytes, start, end);
    if (this.#hasTrim) draft.push({ bytes, start, end, count });
    draft.trim(reader.slot('maxSize').number || Infinity);
    return this.#checkLimits(draft, reader.slot('name'), out);
  }

  #move(draft: StackDraft, out: ByteWriter): number {
    this.#pops++;
    if (draft.size === 0 || !this.#isAnswerSmall) return this.#checkAnswer(out);
    // Each move repeats the value in the answer.
    const value: DraftValue = { length: draft.pop().length, isFree: false };
    this.#poppedBytes += value.length;
    const to = this.#reader.slot('to');
    const target = this.#draftOf(to);
    target.push(value);
    const status = this.#checkAnswer(out);
    return status !== Status.ok || target.exists ? status : this.#checkLimits(target, to, out);
  }

  #pop(draft: StackDraft, count: number, out: ByteWriter): number {
    this.#pops += count;
    const wanted = Math.min(count, draft.size);
    for (let i = 0, answerBytes = wanted > 15 ? 5 : 1; i < wanted && this.#isAnswerSmall; i++) {
      const value = draft.pop();
      if (!value.isFree) this.#poppedBytes += value.length;
      answerBytes += value.length;
      if (i === 0 || answerBytes <= MAX_RESULT_BYTES) continue;
      // `popMany` stops here.
      draft.push(value);
      break;
    }
    return this.#checkAnswer(out);
  }

  /** What is popped is part of the answer, which must stay small. */
  get #isAnswerSmall(): boolean {
    return this.#pops <= MAX_PEEKED_VALUES && (this.#pops === 1 || this.#poppedBytes <= MAX_POPPED_BYTES);
  }

  #checkAnswer(out: ByteWriter): number {
    return this.#isAnswerSmall ? Status.ok : refuseWith(out, Status.limit, 'tooManyPops', MAX_PEEKED_VALUES);
  }

  /** Creates the stack if necessary. */
  #checkLimits(draft: StackDraft, name: Slot, out: ByteWriter): number {
    if (!draft.exists) {
      draft.exists = true;
      this.#newStacks++;
      this.#pushedBytes += stackBytes(name.end - name.start);
    }
    const { maxBytes, maxStacks } = this.#limits;
    if (this.#newStacks > 0 && this.#table.count + this.#newStacks > maxStacks)
      return overStacks(out, this.#limits);
    return this.#table.bytes + this.#pushedBytes > maxBytes ? overBytes(out, this.#limits) : Status.ok;
  }

  #draftOf(name: Slot): StackDraft {
    const stack = this.#find(name);
    const key = stack ?? name.text.toString('latin1');
    let draft = this.#drafts.get(key);
    if (draft === undefined) this.#drafts.set(key, (draft = new StackDraft(stack)));
    return draft;
  }

  #find({ bytes, start, end }: Slot): SlabStack | undefined {
    return this.#table.find(bytes, start, end);
  }
}

function* valuesFrom(stack: SlabStack, depth: number): Generator<Uint8Array, void, undefined> {
  const stream = stack.stream();
  let position = stream.positionAt(Math.min(depth, stack.size));
  while ((position = stream.itemBelow(position)) >= 0) yield stream.read(position, stream.valueBytes);
}

/** Writes `[size, values]`, with up to `count` values from the top, and no more than a transaction can pop. */
export function writePeek(
  stack: Pick<SlabStack, 'size' | 'fromTop'> | undefined,
  count: number,
  out: ByteWriter,
): number {
  const values: Uint8Array[] = [];
  let bytes = 0;
  for (const value of count === 0 ? [] : (stack?.fromTop() ?? [])) {
    bytes += value.length;
    if ((values.length > 0 && bytes > MAX_POPPED_BYTES) || values.push(value) === count) break;
  }
  writeArrayHeader(out, 2);
  writeUint(out, stack?.size ?? 0);
  writeArrayHeader(out, values.length);
  for (const value of values) out.bytes(value);
  return Status.ok;
}

export function overStacks(out: ByteWriter, { maxStacks }: StackLimits): number {
  return refuseAtLimit(out, 'stacks', maxStacks, 'stacks');
}

export function overBytes(out: ByteWriter, { maxBytes }: StackLimits): number {
  return refuseAtLimit(out, 'stacks', maxBytes, 'bytes');
}

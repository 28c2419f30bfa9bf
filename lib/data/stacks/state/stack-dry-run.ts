import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import type { CommandReader } from '../../../bytes/command-reader.ts';
import { opOf, writeArrayHeader, writeText, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { refuseWith, verdict } from '../../../machine/shared/refusals.ts';
import type { DryRun } from '../../../machine/state-machine.ts';
import { MAX_PEEKED_VALUES, MAX_RESULT_BYTES, StackOp } from '../operations.ts';
import { itemBytesOf, type SlabStack } from './slab-stack.ts';
import { stackBytes, type StackTable } from './stack-table.ts';

/** What one `popMany` is sure to remove: its limit includes the header of its answer. */
const MAX_POPPED_BYTES = MAX_RESULT_BYTES - 8;

/** The stacks' share of one transaction. */
export class StackDryRun implements DryRun {
  readonly #table: StackTable;
  readonly #reader: CommandReader;
  readonly #limits: { readonly maxBytes: number; readonly maxStacks: number };
  readonly #newStacks = new Set<string>();
  /** For each stack, the values that have not been counted as popped yet. */
  readonly #unpopped = new Map<SlabStack, Iterator<Uint8Array, void>>();
  #pushedBytes = 0;
  #pops = 0;
  #poppedBytes = 0;

  constructor(
    table: StackTable,
    reader: CommandReader,
    limits: { readonly maxBytes: number; readonly maxStacks: number },
  ) {
    this.#table = table;
    this.#reader = reader;
    this.#limits = limits;
  }

  condition(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const reader = this.#reader;
    if (opOf(bytes, start, end) !== StackOp.expect) return null;
    if (reader.query(bytes, start, end) < 0) return reader.refuse(out);
    const stack = this.#find();
    const [size, values] = [reader.slot('size'), reader.slot('values')];
    if (size.isGiven && size.number !== (stack?.size ?? 0)) return verdict(out, false);
    const stored = stack?.fromTop();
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
    if (!isPush && op !== StackOp.pop && op !== StackOp.popMany) return null;
    if (reader.command(bytes, start, end) < 0) return reader.refuse(out);
    // The limits of later pushes count on the stacks that exist now.
    if (!isPush && reader.slot('dropsEmpty').isGiven) return null;
    if (!isPush) return this.#pop(op === StackOp.pop ? 1 : reader.slot('count').number, out);
    const values = reader.slot(op === StackOp.push ? 'value' : 'values');
    this.#pushedBytes += itemBytesOf(bytes, values.start, values.end);
    const name = reader.slot('name').text;
    if (this.#find() === undefined && !this.#newStacks.has(name.toString('latin1'))) {
      this.#newStacks.add(name.toString('latin1'));
      this.#pushedBytes += stackBytes(name.length);
    }
    const { maxBytes, maxStacks } = this.#limits;
    const isTooMany = this.#newStacks.size > 0 && this.#table.count + this.#newStacks.size > maxStacks;
    return isTooMany || this.#table.bytes + this.#pushedBytes > maxBytes ? overLimit(out) : Status.ok;
  }

  /** What is popped is part of the answer, which must stay small. */
  #pop(count: number, out: ByteWriter): number {
    this.#pops += count;
    const stack = this.#find();
    if (stack !== undefined && !this.#unpopped.has(stack)) this.#unpopped.set(stack, stack.fromTop());
    const values = stack && this.#unpopped.get(stack);
    const isWithin = (): boolean =>
      this.#pops <= MAX_PEEKED_VALUES && (this.#pops === 1 || this.#poppedBytes <= MAX_POPPED_BYTES);
    for (let i = 0; i < count && isWithin(); i++) this.#poppedBytes += values?.next().value?.length ?? 0;
    return isWithin() ? Status.ok : refuseWith(out, Status.limit, 'tooManyPops', MAX_PEEKED_VALUES);
  }

  #find(): SlabStack | undefined {
    const { bytes, start, end } = this.#reader.slot('name');
    return this.#table.find(bytes, start, end);
  }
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

export function overLimit(out: ByteWriter): number {
  writeText(out, 'The stacks have reached their limit.');
  return Status.limit;
}

import { ByteWriter, copyOf, readU64 } from '../../../../protocol/byte-writer.ts';
import type { ContentRange } from '../../../../protocol/peer/peer-repair.ts';
import type { LostRange } from '../../../bytes/keyed/discard.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import { type Copied, type Place, type PoolContent, quotedText } from '../../../bytes/paging/pool-content.ts';
import type { Slab, SlabPool } from '../../../bytes/slab-pool.ts';
import type { SlabStack } from './slab-stack.ts';

/** What is needed of a `StackTable`. */
interface Stacks {
  readonly pool: SlabPool;
  byId(id: number): SlabStack | undefined;
  all(): Iterable<SlabStack>;
  nameOf(stack: SlabStack): Uint8Array;
}

/** The slabs of all stacks. Each stands for bytes of the stream of one, which is known by its id. */
export class StackContent implements PoolContent {
  readonly layout = 'stacks';
  readonly #stacks: Stacks;

  constructor(stacks: Stacks) {
    this.#stacks = stacks;
  }

  find(): null {
    return null;
  }

  rangeOf({ owner, span }: Place): LostRange {
    const position = (at: number): Uint8Array => new ByteWriter(8).u64(at).take();
    return { owner, key: position(span!.offset), before: position(span!.offset + span!.bytes) };
  }

  /** It reads nothing, and takes one step, so that no stack changes meanwhile. */
  *search(
    wanted: ReadonlySet<Slab>,
    found: (slab: Slab, place: Place) => void,
  ): Generator<void, boolean, undefined> {
    for (const stack of wanted.size === 0 ? [] : this.#stacks.all())
      for (const { slab, offset, bytes } of this.#spansOf(stack))
        if (wanted.has(slab)) {
          const key = copyOf(this.#stacks.nameOf(stack));
          found(slab, { owner: stack.id, key, before: null, span: { offset, bytes }, height: 0 });
        }
    yield;
    return true;
  }

  holds(slab: Slab, { owner, span }: Place): boolean {
    const own = this.#spansOf(this.#stacks.byId(owner)).find((each) => each.slab === slab);
    return own !== undefined && own.offset === span?.offset && own.bytes === span.bytes;
  }

  copy(range: ContentRange, out: ByteWriter): Copied {
    const stack = this.#stacks.byId(range.owner);
    if (stack === undefined || range.span === null) return { end: 'absent' };
    let from = range.span.offset;
    const end = from + range.span.bytes;
    if (stack.bytes < end) return { end: 'absent' };
    try {
      for (const { slab, offset, bytes } of this.#spansOf(stack)) {
        const count = Math.min(offset + bytes, end) - from;
        if (count <= 0) continue;
        out.bytes(this.#stacks.pool.bytesOf(slab, from - offset, count, true));
        from += count;
      }
      return { end: 'all' };
    } catch (error) {
      if (!(error instanceof UnreadablePage)) throw error;
      return {
        end: 'unreadable',
        rest: { ...range, span: { offset: from, bytes: end - from } },
        page: error.page,
      };
    }
  }

  refill(slab: Slab, { span }: Place, content: Uint8Array): boolean {
    if (content.length !== span?.bytes) return false;
    this.#stacks.pool.refill(slab, content);
    return true;
  }

  describe({ key, span }: Place): string {
    return `the bytes ${span!.offset} to ${span!.offset + span!.bytes} of the stack ${quotedText(key)}, counted from its bottom`;
  }

  #spansOf(stack: SlabStack | undefined): { slab: Slab; offset: number; bytes: number }[] {
    let end = 0;
    return (stack?.slabs() ?? []).map((slab) => {
      const offset = end;
      end = Math.min(offset + this.#stacks.pool.bytes(slab), stack!.bytes);
      return { slab, offset, bytes: end - offset };
    });
  }
}

/** Undoes `StackContent.rangeOf`. */
export function bytesOfRange({ key, before }: LostRange): [start: number, end: number] {
  return [readU64(key, 0), readU64(before!, 0)];
}

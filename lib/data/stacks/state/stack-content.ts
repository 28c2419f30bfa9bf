import { ByteWriter, copyOf, readU64 } from '../../../../protocol/byte-writer.ts';
import type { ContentRange } from '../../../../protocol/peer/peer-repair.ts';
import type { LostRange } from '../../../bytes/keyed/discard.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import { type Copied, type Place, type PoolContent, quotedText } from '../../../bytes/paging/pool-content.ts';
import type { Slab, SlabPool, SlabViews } from '../../../bytes/slab-pool.ts';
import type { SlabStack } from './slab-stack.ts';

/** What is needed of a `StackTable`. */
interface Stacks {
  readonly pool: SlabPool;
  readonly views: SlabViews;
  touch(stack: SlabStack): void;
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
    if (from < stack.bottom.floor || stack.bottom.floor + stack.bytes < end) return { end: 'absent' };
    try {
      for (const { slab, start, offset, bytes } of this.#spansOf(stack)) {
        const count = Math.min(offset + bytes, end) - from;
        if (count <= 0) continue;
        out.bytes(this.#stacks.pool.bytesOf(slab, from - start, count, true));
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

  refill(slab: Slab, { owner, span }: Place, content: Uint8Array): boolean {
    if (content.length !== span?.bytes) return false;
    const { pool, views } = this.#stacks;
    const stack = this.#stacks.byId(owner);
    const trimmedBytes = span.offset === stack?.bottom.floor ? span.offset - stack.bottom.start : 0;
    if (trimmedBytes === 0) pool.refill(slab, content);
    else if (views.anyOpen(0, stack!.mark)) {
      // A view from before the trim needs bytes that no peer has sent, so the slab must stay unreadable for it.
      this.#stacks.touch(stack!);
      stack!.replaceLowest(content);
    } else pool.refill(slab, Buffer.concat([new Uint8Array(trimmedBytes), content]));
    return true;
  }

  describe({ owner, key, span }: Place): string {
    const from = Math.max(0, span!.offset - (this.#stacks.byId(owner)?.bottom.floor ?? 0));
    return `the bytes ${from} to ${from + span!.bytes} of the stack ${quotedText(key)}, counted from its bottom`;
  }

  /** Returns the position of each slab, and the part of the stream that it holds. */
  #spansOf(stack: SlabStack | undefined): { slab: Slab; start: number; offset: number; bytes: number }[] {
    if (stack === undefined) return [];
    const { bottom, seams } = stack;
    return stack.slabs().map((slab, place) => {
      const { start } = seams[place - 1] ?? bottom;
      const offset = Math.max(start, bottom.floor);
      return { slab, start, offset, bytes: (seams[place]?.start ?? bottom.floor + stack.bytes) - offset };
    });
  }
}

/** Undoes `StackContent.rangeOf`. */
export function bytesOfRange({ key, before }: LostRange): [start: number, end: number] {
  return [readU64(key, 0), readU64(before!, 0)];
}

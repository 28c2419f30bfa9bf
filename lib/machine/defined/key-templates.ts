/**
 * The most keys to learn from one call. A call with more is a batch or a scan, whose keys seldom appear as
 * fields of its input.
 */
const MAX_KEYS = 8;
const MAX_FIELDS = 32;

/** What a template needs of a collection. */
export interface Prefetchable {
  prefetch(key: string): void;
}

/** Text, or a property of the input; null stands for the whole input. */
type Piece = string | { readonly field: string | null };

interface Template {
  readonly collection: Prefetchable;
  readonly pieces: readonly Piece[];
}

/**
 * Guesses the keys of a machine's calls from their inputs, so that their pages can be prefetched. Only the
 * machine's own code knows the keys, and it must not run twice. However, most keys are built from the input,
 * as in `user:${input.id}`. So one call of each name is watched, and later calls are assumed to build their
 * keys in the same way. A wrong guess costs one read.
 */
export class KeyTemplates {
  /** Whether a call is to be watched. It is never true on a node whose data is in memory. */
  isLearning = false;
  readonly #byCall = new Map<string, Template[]>();
  readonly #toWatch = new Set<string>();

  /**
   * Prefetches the keys that a call will probably use. One call of each prefetched group is watched again,
   * which corrects a wrong guess.
   */
  prefetch(call: string, input: unknown): void {
    this.#toWatch.add(call);
    this.isLearning = true;
    for (const { collection, pieces } of this.#byCall.get(call) ?? []) {
      const texts = pieces.map((piece) => (typeof piece === 'string' ? piece : textAt(input, piece.field)));
      if (!texts.includes(null)) collection.prefetch(texts.join(''));
    }
  }

  /** Called before a call runs. Returns the function that must be told its keys; null if it is not watched. */
  watch(call: string, input: unknown): ((collection: Prefetchable, key: string) => void) | null {
    if (!this.#toWatch.delete(call)) return null;
    this.isLearning = this.#toWatch.size > 0;
    // The call may change its input.
    const fields = fieldsOf(input);
    const templates: Template[] = [];
    const seen: (readonly [Prefetchable, string])[] = [];
    this.#byCall.set(call, templates);
    return (collection, key) => {
      if (seen.length === MAX_KEYS || seen.some(([where, what]) => where === collection && what === key))
        return;
      seen.push([collection, key]);
      const pieces = piecesOf(key, fields);
      if (pieces.some((piece) => typeof piece !== 'string')) templates.push({ collection, pieces });
    };
  }
}

type Field = readonly [name: string | null, text: string];

/** Returns the texts and numbers of an input, the longest first: an amount of 1 also occurs in the id 4711. */
function fieldsOf(input: unknown): Field[] {
  const isObject = typeof input === 'object' && input !== null && !ArrayBuffer.isView(input);
  return (isObject ? Object.keys(input).slice(0, MAX_FIELDS) : [null])
    .map((name): Field => [name, textAt(input, name) ?? ''])
    .filter(([, text]) => text !== '')
    .sort(([, a], [, b]) => b.length - a.length);
}

function textAt(input: unknown, field: string | null): string | null {
  const value = field === null ? input : (input as Record<string, unknown> | null | undefined)?.[field];
  return typeof value === 'string' || typeof value === 'number' ? String(value) : null;
}

function piecesOf(key: string, fields: readonly Field[]): Piece[] {
  for (const [i, [field, text]] of fields.entries()) {
    const at = key.indexOf(text);
    if (at < 0) continue;
    const others = fields.slice(i + 1);
    return [
      ...piecesOf(key.slice(0, at), others),
      { field },
      ...piecesOf(key.slice(at + text.length), others),
    ];
  }
  return key === '' ? [] : [key];
}

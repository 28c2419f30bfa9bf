/** One entry of a user's `only`: something that it may do. */
export interface Grant {
  /** The name of a data type or of a part of `definePart`, or `commands` for those of `defineMachine`. */
  readonly kind?: string;
  /** In place of `kind` and `operations`: all that a usual task needs, such as `worker`. */
  readonly role?: string;
  /** At most one of these. Default: all names. */
  readonly name?: string;
  readonly prefix?: string;
  /** Default: all. */
  readonly operations?: readonly string[];
}

/**
 * Caches the last comparison, because after a reload every connection of a user compares the same two lists.
 */
const compared = new WeakMap<
  readonly Grant[],
  { readonly before: WeakRef<readonly Grant[]>; readonly allows: boolean }
>();

/** Whether `after` allows all that `before` did, as far as a comparison of single entries shows. Undefined is everything. */
export function allowsAllOf(
  after: readonly Grant[] | undefined,
  before: readonly Grant[] | undefined,
): boolean {
  if (after === undefined || after === before) return true;
  if (before === undefined) return false;
  const known = compared.get(after);
  if (known?.before.deref() === before) return known.allows;
  const keyOf = ({ kind, role }: Grant, reach: string): string => `${kind ?? ''}\0${role ?? ''}\0${reach}`;
  const byReach = new Map<string, Grant[]>();
  for (const grant of after)
    listIn(
      byReach,
      keyOf(grant, grant.name === undefined ? `*${grant.prefix ?? ''}` : `=${grant.name}`),
    ).push(grant);
  const lengths = [...new Set(after.map(({ prefix = '' }) => prefix.length))];
  const allows = before.every((grant) => {
    const { name, prefix = '', operations } = grant;
    const reaches = lengths.map((length) => `*${(name ?? prefix).slice(0, length)}`);
    return [...reaches, ...(name === undefined ? [] : [`=${name}`])].some((reach) =>
      byReach
        .get(keyOf(grant, reach))
        ?.some(
          (wide) =>
            wide.operations === undefined ||
            operations?.every((one) => wide.operations!.includes(one)) === true,
        ),
    );
  });
  compared.set(after, { before: new WeakRef(before), allows });
  return allows;
}

/** Returns the list of a key, which is added if it is missing. */
export function listIn<Key, Item>(lists: Map<Key, Item[]>, key: Key): Item[] {
  let list = lists.get(key);
  if (list === undefined) lists.set(key, (list = []));
  return list;
}

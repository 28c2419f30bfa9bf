import type { Operation, Table } from '../../protocol/operations/operation.ts';
import type { Grant } from './grants.ts';

/** What a role needs of one data type. Several data types may contribute to the same role. */
export interface Role {
  /** Chooses its operations from the table, for one of `names`. What they include comes with them. */
  readonly needs: (operation: Operation, pattern: string) => boolean;
  /** The names that it uses, where `{}` is the name in the entry and a final `*` stands for any rest. Default: that name. */
  readonly names?: readonly string[];
}

/** The part of a `DataType` that roles need. It is declared here because that file imports this one. */
interface DataType {
  readonly name: string;
  readonly table?: Table | undefined;
  readonly roles?: Readonly<Record<string, Role>> | undefined;
}

/** The role that every data type has. */
export const READ_ONLY = 'read-only';

/** Returns the roles that these data types offer. */
export function roleNames(types: readonly DataType[]): string[] {
  return [...new Set(types.flatMap(({ roles = {} }) => Object.keys(roles))), READ_ONLY];
}

/** Returns what an entry with a `role` stands for, in one data type with a table. */
export function grantsOfRole(
  { role, name, prefix }: Grant,
  { name: kind, roles = {}, table }: DataType,
): Grant[] {
  const own: Role | undefined =
    role === READ_ONLY
      ? { needs: ({ right }) => right === 'read' }
      : Object.hasOwn(roles, role!)
        ? roles[role!]
        : undefined;
  if (own === undefined || table === undefined) return [];
  return (own.names ?? ['{}']).map((pattern): Grant => {
    const operations = Object.values(table.operations)
      .filter((operation) => own.needs(operation, pattern))
      .map((operation) => operation.name);
    const [before, after] = pattern.split('{}') as [string, string];
    if (name === undefined) return { kind, operations, prefix: before + (prefix ?? '') };
    return after.endsWith('*')
      ? { kind, operations, prefix: before + name + after.slice(0, -1) }
      : { kind, operations, name: before + name + after };
  });
}

/** An entry with a role that would allow what a request has lacked. */
export interface RoleAdvice {
  readonly grant: Grant;
  /** Whether the name is one that the role's helper makes up, so that more of its requests will be refused. */
  readonly isOfHelper: boolean;
}

/**
 * Returns the role for an entry that is lacking; null if there is none.
 * @param isReader whether the user only reads. To look at a workflow, it must not be told to become its worker.
 */
export function roleFor(lacking: Grant, types: readonly DataType[], isReader: boolean): RoleAdvice | null {
  const { roles = {}, table } = types.find(({ name }) => name === lacking.kind) ?? {};
  const [wanted] = lacking.operations ?? [];
  const text = lacking.name ?? lacking.prefix ?? '';
  const covers = ({ name, variants = {}, includes = [] }: Operation): boolean =>
    wanted === undefined || [name, ...Object.keys(variants), ...includes].includes(wanted);
  if (isReader && Object.values(table?.operations ?? {}).some((one) => one.right === 'read' && covers(one))) {
    const names = text === '' ? {} : lacking.name === undefined ? { prefix: text } : { name: text };
    return { grant: { role: READ_ONLY, ...names }, isOfHelper: false };
  }
  let best: { readonly role: string; readonly name: string } | undefined;
  for (const [role, { needs, names = ['{}'] }] of Object.entries(roles)) {
    for (const pattern of names) {
      if (!Object.values(table?.operations ?? {}).some((one) => needs(one, pattern) && covers(one))) continue;
      const name = nameIn(text, pattern, lacking.name === undefined);
      // `workflow:a/upkeep` belongs to the workflow `a`, rather than to `a/upkeep` or to a plain worker.
      if (name !== '' && name.length < (best?.name.length ?? Infinity)) best = { role, name };
    }
  }
  return best === undefined ? null : { grant: best, isOfHelper: best.name !== text };
}

/** Returns what `{}` stands for where one of `Role.names` matches a text; empty if it does not. */
function nameIn(text: string, pattern: string, isPrefix: boolean): string {
  const [before, after] = pattern.split('{}') as [string, string];
  if (!text.startsWith(before)) return '';
  const rest = text.slice(before.length);
  if (after.endsWith('*')) return rest.slice(0, Math.max(0, rest.indexOf(after.slice(0, -1))));
  return !isPrefix && rest.endsWith(after) ? rest.slice(0, rest.length - after.length) : '';
}

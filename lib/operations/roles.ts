import type { Operation, Table } from '../../protocol/operations/operation.ts';
import type { Grant } from './grants.ts';

/** What a role needs of one data type. Several data types may contribute to the same role. */
export interface Role {
  /** Chooses its operations from the table. What they include comes with them. */
  readonly needs: (operation: Operation) => boolean;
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
  const operations = Object.values(table.operations)
    .filter(own.needs)
    .map((operation) => operation.name);
  return (own.names ?? ['{}']).map((pattern): Grant => {
    const [before, after] = pattern.split('{}') as [string, string];
    if (name === undefined) return { kind, operations, prefix: before + (prefix ?? '') };
    return after.endsWith('*')
      ? { kind, operations, prefix: before + name + after.slice(0, -1) }
      : { kind, operations, name: before + name + after };
  });
}

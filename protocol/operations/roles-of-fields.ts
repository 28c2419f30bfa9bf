import type { Field } from './fields.ts';
import type { Operation } from './operation.ts';

/** What a field holds: see `FieldDetails.names`. `prefix` is that of the names which an operation lists. */
export type Content = NonNullable<Field['names']> | 'prefix';

/** Returns what the fields of an operation hold; null if its table does not say where all its names are. */
export function rolesOf({ sends }: Operation): readonly Content[] | null {
  const isNamed = sends[0]?.name === 'name';
  const roles = sends.map(({ name, type, names }, i): Content | undefined => {
    if (names !== undefined) return names;
    if (isNamed ? i === 0 : name === 'prefix') return isNamed ? 'own' : 'prefix';
    return type === 'data' ? undefined : 'none';
  });
  return roles.includes(undefined) || roles.every((role) => role === 'none') ? null : (roles as Content[]);
}

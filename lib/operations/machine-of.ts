import { CordwoodError } from '../../protocol/errors.ts';
import { combine, type CombineOptions, type MachinePart } from '../machine/combined/combine.ts';
import { withFactory } from '../machine/factories.ts';
import type { StateMachine } from '../machine/state-machine.ts';
import type { DataType, PartOf } from './data-type.ts';

/** Makes the parts of data types for `combine`: each once, also if another one asks for it. */
export function partsOf(types: readonly DataType[]): MachinePart[] {
  const made = new Map<DataType, MachinePart>();
  const partOf = ((type: DataType): MachinePart => {
    if (!types.includes(type))
      throw new CordwoodError(
        'BAD_OPTION',
        `the state machine also needs the data type ${type.name}, because another data type depends on it`,
      );
    if (!made.has(type)) made.set(type, type.part!(partOf, types));
    return made.get(type)!;
  }) as PartOf;
  return types.filter(({ part }) => part !== undefined).map(partOf);
}

/** Makes a machine that holds these data types, and has `others` as further parts. */
export function machineOf(
  name: string,
  types: readonly DataType[],
  others: CombineOptions['parts'] = [],
): StateMachine {
  const base = types.find((type) => type.base !== undefined)?.base!();
  const machine = combine({ name, base, parts: [...partsOf(types), ...others] });
  return withFactory(machine, (remake) => machineOf(name, types, others.map(remake)), others);
}

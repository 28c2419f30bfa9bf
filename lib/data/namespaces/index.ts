import { SERVER_MACHINE } from '../../machine/holdings.ts';
import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { machineOf } from '../../operations/machine-of.ts';
import { callerSide } from './caller-side.ts';
import { describeNamespaces } from './metrics.ts';
import { NamespacePart } from './state/namespace-part.ts';

/** Each namespace has a machine of its own, with all other data types. */
export const namespaces: DataType<NamespacePart> = defineDataType({
  ...callerSide,
  part: (_, types) => {
    const others = types.filter((type) => type !== namespaces);
    return new NamespacePart(() => machineOf(SERVER_MACHINE, others));
  },
  metrics: describeNamespaces,
  panel: 'lib/data/namespaces/panel.js',
});

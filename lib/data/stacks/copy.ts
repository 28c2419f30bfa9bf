import { randomUUID } from 'node:crypto';
import { arrayLength } from '../../bytes/msgpack-in-place.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { Status } from '../../../protocol/constants.ts';
import {
  type CopySource,
  type DataCopy,
  type Deletion,
  type Elements,
  encoded,
  namesIn,
  runOn,
  tryOn,
} from '../../operations/data-copy.ts';
import { counted } from '../../util/text.ts';
import { StackOp, Stacks } from './operations.ts';
import { parseTakenName } from './worker-names.ts';

const AT_ONCE = 1000;

/** The values are pushed on top of what the cluster has. */
export const copy: DataCopy = {
  noun: 'stack',
  item: 'value',
  accumulates: "the backup's values are pushed on top of its current values",
  names: (source) => namesIn(source, Stacks.list),
  *steps(source, name, { as, onGap }) {
    yield { body: encoded(Stacks.create, { name: as }), items: 0 };
    // A stack can be read only from its top, so it is first reversed into a temporary stack of the source.
    const turned = randomUUID();
    let left = runOn(source, Stacks.size, { name })!['size'] as number;
    const turn = (): void => {
      // With gaps, values are popped singly: a `popMany` that reaches a gap would also lose the readable
      // values above the gap.
      for (const values of popAll(source, name, source.hasGaps ? 1 : AT_ONCE)) {
        runOn(source, Stacks.pushMany, { name: turned, values });
        left -= arrayLength(values, 0, values.length);
      }
    };
    if (unlessLost(turn) instanceof UnreadablePage) onGap(`the lowest ${counted(left, 'value')}`);
    for (const values of popAll(source, turned, AT_ONCE))
      yield {
        body: encoded(Stacks.pushMany, { name: as, values }),
        items: arrayLength(values, 0, values.length),
        adds: true,
      };
  },
  exists: async (client, name) => ((await tryOn(client, Stacks.size, { name }))?.['size'] ?? 0) !== 0,
  isThere: async (client, name) => (await tryOn(client, Stacks.size, { name })) !== null,
  remove: (client, name) => tryOn(client, Stacks.drop, { name }),
  destructive: [StackOp.drop, StackOp.clear, StackOp.trim],
  destructiveSteps: [StackOp.clear, StackOp.trim],
  deletionOf,
  count: (source, name) => runOn(source, Stacks.size, { name })!['size'] as number,
};

/** Yields msgpack arrays of values, from the top down. */
function* popAll(source: CopySource, name: string, count: number): Generator<Uint8Array> {
  for (;;) {
    const { status, body } = source.run(encoded(Stacks.popMany, { name, count }), 'write');
    if (status !== Status.ok || arrayLength(body, 0, body.length) <= 0) return;
    yield body;
  }
}

function deletionOf([op, given, count, , countsRemoved]: Elements): Deletion | null {
  const name = String(given);
  if (op === StackOp.trim) {
    // This trim is a worker's acknowledgement, which is as harmless as a pop, so it is not listed as a
    // deletion. Each has a different stack name, so even as routine deletions they would push the user's own
    // trims out of the list.
    if (count === 1 && countsRemoved === true && parseTakenName(name) !== null) return null;
    const whyFinal = 'values cannot be put back below the top of a stack';
    return {
      text: `trim ${name} ${countsRemoved === true ? 'by ' : ''}${String(count)}`,
      name,
      isRoutine: true,
      whyFinal,
    };
  }
  return {
    text: `${op === StackOp.clear ? 'clear' : 'drop'} ${name}`,
    name,
    keepsName: op === StackOp.clear,
    isChangedBy: ([other, from, to]) =>
      Object.values<unknown>(StackOp).includes(other) &&
      (from === name || (other === StackOp.move && to === name)),
  };
}

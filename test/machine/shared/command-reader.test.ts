import t from 'tap';
import { builtInMachine } from '../../../lib/machine/built-in.ts';
import { isSinceRelease2 } from '../../../lib/machine/features.ts';
import { OPERATIONS } from '../../../protocol/machines/tables.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

/** The commands of version 0.1.0, with the number of their fields. This list never grows. */
const FIRST_COMMANDS: Readonly<Record<number, number>> = {
  ...{ 1: 1, 2: 2, 3: 1, 4: 1, 5: 2, 6: 2, 20: 6, 21: 4, 22: 3, 40: 7, 41: 3, 42: 2, 60: 2, 61: 1 },
  ...{ 70: 4, 71: 3, 72: 2, 73: 3, 74: 4, 75: 4, 76: 4, 77: 3, 78: 3, 79: 2, 80: 4, 81: 2, 82: 1 },
};

t.test('every command and field that version 0.1.0 does not know waits for its feature', async (t) => {
  const machine = builtInMachine();
  for (const { op, right, sends, table, audit } of OPERATIONS) {
    if (op === undefined || right === 'read' || table.name === 'merged') continue;
    for (let count = 1; count <= sends.length; count++) {
      const command = encodeValue([op, ...Array<null>(count).fill(null)]);
      const waits = isSinceRelease2(machine.featureOf!(command, 0, command.length));
      t.equal(waits, count > (FIRST_COMMANDS[op] ?? 0), `${audit} with ${count} fields`);
    }
  }
});

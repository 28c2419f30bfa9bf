// @shares-process
import t from '../support/tap.ts';
import { Maps } from '../../lib/data/maps/operations.ts';
import { Queues } from '../../lib/data/queues/operations.ts';
import { requestOf } from '../../lib/operations/operation-request.ts';

await t.test('an empty or overlong selector is refused before it reaches the log', async (t) => {
  for (const [operation, field] of [
    [Maps.clear, 'prefix'],
    [Queues.discard, 'group'],
    [Queues.discard, 'reason'],
  ] as const) {
    const refusal = { code: 'MALFORMED', message: new RegExp(`^${field} must have 1 to \\d+ bytes`) };
    for (const text of ['', 'x'.repeat(5000)])
      t.throws(() => requestOf(operation, { name: 'n', [field]: text }), refusal);
    for (const fields of [{ name: 'n' }, { name: 'n', [field]: 'x' }])
      t.hasStrict(requestOf(operation, fields).fields, fields);
  }
});

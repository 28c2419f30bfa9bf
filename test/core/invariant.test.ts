// @shares-process
import t from '../support/tap.ts';
import { invariant } from '../../lib/core/invariant.ts';

t.test('an InvariantError names the broken invariant and contains the numbers', async (t) => {
  t.throws(() => invariant(false, 'COMMIT_BEYOND_LOG', '%, log ends at %', 7, 5), {
    name: 'InvariantError',
    code: 'COMMIT_BEYOND_LOG',
    message: 'COMMIT_BEYOND_LOG: 7, log ends at 5',
  });
  t.throws(() => invariant(false, 'LOG_RANGE', 'no snapshot'), { message: 'LOG_RANGE: no snapshot' });
});

t.test('an invariant that holds does not format its text', async (t) => {
  t.doesNotThrow(() => invariant(true, 'TICKET_ORDER', 'durable %, next is %', 1, 2));
});

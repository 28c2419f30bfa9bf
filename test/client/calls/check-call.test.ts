// @shares-process
import t from '../../support/tap.ts';
import { faultOfCall } from '../../../lib/client/calls/check-call.ts';

t.test('a misspelt option is refused, and an undefined one counts as left out', (t) => {
  const options = (given: object): object => given;
  t.match(faultOfCall(options({ idempotencykey: 'a' }), 1), {
    code: 'BAD_OPTION',
    message: /idempotencykey/,
  });
  t.equal(faultOfCall(options({ waitMs: undefined, signal: undefined }), 1), null);
  t.equal(faultOfCall(undefined, 1), null);
  t.end();
});

t.test('invalid times and signals are refused before the call is made', (t) => {
  t.match(faultOfCall({}, -1), { message: /timeoutMs/ });
  t.match(faultOfCall({}, NaN), { message: /timeoutMs/ });
  t.match(faultOfCall({ signal: new AbortController() as unknown as AbortSignal }, 1), {
    message: /AbortSignal/,
  });
  t.match(faultOfCall({ signal: AbortSignal.abort() }, 1), { code: 'ABORTED' });
  t.end();
});

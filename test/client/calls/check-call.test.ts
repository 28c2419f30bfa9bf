import t from 'tap';
import { faultOfCall } from '../../../lib/client/calls/check-call.ts';

t.test('a misspelt option is refused, and an undefined one counts as left out', (t) => {
  const options = (given: object): object => given;
  t.match(faultOfCall(options({ idempotencykey: 'a' }), 1, true), {
    code: 'BAD_OPTION',
    message: /idempotencykey/,
  });
  t.equal(faultOfCall(options({ waitMs: undefined, signal: undefined }), 1, true), null);
  t.equal(faultOfCall(undefined, 1, true), null);
  t.end();
});

t.test('invalid times and signals are refused before the call is made', (t) => {
  t.match(faultOfCall({}, -1, true), { message: /timeoutMs/ });
  t.match(faultOfCall({}, NaN, true), { message: /timeoutMs/ });
  t.match(faultOfCall({ signal: new AbortController() as unknown as AbortSignal }, 1, true), {
    message: /AbortSignal/,
  });
  t.match(faultOfCall({ signal: AbortSignal.abort() }, 1, true), { code: 'ABORTED' });
  t.end();
});

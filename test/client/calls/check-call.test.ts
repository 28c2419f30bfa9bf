// @shares-process
import t from '../../support/tap.ts';
import { faultOfCall } from '../../../lib/client/calls/check-call.ts';
import { Routes } from '../../../lib/client/calls/routes.ts';

const { command } = new Routes(true);

t.test('a misspelt option is refused, and an undefined one counts as left out', (t) => {
  const options = (given: object): object => given;
  t.match(faultOfCall(options({ idempotencykey: 'a' }), 1, command), {
    code: 'BAD_OPTION',
    message: /idempotencykey/,
  });
  t.equal(faultOfCall(options({ waitMs: undefined, signal: undefined }), 1, command), null);
  t.equal(faultOfCall(undefined, 1, command), null);
  t.end();
});

t.test('invalid times and signals are refused before the call is made', (t) => {
  t.match(faultOfCall({}, -1, command), { message: /timeoutMs/ });
  t.match(faultOfCall({}, NaN, command), { message: /timeoutMs/ });
  t.match(faultOfCall({ signal: new AbortController() as unknown as AbortSignal }, 1, command), {
    message: /AbortSignal/,
  });
  t.match(faultOfCall({ signal: AbortSignal.abort() }, 1, command), { code: 'ABORTED' });
  t.end();
});

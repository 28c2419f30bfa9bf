// @shares-process
import t from '../support/tap.ts';
import { dialFault, faultText, noAnswer } from '../../lib/transport/dial-fault.ts';

const error = (code: string, address?: string): Error => Object.assign(new Error(code), { code, address });

t.test('a failed dial reports the address and the error', async (t) => {
  const place = { host: 'w1', port: 5 };
  const cases: [Error | null, string][] = [
    [error('ECONNREFUSED', '127.0.1.1'), 'w1:5 (127.0.1.1): ECONNREFUSED, nothing listens there'],
    [error('ENOTFOUND'), 'w1:5: ENOTFOUND, host name not found'],
    [noAnswer(), 'w1:5: ETIMEDOUT, no answer'],
    [null, 'w1:5: ECONNRESET, connection reset by peer'],
    [error('EODD'), 'w1:5: EODD'],
    [
      new AggregateError([error('ENETUNREACH', '::2'), error('ECONNREFUSED', '10.0.0.1')]),
      'w1:5 (::2, 10.0.0.1): ECONNREFUSED, nothing listens there',
    ],
  ];
  for (const [cause, text] of cases) t.equal(faultText(dialFault(place, cause)), text);
  t.equal(faultText(dialFault({ host: '::1', port: 5 }, error('EPIPE', '::1'))), '[::1]:5: EPIPE');
});

// @shares-process
import t from '../support/tap.ts';
import { pack, unpack } from '../../lib/built-in/thread/crossing.ts';
import { isOutage } from '../../lib/client/outage.ts';
import { copyOfError } from '../../lib/client/retry.ts';
import { CordwoodError, ErrorCodes } from '../../protocol/errors.ts';
import { markRetryable, withFault } from '../../protocol/transient.ts';

const fullQueue = (): CordwoodError => withFault('passing', new CordwoodError('LIMIT', 'full'));
const slowJob = (): CordwoodError => withFault('program', new CordwoodError('TIMEOUT', 'too slow'));

t.test('the codes of an outage are transient, and no others', async (t) => {
  t.strictSame(ErrorCodes.filter((code) => new CordwoodError(code, '').transient).sort(), [
    ...['BUSY', 'CONNECTION_LOST', 'DISK_FULL', 'MEMORY_FULL', 'NOT_LEADER', 'NO_LEADER'],
    ...['OUTCOME_UNKNOWN', 'SESSION_EXPIRED', 'SESSION_FULL', 'SHUTTING_DOWN', 'TIMEOUT'],
  ]);
  t.equal(new CordwoodError('BAD_OPTION', '').transient, false, 'although it has another prototype');
});

t.test('what is known about the cause overrides the code, for programs and workers alike', async (t) => {
  const wrapped = (code: 'LIMIT' | 'JOB_FAILED') => new CordwoodError(code, 'more', { cause: fullQueue() });
  const cases: [string, CordwoodError, boolean][] = [
    ['a full queue', fullQueue(), true],
    ['a slow job', slowJob(), false],
    ['a total limit', new CordwoodError('LIMIT', 'The maps have reached their limit.'), true],
    ['a full queue, in other words', wrapped('LIMIT'), true],
    ['another error with that cause', wrapped('JOB_FAILED'), false],
    ['more jobs than ever fit', withFault('program', wrapped('LIMIT')), false],
  ];
  for (const [name, error, expected] of cases)
    t.strictSame([error.transient, isOutage(error)], [expected, expected], name);
});

t.test('a refused login is transient only while the token is being changed', async (t) => {
  const error = new CordwoodError('UNAUTHENTICATED', '');
  t.equal(copyOfError(error).transient, false);
  markRetryable(error);
  t.strictSame([error.transient, copyOfError(error).transient], [true, true]);
});

t.test('it crosses threads', async (t) => {
  const cross = (error: Error): unknown => unpack(structuredClone(pack(error, () => 0)), () => () => {});
  t.has(cross(fullQueue()), { code: 'LIMIT', transient: true });
  t.has(cross(slowJob()), { code: 'TIMEOUT', transient: false });
});

t.test('a worker understands an error of a copy of the package that lacks the property', async (t) => {
  const error = new CordwoodError('NO_LEADER', '');
  Reflect.deleteProperty(error, 'transient');
  t.ok(isOutage(error));
});

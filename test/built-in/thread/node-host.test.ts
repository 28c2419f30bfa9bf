// @shares-process
import { MessageChannel } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { hostNode } from '../../../lib/built-in/thread/node-host.ts';
import type { NodeSide } from '../../../lib/built-in/thread/sides.ts';
import { ThreadLink } from '../../../lib/built-in/thread/thread-link.ts';
import { optionsForThread } from '../../../lib/built-in/thread/thread-options.ts';
import type { BackupSettings } from '../../../lib/backup/backup-settings.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { until } from '../../support/until.ts';

t.test('options, log lines and errors cross between the threads, and lines are bounded', async (t) => {
  const { port1, port2 } = new MessageChannel();
  t.teardown(() => port1.close());
  const blocking = { port: port1, bell: new Int32Array(1) };
  const circle: Record<string, unknown> = {};
  circle['self'] = circle;
  const startNode = async (given: object): Promise<never> => {
    const { logger, tls, backupTo } = given as NodeOptions;
    t.strictSame(tls!.key, Buffer.from('key'));
    t.match(await (backupTo as BackupSettings).credentials!(), { accessKeyId: 'id' });
    for (let i = 0; i < 10_005; i++) logger!.info(i === 0 ? circle : {}, 'line');
    const cause = Object.assign(new RangeError('inner'), { code: 'EIO' });
    throw new CordwoodError('LOG_FAILED', 'outer', { outcome: 'unknown', cause });
  };
  const memory = { table: new Int32Array(2), row: 0 };
  hostNode({ port: port2, blocking, memory }, { startNode, startServer: startNode });

  const lines: object[] = [];
  const log = (fields: object): void => void lines.push(fields);
  const { options } = optionsForThread({
    logger: { debug: log, info: log, warn: log, error: log },
    tls: { key: Buffer.from('key') },
    backupTo: { url: 's3://bucket', credentials: () => ({ accessKeyId: 'id', secretAccessKey: 'secret' }) },
  });
  const starting = new ThreadLink<NodeSide>(port1, blocking, {}).call('start', options);
  const error: unknown = await starting.catch((thrown: unknown) => thrown);
  t.ok(CordwoodError.is(error) && error.cause instanceof RangeError);
  t.match(error, { code: 'LOG_FAILED', message: 'outer', outcome: 'unknown', cause: { code: 'EIO' } });
  await until('the warning', () => lines.length > 10_000);
  t.strictSame([lines[0], lines.length, lines.at(-1)], [{ self: '[Circular]' }, 10_001, { dropped: 5 }]);
});

import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { Readable } from 'node:stream';
import t from '../../support/tap.ts';
import type { CopySource } from '../../../lib/operations/data-copy.ts';
import { readLines } from '../../../lib/restore/export/read-lines.ts';
import { Spool } from '../../../lib/restore/export/spool.ts';
import { STATE_LINES } from '../../../lib/restore/export/state-lines.ts';
import { Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

t.test('an export fails if it finds another number of values than the stack has', async (t) => {
  for (const values of [
    [1, 2],
    [1, 2, 3, 4],
  ]) {
    const answers = [3, values, []];
    const run: CopySource['run'] = () => ({ status: Status.ok, body: encodeValue(answers.shift()) });
    const source = { parts: [], hasGaps: false, run, timeMs: 0, nowMs: 0 };
    t.throws(() => [...STATE_LINES.stack(source, 's', (what) => t.fail(what))], {
      message: new RegExp(`has 3 values, but the export found ${values.length}`),
    });
  }
});

t.test('a full temporary directory is not blamed on a line', async (t) => {
  const spool = new Spool<string>();
  const add = (): void => {
    const { restore } = t.capture(fs, 'writeFileSync', () => {
      throw Object.assign(new Error('ENOSPC: no space left on device, write'), {
        code: 'ENOSPC',
        syscall: 'write',
      });
    });
    syncBuiltinESMExports();
    try {
      spool.add('x'.repeat(1 << 20));
    } finally {
      restore();
      syncBuiltinESMExports();
      spool.close();
    }
  };
  await t.rejects(readLines(Readable.from([Buffer.from('{"type":"stack","name":"s","value":1}')]), add), {
    code: 'DISK_FULL',
    message: /^the temporary directory .* is full: .*TMPDIR.*Nothing was imported$/,
  });
});

// @shares-process
// Logs replay by the rules of the levels at which they were written. The fixture has logs of the workloads, recorded with the
// simulator of 0.13.0 on clusters at the engine levels 1, 3, 4 and 6. In each, a program and the leader are killed, leases run
// out, and all levels are activated. It must never be recorded again.
import fs from 'node:fs';
import path from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { decode } from '@msgpack/msgpack';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { type RecordedLog, replay } from './support/recorded-logs.ts';

const file = fs.readFileSync(path.join(root, 'test/fixtures/old-rules.msgpack.br'));
for (const { name, entries, checks } of decode(brotliDecompressSync(file)) as RecordedLog[])
  t.test(`a log gives the responses and states that it gave then: ${name}`, async (t) => {
    t.strictSame(replay(entries), checks);
  });

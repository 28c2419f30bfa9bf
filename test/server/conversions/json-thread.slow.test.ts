import { once } from 'node:events';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { processMemory } from '../../../lib/node/0-base/process-memory/process-memory.ts';
import {
  readJson,
  toUtf8,
  waitingJsonBytes,
  writeJson,
} from '../../../lib/server/conversions/json-thread.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { modulePath } from '../../support/module-path.ts';
import { until } from '../../support/until.ts';

const MAX_DEPTH = 64;

/** How often others had their turn until `work` was done. */
async function turnsDuring(work: Promise<unknown>): Promise<number> {
  let turns = 0;
  let done = false;
  const count = (): void => {
    turns++;
    if (!done) setImmediate(count);
  };
  setImmediate(count);
  await work;
  done = true;
  return turns;
}

// This test is the first, because it needs a thread that has converted nothing.
t.test('the thread takes more memory from the cache only after a burst', async (t) => {
  const mibAfter = async (textMib: number): Promise<number> => {
    await readJson(Buffer.from(`"${'x'.repeat(textMib << 20)}"`), MAX_DEPTH);
    return processMemory().nativeBytes! >> 20;
  };
  t.strictSame([await mibAfter(2), await mibAfter(9), await mibAfter(9)], [32, 64, 64]);
  await until('occasional values to cost less again', async () => {
    await sleep(500);
    return (await mibAfter(1)) === 32;
  });
});

t.test('large JSON has the same result in the thread', async (t) => {
  const small = [1, -0.5, 'ü🪵"\\\n', { b: [null, true], 7: {} }, 'x'.repeat(300)];
  const large = Array.from({ length: 20_000 }, (_, i) => small[i % small.length]);
  for (const value of [small, large]) {
    const text = JSON.stringify(value);
    const { bytes, depth } = await readJson(Buffer.from(text), MAX_DEPTH);
    t.ok(Buffer.from(encodeValue(value)).equals(bytes));
    t.equal(depth, 3);
    t.equal(Buffer.from(await writeJson(bytes, '{"value":', '}\n')).toString(), `{"value":${text}}\n`);
  }
  const text = 'Łódź '.repeat(50_000);
  t.equal(Buffer.from(await toUtf8(Buffer.from(text, 'utf16le'), 'utf-16le')).toString(), text);
  const euros = Buffer.alloc(100_000, '\x80é', 'latin1');
  t.equal(Buffer.from(await toUtf8(euros, 'iso-8859-1')).toString(), '€é'.repeat(50_000));
});

t.test('the text around a value is written as UTF-8, whatever the size of either', async (t) => {
  for (const value of ['x', 'x'.repeat(100_000)])
    for (const key of ['Müller 日本 🪵', '日'.repeat(100_000)]) {
      const json = await writeJson(encodeValue(value), `["${key}",`, `,"${key}"]`);
      t.ok(Buffer.from(JSON.stringify([key, value, key])).equals(json));
    }
});

t.test('errors of the thread are those of the reader', async (t) => {
  const rest = '1,'.repeat(100_000);
  await t.rejects(readJson(Buffer.from(`[${rest}]`), MAX_DEPTH), SyntaxError);
  await t.rejects(readJson(Buffer.from(`[${rest}1e999]`), MAX_DEPTH), {
    name: 'RangeError',
    message: /too large/,
  });
  await t.rejects(readJson(Buffer.from('['.repeat(2_000_000)), MAX_DEPTH), { message: /nests deeper/ });
  await t.rejects(toUtf8(Buffer.alloc(100_000), 'klingon'), RangeError);
  await t.rejects(toUtf8(Buffer.alloc(100_001), 'utf-16le'), TypeError);
  t.equal(waitingJsonBytes(), 0);
});

t.test('other work continues while the thread converts JSON', async (t) => {
  const text = Buffer.from(`[${'[],'.repeat(500_000)}1]`);
  const turns = await turnsDuring(readJson(text, MAX_DEPTH));
  // How many more there are depends on the scheduler. Work on this thread would allow none.
  t.ok(turns > 1, `${turns} turns`);
});

t.test('a push of two million numbers needs little more memory than the numbers', async (t) => {
  const worker = new Worker(modulePath('test/server/support/push-numbers.ts'), {
    resourceLimits: { maxOldGenerationSizeMb: 160 },
  });
  t.strictSame(await once(worker, 'message'), ['{"size":2000000}\n']);
});

t.test('an idle thread does not keep the process alive', async (t) => {
  await readJson(Buffer.from(`[${'1,'.repeat(100_000)}1]`), MAX_DEPTH);
  await nextTurn();
  t.notOk(process.getActiveResourcesInfo().includes('MessagePort'));
});

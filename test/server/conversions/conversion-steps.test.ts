// @shares-process
// The one-pass converters against a reference that makes an object of each value.
import { encode, ExtData } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { PushRun } from '../../../lib/data/stacks/push-run.ts';
import type { Client } from '../../../lib/client/client.ts';
import { AS_BYTES, writeRequest } from '../../../lib/machine/shared/operation-codec.ts';
import {
  convertList,
  joinLists,
  JSON_LINES,
  PLAIN_LINES,
  RAW_LINES,
} from '../../../lib/operations/encoded-list.ts';
import {
  arrayOf,
  jsonOf,
  textValue,
  textValues,
  utf8Of,
  valueBytes,
} from '../../../lib/operations/encoded-value.ts';
import { requestOf } from '../../../lib/operations/operation-request.ts';
import { Conversions } from '../../../lib/server/conversions/conversions.ts';
import * as http from '../../../lib/server/routes/result-reply.ts';
import { replySteps, type RespReply, ValueList, writeReply } from '../../../lib/server/resp/reply.ts';
import { RespParser } from '../../../lib/server/resp/resp-parser.ts';
import { oneLine } from '../../../lib/util/text.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc, { anyCharacter } from '../../support/fast-check.ts';
import { encode as command } from '../resp/support/resp-client.ts';

const conversions = new Conversions();
const bytesOf = (...parts: (string | Uint8Array)[]): Buffer =>
  Buffer.concat(parts.map((part) => Buffer.from(part as string)));
const assertSame = (found: string | Uint8Array | undefined, wanted: Buffer, what: string): void => {
  if (!bytesOf(found!).equals(wanted)) throw new Error(`${what} differs from the reference`);
};

const character = fc.oneof(
  anyCharacter,
  fc.constantFrom(...'a"\\\n\t\0\x7f\x85\u2028\u202e\ufeff'.split('')),
);
const text = fc.oneof(
  fc.string({ maxLength: 300, size: 'max' }),
  fc.string(),
  fc.string({ unit: character }),
);
/** A str value need not be valid UTF-8. */
const anyStr = fc.uint8Array({ maxLength: 31 }).map((bytes) => Uint8Array.of(0xa0 | bytes.length, ...bytes));
const date = fc.date({ noInvalidDate: true });
const small = fc.oneof(
  anyStr,
  fc
    .oneof(
      text,
      fc.uint8Array({ maxLength: 300, size: 'medium' }),
      fc.double(),
      fc.jsonValue(),
      fc.record({ at: date, text }),
      date,
    )
    .map(encodeValue),
  fc.uint8Array().map((bytes) => encode(new ExtData(7, bytes))),
);
/** Above the size of a slice, so that its characters lie across slices and its JSON comes from the other thread. */
const large = fc.tuple(fc.string({ unit: character, minLength: 1 }), fc.nat(3)).map(([unit, kind]) => {
  const long = unit.repeat(70_000 / unit.length);
  return encodeValue([long, { long }, [long, 1], Buffer.from(long).subarray(1)][kind]);
});
const values = fc
  .tuple(
    fc.array(fc.oneof({ arbitrary: small, weight: 60 }, { arbitrary: large, weight: 1 })),
    fc.constantFrom(1, 1, 40),
  )
  .map(([some, times]) => [
    ...some,
    ...Array.from({ length: times - 1 }, () => some.filter(({ length }) => length < 999)).flat(),
  ]);

const bulkOf = (value: Uint8Array): Buffer =>
  bytesOf(`$${valueBytes(value).length}\r\n`, valueBytes(value), '\r\n');
const linesOf = (all: Uint8Array[], line: (value: Uint8Array) => string | Uint8Array): Buffer =>
  bytesOf(...all.flatMap((value) => [line(value), '\n']));

async function assertResp(reply: RespReply, wanted: Buffer, version: 2 | 3): Promise<void> {
  const [atOnce, inSlices] = [new ByteWriter(1), new ByteWriter(1)];
  writeReply(atOnce, reply, version);
  await conversions.run(replySteps(inSlices, reply, version));
  assertSame(atOnce.take(), wanted, 'RESP at once');
  assertSame(inSlices.take(), wanted, 'RESP in slices');
}

t.test('RESP has a bulk string for each value, in lists and in records', async () => {
  await fc.assert(
    fc.property(values, fc.nat(9), async (all, cut) => {
      const parts = [arrayOf(all.slice(0, cut)), arrayOf(all.slice(cut))];
      const wanted = bytesOf(`*${all.length}\r\n`, ...all.map(bulkOf));
      await assertResp(new ValueList(parts), wanted, 2);
      await assertResp(new ValueList([joinLists(parts)]), wanted, 3);
      const records = all.map((value) =>
        bytesOf('%1\r\n$5\r\nvalue\r\n', value[0] === 0xc0 ? '_\r\n' : bulkOf(value)),
      );
      await assertResp(
        all.map((value) => ({ value, absent: undefined })),
        bytesOf(`*${all.length}\r\n`, ...records),
        3,
      );
    }),
    { numRuns: 60 },
  );
});

t.test('HTTP and the command write the JSON or the text of each value', async () => {
  const range = requestOf(Stacks.range, { name: 's' }, 'http');
  const pop = requestOf(Stacks.pop, { name: 's', count: 2 }, 'http');
  await fc.assert(
    fc.property(values, async (all) => {
      const list = arrayOf(all);
      const json = `[${all.map(jsonOf).join()}]`;
      const escaped = linesOf(all, (value) => oneLine(utf8Of(valueBytes(value))));
      const page = { size: 7, values: list, next: null };
      for (const [asked, result, form, wanted] of [
        [range, page, 'json', bytesOf(`{"size":7,"values":${json},"next":null}\n`)],
        [range, page, 'text', escaped],
        [range, { ...page, values: all }, 'json', bytesOf(`{"size":7,"values":${json},"next":null}\n`)],
        [pop, { values: list }, 'json', bytesOf(`{"values":${json}}\n`)],
        [pop, { values: list }, 'text', escaped],
      ] as const) {
        assertSame((await http.replyNow(asked, result, form)).body, wanted, `${form} at once`);
        assertSame(
          (await conversions.run(http.replySteps(asked, result, form))).body,
          wanted,
          `${form} in slices`,
        );
      }
      assertSame(convertList(list, JSON_LINES), linesOf(all, jsonOf), 'JSON lines');
      assertSame(convertList(list, RAW_LINES), linesOf(all, valueBytes), 'raw lines');
      assertSame(
        convertList(list, PLAIN_LINES),
        linesOf(all, (value) => utf8Of(valueBytes(value))),
        'plain lines',
      );
    }),
    { numRuns: 60 },
  );
});

t.test('texts and dates have the JSON that JavaScript gives them', async () => {
  const around1970 = fc.integer({ min: -2e8, max: 2e8 }).map((ms) => new Date(ms));
  await fc.assert(
    fc.property(fc.oneof(text, date, around1970), (value) =>
      assertSame(jsonOf(encodeValue(value)), bytesOf(JSON.stringify(value)), 'the JSON'),
    ),
    { numRuns: 1000 },
  );
});

t.test('an LPUSH of many words sends the command that its operation declares', async () => {
  const word = fc.oneof(
    text.map((one) => Buffer.from(one)),
    fc.uint8Array().map((one) => Buffer.from(one)),
  );
  const words = fc.oneof(
    fc.array(word, { minLength: 2 }),
    fc.array(
      text.map((one) => Buffer.from(one)),
      { minLength: 2 },
    ),
  );
  await fc.assert(
    fc.property(fc.array(words, { minLength: 2, maxLength: 3 }), (pushes) => {
      const parser = new RespParser(4 << 20);
      const run = new PushRun(parser);
      const [wanted, sent] = [new ByteWriter(1), new ByteWriter(1)];
      parser.add(bytesOf(...pushes.map((all) => command('LPUSH', 's', ...all))));
      for (const all of pushes) {
        const list = arrayOf(all.map(textValue));
        writeRequest(wanted, Stacks.pushMany, { name: 's', values: list }, AS_BYTES);
        if (!parser.next() || !run.add()) throw new Error('the fast path has not taken the push');
        assertSame(textValues(parser.words().slice(2)), bytesOf(list), 'the list of the general path');
      }
      const writeMany = async (
        items: number[],
        _options: unknown,
        _decode: unknown,
        write: (out: ByteWriter, item: number) => void,
      ): Promise<void> => {
        for (const item of items) write(sent, item);
      };
      run.send({ requestWriter: { writeMany } } as unknown as Client, 1, () => {});
      assertSame(sent.take(), wanted.take(), 'the command');
    }),
    { numRuns: 100 },
  );
});

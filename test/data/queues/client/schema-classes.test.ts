// @shares-process
// The type of a job's value says whether an instance arrives with its methods.
import t from '../../../support/tap.ts';
import type { JobQueue, StandardSchema } from '../../../../lib/client.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';

class Money {
  readonly cents: number;

  constructor(cents: number) {
    this.cents = cents;
  }

  format(): string {
    return `${this.cents} cents`;
  }
}

function schemaOf<Input, Output>(parse: (input: Input) => Output): StandardSchema<Input, Output> {
  return {
    '~standard': { version: 1, vendor: 'test', validate: (input) => ({ value: parse(input as Input) }) },
  };
}

const { client } = await startTestNode({ after: (close) => t.teardown(close) });

t.test('an instance that the schema cannot make again is plain data', async (t) => {
  t.capture(process, 'emitWarning');
  const schema = schemaOf(({ prices, at }: { prices: number[]; at: Date }) => ({
    prices: prices.map((cents) => new Money(cents)),
    at,
  }));
  const queue = client.queue('plain', { schema });
  await queue.push({ prices: [5], at: new Date(7) });
  const { prices, at } = (await queue.take())!.value;
  t.strictSame([prices[0]!.cents, at.getTime()], [5, 7]);
  // @ts-expect-error -- the method is not stored
  t.equal(prices[0]!.format, undefined);
});

t.test('one that it can make again keeps its class, also in generic code', async (t) => {
  const schema = schemaOf(({ cents }: { cents: number }) => new Money(cents));
  const open = <Input, Value>(given: StandardSchema<Input, Value>): JobQueue<Value, unknown, Input> =>
    client.queue('whole', { schema: given });
  await open(schema).push({ cents: 5 });
  t.equal((await client.queue('whole', { schema }).take())!.value.format(), '5 cents');
});

t.test('an instance keeps its class if the declared result of toJSON only overlaps the input', async (t) => {
  class Box<Json> {
    readonly json: Json;
    constructor(json: Json) {
      this.json = json;
    }
    toJSON(): Json {
      return this.json;
    }
  }
  type Fields = { a: string };
  const boxing = <Input, Json>(convert = (input: Input) => input as unknown as Json) =>
    ({ schema: converting((input: Input) => new Box(convert(input))) }) as const;
  const roundTrip = async <Value, Input>(
    queue: JobQueue<Value, unknown, Input>,
    input: Input,
  ): Promise<Value> => (await queue.job(await queue.push(input)))!.value!;
  t.capture(process, 'emitWarning');
  const fields = { a: 'a' };
  t.strictSame(
    [
      (await roundTrip(client.queue('q', boxing<string, string | null>()), 'a')).json,
      (await roundTrip(client.queue('q', boxing<string, unknown>()), 'a')).json,
      (await roundTrip(client.queue('q', boxing<'a' | 'b', string>()), 'a')).json,
      (await roundTrip(client.queue('q', boxing<Fields, Partial<Fields>>()), fields)).json,
      (await roundTrip(client.queue('q', boxing<Fields, Record<string, unknown>>()), fields)).json,
      (await roundTrip(client.queue('q', boxing<number[], readonly number[]>()), [1])).json,
      (await roundTrip(client.queue('q', boxing<string, number>(Number)), '7')).json,
    ],
    ['a', 'a', 'a', fields, fields, [1], 7],
  );
  const cents = client.queue(
    'q',
    boxing((text: string) => 100 * Number(text)),
  );
  t.equal((await roundTrip(cents, '2')).toFixed(), '200', 'what the schema cannot recreate is plain data');
});

t.test('a schema that accepts only instances yields plain data', async (t) => {
  const queue = client.queue('instances', { schema: converting((money: Money) => money) });
  await queue.push(new Money(5));
  // @ts-expect-error -- the method is not stored
  t.equal((await queue.take())!.value.format, undefined);
});

function converting<Input, Output>(convert: (input: Input) => Output): StandardSchema<Input, Output> {
  return {
    '~standard': { version: 1, vendor: 'test', validate: (input) => ({ value: convert(input as Input) }) },
  };
}

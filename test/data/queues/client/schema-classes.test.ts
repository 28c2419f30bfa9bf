// @shares-process
// The type of a job's value says whether an instance arrives with its methods.
import t from '../../../support/tap.ts';
import type { JobQueue, StandardSchema } from '../../../../lib/client/index.ts';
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

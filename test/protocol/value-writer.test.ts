// @shares-process
import { deepStrictEqual } from 'node:assert';
import { runInNewContext } from 'node:vm';
import t from '../support/tap.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';

const back = (value: unknown): unknown => decodeValue(encodeValue(value));

t.test('an error inside any value is refused, and the message names its place', (t) => {
  const system = Object.assign(new Error('no such file'), { code: 'ENOENT', errno: -2 });
  const abort = AbortSignal.abort().reason as unknown;
  for (const error of [system, new AggregateError([1]), abort, runInNewContext('new RangeError("no")')]) {
    t.throws(() => encodeValue({ jobs: [1, { 'last error': error }] }), {
      name: 'TypeError',
      message:
        /^at jobs\[1\]\["last error"\]: an? \w+ is not a msgpack value, its message would be lost: use \{/,
    });
  }
  // Old libraries make errors whose message is a property like any other.
  const old = Object.assign(Object.create(Error.prototype) as object, { message: 'no', status: 404 });
  t.strictSame(back(old), { message: 'no', status: 404 });
  t.end();
});

t.test('an instance with private fields is refused, and one without is written as its properties', (t) => {
  class Money {
    currency = 'EUR';
    #cents = 250;
    get cents(): number {
      return this.#cents;
    }
  }
  class Fee extends Money {
    rate = 2;
  }
  // What TypeScript makes of a private field for older engines.
  const _Old_cents = new WeakMap<object, number>();
  class Old {
    currency = 'EUR';
    constructor() {
      _Old_cents.set(this, 250);
    }
  }
  for (const instance of [new Money(), new Fee(), new Old()])
    t.throws(() => encodeValue([instance]), { name: 'TypeError', message: /^at \[0\]: an? \w+ .* private/ });
  class Text {
    toJSON(): string {
      return 'computed';
    }
  }
  t.equal(back(new Text()), 'computed', 'toJSON says what an instance is');

  class Job {
    static #made = 0;
    id = ++Job.#made;
    #check(): boolean {
      return this.id > 0;
    }
    get isSound(): boolean {
      return this.#check();
    }
  }
  class Named {
    name = 'x';
    get [Symbol.toStringTag](): string {
      return 'Map';
    }
  }
  t.strictSame(back([new Job(), new Named()]), [{ id: 1 }, { name: 'x' }]);
  t.end();
});

t.test('String, Number and Boolean objects are refused', (t) => {
  for (const boxed of [new String('a'), new Number(1), new Boolean(true), Object(1n), Object(Symbol('a'))])
    t.throws(() => encodeValue({ boxed }), { name: 'TypeError', message: /^at boxed: a/ });
  t.end();
});

t.test('objects from another realm are accepted or refused like all others', (t) => {
  const there = (code: string): unknown => runInNewContext(code);
  deepStrictEqual(back(there('new Date(5)')), new Date(5));
  deepStrictEqual(back(there('({ at: [new Date(5)], bytes: new Uint8Array([1, 2]) })')), {
    at: [new Date(5)],
    bytes: Uint8Array.of(1, 2),
  });
  deepStrictEqual(back(there('class P { x = 1 }; [new P(), {}, Object.create(null)]')), [{ x: 1 }, {}, {}]);
  for (const code of [
    'new Map([[1, 2]])',
    'new Set([1])',
    'new Float32Array(1)',
    'new ArrayBuffer(1)',
    'Promise.resolve()',
    'new Date(NaN)',
    '/a/',
    'new String("a")',
    '() => 1',
  ])
    t.throws(() => encodeValue([there(code)]), { name: 'TypeError', message: /^at \[0\]: / }, code);
  t.end();
});

t.test('promises of every library are refused', (t) => {
  class Query {
    table = 'users';
    then(): void {}
  }
  t.throws(() => encodeValue(new Query()), { name: 'TypeError', message: /await it/ });
  t.throws(() => encodeValue({ user: Promise.resolve(1) }), {
    name: 'TypeError',
    message: /^at user: .*await/,
  });
  t.end();
});

t.test('minus zero is preserved', (t) => {
  for (const value of [-0, [-0], { by: -0 }]) deepStrictEqual(back(value), value);
  t.end();
});

t.test('maps of every size have their shortest header', (t) => {
  for (const [size, header] of [
    [15, '8f'],
    [16, 'de0010'],
    [65_535, 'deffff'],
    [65_536, 'df00010000'],
  ] as const) {
    const map = Object.fromEntries(Array.from({ length: size }, (_, i) => [`key ${i}`, { i }]));
    const bytes = encodeValue({ map, left: undefined });
    t.equal(Buffer.from(bytes.subarray(5, 5 + header.length / 2)).toString('hex'), header);
    deepStrictEqual(decodeValue(bytes), { map });
  }
  t.end();
});

t.test('a circular value or a getter that throws is refused, and does not affect the next value', (t) => {
  const circle: { self?: object } = {};
  circle.self = circle;
  t.throws(() => encodeValue(circle), { name: 'RangeError', message: /self\.self.*contains itself/ });
  const broken = {
    get value(): never {
      throw new Error('not loaded');
    },
  };
  t.throws(() => encodeValue([1, broken]), { message: 'not loaded' });
  const nested = {
    get value(): string {
      return Buffer.from(encodeValue('inner')).toString('hex');
    },
  };
  t.strictSame(back({ a: 'outer', nested }), { a: 'outer', nested: { value: 'a5696e6e6572' } });
  t.end();
});

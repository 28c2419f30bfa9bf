// @shares-process
import { deepStrictEqual } from 'node:assert';
import { runInNewContext } from 'node:vm';
import t from '../../support/tap.ts';
import {
  decodeState,
  encodeSaved,
  encodeState,
  StateMemory,
} from '../../../lib/machine/defined/saved-state.ts';
import fc from '../../support/fast-check.ts';

t.test('a string that was cut in the middle of a character is restored unchanged', async (t) => {
  const half = '😀'.slice(0, 1);
  for (const length of [0, 1, 40, 60, 300, 70_000]) {
    const text = 'x'.repeat(length) + half;
    const states = [text, [text], { text }, { [text]: { list: [1, text, null] } }, { ['__proto__']: text }];
    for (const state of states) {
      t.strictSame(decodeState(encodeState(state)), state, `${length}`);
      t.strictSame(decodeState(encodeSaved(state)), state);
    }
  }
});

t.test('minus zero and undefined are restored unchanged, wherever they are', async (t) => {
  for (const odd of [-0, undefined]) {
    for (const state of [odd, [odd], { odd }, [1, { list: [odd, 'text', '\0z', '\0u'] }]]) {
      deepStrictEqual(decodeState(encodeState(state)), state);
      deepStrictEqual(decodeState(encodeSaved(state)), state);
    }
  }
  t.strictSame(encodeState([0, null]), Buffer.of(0x92, 0, 0xc0), 'nothing else changes');
});

t.test('all other values in a state with escapes are restored unchanged, too', async (t) => {
  const scalar = fc.oneof(
    fc.string({ unit: fc.constantFrom('\0', '0', 'd', '8', '\ud83d', '\ude00', 'ü', '😀') }),
    fc.double({ noNaN: true }),
    fc.constantFrom(-0, undefined, '\0u', '\0z', '\0', '0000'),
    fc.boolean(),
    fc.constant(null),
    fc.uint8Array({ maxLength: 4 }),
  );
  const { state } = fc.letrec((tie) => ({
    state: fc.oneof({ depthSize: 'small' }, scalar, tie('list'), tie('map')),
    list: fc.array(tie('state'), { maxLength: 5 }),
    map: fc.dictionary(fc.string({ unit: fc.constantFrom('\0', 'a', '\ud83d') }), tie('state'), {
      maxKeys: 5,
      noNullPrototype: true,
    }),
  }));
  await fc.assert(
    fc.property(state, (value) => {
      deepStrictEqual(decodeState(encodeState(value)), value);
      deepStrictEqual(decodeState(encodeSaved(value)), value);
    }),
    { numRuns: 2000 },
  );
  t.pass();
});

t.test('values that are refused are also refused in a state with half a surrogate pair', async (t) => {
  const half = '\ud83d';
  t.throws(() => encodeState({ half, map: new Map() }), /Map/);
  t.throws(() => encodeState({ half, bytes: Buffer.from('a') }), /Buffer/);
  const shared = [half];
  t.throws(() => encodeState([shared, undefined, shared]), /two paths/);
  t.throws(() => encodeState({ half, bare: Object.create(null) as object }), /prototype/);
  t.throws(() => encodeSaved({ half, map: new Map() }), /Map/);
  const bare = Object.assign(Object.create(null) as object, { half });
  t.strictSame(decodeState(encodeSaved(bare)), { half });
});

t.test(
  'an object that is referenced twice is detected in each snapshot, until one reference is removed',
  async (t) => {
    const shared = Object.freeze({ n: 1 });
    const state: { list: object[] } = { list: [shared, {}] };
    for (let i = 0; i < 3; i++) {
      encodeState(state);
      state.list.push(shared);
      t.throws(() => encodeState(state), { message: /^at list\[2\]: .* two paths/ });
      state.list.pop();
    }
    t.strictSame(Reflect.ownKeys(state.list[1]!), [], 'nothing can be seen of it');
  },
);

t.test('a long array with a hole or with an additional property is refused', async (t) => {
  const long = Array.from({ length: 5000 }, (_, i) => i - 0.5);
  t.strictSame(decodeState(encodeState({ long })), { long });
  t.throws(() => encodeState({ long: Object.assign([...long], { index: 1 }) }), /properties of its own/);
  const holed = [...long];
  Reflect.deleteProperty(holed, 2500);
  t.throws(() => encodeState({ holed }), /holes/);
  const full = [...long, undefined];
  t.strictSame(decodeState(encodeState(full)), full);
});

t.test('objects from another realm are saved like all others', async (t) => {
  const state: unknown = runInNewContext('({ at: new Date(5), bytes: new Uint8Array([1]), list: [{}] })');
  deepStrictEqual(decodeState(encodeState(state)), {
    at: new Date(5),
    bytes: Uint8Array.of(1),
    list: [{}],
  });
  t.throws(() => encodeState({ map: runInNewContext('new Map([[1, 2]])') as unknown }), /a Map/);
});

t.test('the memory for states of several megabytes is reused', async (t) => {
  const memory = new StateMemory();
  const first = encodeState({ text: 'x'.repeat(3 << 20) }, memory);
  const other = encodeState({ text: 'y'.repeat(3 << 20) }, memory);
  t.not(first.buffer, other.buffer, 'both are still read');
  t.strictSame(decodeState(first), { text: 'x'.repeat(3 << 20) });
  memory.giveBack(first);
  const next = encodeState(['z', undefined, 'z'.repeat(2 << 20)], memory);
  t.strictSame(decodeState(next), ['z', undefined, 'z'.repeat(2 << 20)]);
  t.strictSame(decodeState(other), { text: 'y'.repeat(3 << 20) });
  memory.giveBack(next);
  t.equal(encodeState([], memory).buffer.byteLength >= 2 << 20, true);
});

// @shares-process
import t from '../support/tap.ts';
import { BUILT_IN } from '../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { LockOp } from '../../lib/data/locks/operations.ts';
import { MapOp } from '../../lib/data/maps/operations.ts';
import { QueueOp } from '../../lib/data/queues/operations.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { TransactionOp } from '../../lib/data/transactions/operations.ts';
import { defineMachine, type StateMachine } from '../../lib/machine/index.ts';
import { allowsAllOf, type Grant } from '../../lib/operations/grants.ts';
import { Permissions } from '../../lib/operations/permissions.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';

const server = builtInMachine();

function check(
  grants: readonly Grant[],
  allowed: readonly unknown[],
  refused: readonly unknown[],
  machine: StateMachine = server,
): void {
  const permissions = new Permissions(grants, BUILT_IN, machine);
  t.strictSame(permissions.faults, []);
  for (const request of [...allowed, ...refused]) {
    const bytes = request instanceof Buffer ? request : encodeValue(request);
    t.equal(permissions.allows(bytes, 0, bytes.length), allowed.includes(request), JSON.stringify(request));
  }
}

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');

// Both names of a rename, and every form of a command.
check(
  [{ kind: 'stacks', prefix: 'a/' }],
  [
    [StackOp.rename, 'a/1', 'a/2'],
    hex('dc0003 cd0002 d902612f 01'),
    [StackOp.list, 'a/'],
    [StackOp.list, 'a/b', '', 5],
  ],
  [
    [StackOp.rename, 'a/1', 'b'],
    [StackOp.rename, 'b', 'a/1'],
    [StackOp.push, 'a', 1],
    [StackOp.push, Buffer.from('a/'), 1],
    [StackOp.push, 'a/1', 1, null, null, 'a field of a later version'],
    [StackOp.list],
    [StackOp.list, null, 'a/'],
    [StackOp.list, 'a'],
    [StackOp.push],
    [13, 'a/1'],
    hex('dc0003 02 a162 01'),
    hex('90 02 a2612f 01'),
    hex('93 02 a9612f'),
    hex(''),
    'push',
  ],
);
// A name is no prefix, and an operation brings those with it that clients send for it.
check(
  [{ kind: 'queues', name: 'mail', operations: ['push', 'take', 'queues'] }],
  [
    [QueueOp.pushMany, 'mail', [1]],
    [QueueOp.giveBack, 'mail', 1, 1],
  ],
  [
    [QueueOp.push, 'mail2', 1],
    [QueueOp.drop, 'mail'],
    [QueueOp.queues, null, null, 'mail'],
    [StackOp.push, 'mail', 1],
  ],
);
// Lock conditions, and the steps of both kinds of transaction.
const put = (map: string, lock?: string): unknown[] => [
  MapOp.put,
  map,
  'k',
  1,
  null,
  null,
  lock && [lock, 1],
];
check(
  [
    { kind: 'maps', prefix: 'a', operations: ['put', 'get', 'transact'] },
    { kind: 'locks', name: 'own', operations: ['acquire'] },
  ],
  [
    put('a', 'own'),
    [MapOp.transact, [['a1', 'k', 0]], [['a2', 'k', 1]], ['own', 1]],
    [
      TransactionOp.commit,
      [
        [MapOp.expect, 'a', 'k', 0],
        [LockOp.expect, 'own', 1],
      ],
      [put('a')],
    ],
  ],
  [
    put('a', 'other'),
    [MapOp.transact, [['b', 'k', 0]], [['a', 'k', 1]]],
    [
      MapOp.transact,
      [],
      [
        ['a', 'k', 1],
        ['b', 'k'],
      ],
    ],
    [MapOp.transact, [], [['a', 'k', 1]], ['other', 1]],
    [MapOp.transact, [], ['a']],
    [TransactionOp.commit, [], []],
    [TransactionOp.commit, [], [put('a'), put('b')]],
    [TransactionOp.commit, [], [put('a', 'other')]],
    [TransactionOp.commit, [], [[MapOp.delete, 'a', 'k']]],
    [TransactionOp.commit, [[MapOp.expect, 'b', 'k', 0]], [put('a')]],
    [TransactionOp.commit, [], [[TransactionOp.commit, [], [put('a')]]]],
    [TransactionOp.validate, [[StackOp.expect, 'a', 0]]],
  ],
);
check([], [], [[StackOp.list], [MapOp.transact, [], []]]);

const bank = defineMachine({
  name: 'bank',
  collections: {},
  commands: { pay: () => 1, close: () => 1 },
  queries: {},
});
check(
  [{ kind: 'commands', operations: ['pay'] }],
  [['pay', 1], 'pay'],
  [['close', 1], 'close', [0, 'pay'], []],
  bank,
);

t.test('a grant that cannot be obeyed allows nothing, and is reported', async (t) => {
  for (const [grant, fault, machine = server] of [
    [{ kind: 'queue' }, /no data type or part "queue"/],
    [{ kind: 'queues', operations: ['enqueue'] }, /no operation "enqueue".*push, pushMany/],
    [{ kind: 'stacks' }, /no data type or part/, bank],
  ] as const) {
    const permissions = new Permissions([grant], BUILT_IN, machine);
    t.match(permissions.faults, [fault]);
    for (const request of [
      [QueueOp.push, 'a', 1],
      [StackOp.push, 'a', 1],
    ].map(encodeValue))
      t.notOk(permissions.allows(request, 0, request.length));
  }
});

t.test('a list that grows is told from one that shrinks', async (t) => {
  const push: Grant = { kind: 'queues', prefix: 'a/', operations: ['push'] };
  for (const wider of [undefined, [push], [{ kind: 'queues' }], [{ ...push, prefix: 'a' }, { kind: 'maps' }]])
    t.ok(allowsAllOf(wider, [push]));
  for (const other of [
    [],
    [{ ...push, prefix: 'a/b' }],
    [{ kind: 'queues', name: 'a/' }],
    [{ ...push, operations: [] }],
  ])
    t.notOk(allowsAllOf(other, [push]));
  t.notOk(allowsAllOf([{ kind: 'queues' }], undefined));
});

// Whoever may only push can neither delete nor obtain values, not even with a stack of their own.
const beyondPushing = [
  [StackOp.push, 's', 1, 5, true],
  [StackOp.pushMany, 's', [1, 2], 5, true],
  [StackOp.trim, 's', 1],
  [StackOp.clear, 's'],
  [StackOp.move, 's', 'own'],
  [StackOp.range, 's'],
  [StackOp.expect, 's', null, [1], 2000],
];
check(
  [
    { kind: 'stacks', name: 's', operations: ['push', 'size'] },
    { kind: 'stacks', name: 'own' },
  ],
  [
    [StackOp.push, 's', 1, 5],
    [StackOp.pushMany, 's', [1], 5, false],
    [StackOp.push, 'own', 1, 5, true],
  ],
  [...beyondPushing, ...beyondPushing.map((step) => [TransactionOp.commit, [], [step]])],
);
check([{ kind: 'stacks', operations: ['push', 'trim', 'clear', 'move', 'range'] }], beyondPushing, []);
check([{ kind: 'stacks', operations: ['trim'] }], [], [[StackOp.push, 's', 1, 5, true]]);

// A transaction reads or compares only the values that its permissions could obtain anyway.
const ofDepth = (count: number): unknown[] => {
  const [peek, expect] = [
    [StackOp.peek, 's', count],
    [StackOp.expect, 's', null, Array(count).fill(1)],
  ];
  return [
    peek,
    expect,
    [TransactionOp.read, 1, [peek]],
    [TransactionOp.validate, [expect]],
    [TransactionOp.commit, [expect], []],
  ];
};
const onStack = (...operations: string[]): Grant[] => [
  { kind: 'stacks', name: 's', operations },
  { kind: 'stacks', name: 'own' },
];
check(
  onStack('top', 'push', 'trim'),
  [...ofDepth(0), ...ofDepth(1)],
  [...ofDepth(2), hex('93 0e a173 d1 0002')],
);
check(onStack('size'), [[StackOp.expect, 's', 3, []]], ofDepth(1));
for (const operations of [['pop'], ['range'], ['top', 'move'], ['top', 'popMany'], ['peek', 'expect']])
  check(onStack(...operations), ofDepth(2), []);
check([{ role: 'read-only' }], ofDepth(2), []);
check(
  [{ kind: 'maps', operations: ['get'] }],
  [[TransactionOp.read, 1, [[MapOp.get, 'm', 'k']]]],
  [MapOp.list, MapOp.listBack, MapOp.listUpTo, MapOp.expectRange].map((op) => [
    TransactionOp.read,
    1,
    [[op, 'm']],
  ]),
);
const heldJob = [TransactionOp.validate, [[QueueOp.expect, 'q', 0, 7, 1]]];
check([{ kind: 'queues', operations: ['info', 'push'] }], [[QueueOp.expect, 'q', 3]], [heldJob]);
for (const operations of [['expectJob'], ['info', 'take'], ['info', 'ack'], ['info', 'job']])
  check([{ kind: 'queues', operations }], [heldJob], []);

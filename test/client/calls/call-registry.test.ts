// @shares-process
import t, { type Test } from '../../support/tap.ts';
import { type Call, Ordering, Retry, type CallRoute } from '../../../lib/client/calls/call.ts';
import { CallRegistry, type CallHost } from '../../../lib/client/calls/call-registry.ts';
import { CallMaker } from '../../../lib/client/calls/call-maker.ts';
import { CallQueue } from '../../../lib/client/calls/call-queue.ts';
import { clientSettings, type ClientOptions, type CallOptions } from '../../../lib/client/options.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ManualRuntime, settle } from '../../node/support/snapshot-rig.ts';

class Setup {
  readonly runtime = new ManualRuntime();
  readonly queue = new CallQueue<Call>();
  readonly expired: Call[] = [];
  readonly aborted: unknown[] = [];
  readonly calls: CallRegistry;
  readonly maker: CallMaker;

  constructor(t: Test, options: Partial<ClientOptions> = {}) {
    const host: CallHost = {
      turnNow: () => this.runtime.now(),
      onQueued: () => undefined,
      onUrgent: () => undefined,
      onExpired: (call) => {
        this.expired.push(call);
        this.fail(call, 'TIMEOUT');
      },
      onAborted: (call, reason) => {
        this.aborted.push(reason);
        this.fail(call, 'ABORTED');
      },
      onTick: () => undefined,
      idle: true,
    };
    const settings = clientSettings({ addresses: ['a:1'], ...options });
    this.calls = new CallRegistry(settings, this.runtime, host);
    this.maker = new CallMaker(settings, this.calls);
    t.teardown(() => {
      this.calls.close(new CordwoodError('CLOSED', 'the test is over'));
    });
  }

  make(options?: CallOptions, bodyBytes = 8): Promise<number> {
    const route: CallRoute = {
      queue: this.queue,
      kind: Kind.command,
      flags: 0,
      retry: Retry.always,
      isWrite: true,
      numbered: false,
      isOrdered: false,
      ordering: Ordering.none,
      overtakes: false,
    };
    const write = (out: { bytes(body: Uint8Array): void }): void => {
      out.bytes(new Uint8Array(bodyBytes));
    };
    return this.maker.make(route, bodyBytes, write, (status) => status, options);
  }

  /** In small steps, because a large one stands for a blocked thread. */
  async pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 10) {
      this.runtime.advance(Math.min(left, 10));
      await settle();
    }
  }

  /** Settles the call that has waited longest. */
  answer(): void {
    const call = this.queue.head!;
    this.queue.remove(call);
    this.calls.finish(call, Status.ok, new Uint8Array(0), 0, 0);
  }

  fail(call: Call, code: 'TIMEOUT' | 'ABORTED'): void {
    this.queue.remove(call);
    this.calls.fail(call, new CordwoodError(code, 'failed'));
  }
}

t.test('a call counts until it is settled, and resolves to its decoded answer', async (t) => {
  const setup = new Setup(t);
  const call = setup.make();
  t.equal(setup.calls.outstanding, 1);
  t.ok(setup.calls.queuedBytes > 8);
  setup.answer();
  t.equal(await call, Status.ok);
  t.strictSame([setup.calls.outstanding, setup.calls.queuedBytes], [0, 0]);
});

t.test('a call expires at its own deadline and not before', async (t) => {
  const setup = new Setup(t, { timeoutMs: 5000 });
  const short = t.rejects(setup.make({ timeoutMs: 100 }), { code: 'TIMEOUT' });
  const long = setup.make();
  await setup.pass(99);
  t.equal(setup.expired.length, 0);
  await setup.pass(50);
  t.equal(setup.expired.length, 1);
  await short;
  setup.answer();
  t.equal(await long, Status.ok);
});

t.test('an aborted signal ends its call with the reason', async (t) => {
  const setup = new Setup(t);
  const controller = new AbortController();
  const call = setup.make({ signal: controller.signal });
  controller.abort('no longer needed');
  await t.rejects(call, { code: 'ABORTED' });
  t.strictSame(setup.aborted, ['no longer needed']);
});

t.test('a call past the memory limit is refused, and the others are not', async (t) => {
  const setup = new Setup(t, { maxQueuedBytes: 2000 });
  const first = setup.make({}, 500);
  await t.rejects(setup.make({}, 1500), { code: 'BUSY', outcome: 'not_applied' });
  t.equal(setup.calls.outstanding, 1);
  setup.answer();
  t.equal(await first, Status.ok);
});

t.test('`drained` waits for earlier calls but not for later ones', async (t) => {
  const setup = new Setup(t);
  const first = setup.make();
  let isDrained = false;
  const drained = setup.calls.drained().then(() => {
    isDrained = true;
  });
  const later = setup.make();
  await settle();
  t.notOk(isDrained);
  setup.answer();
  await drained;
  setup.answer();
  t.strictSame(await Promise.all([first, later]), [Status.ok, Status.ok]);
});

t.test('after `close`, calls are refused with its reason', async (t) => {
  const setup = new Setup(t);
  setup.calls.close(new CordwoodError('CLOSED', 'the client was closed'));
  await t.rejects(setup.make(), { code: 'CLOSED', message: 'the client was closed' });
});

t.test('a busy process has its timeouts in time, and a blocked one leaves a call some turns', async (t) => {
  /** Returns after how many turns of that length a call has expired. */
  const turnsOf = async (turnMs: number, options?: CallOptions): Promise<number> => {
    const setup = new Setup(t, { timeoutMs: 5000 });
    setup.make(options).catch(() => undefined);
    let turns = 0;
    for (; setup.expired.length === 0; turns++) {
      setup.runtime.advance(turnMs);
      await settle();
    }
    return turns;
  };
  t.ok([50, 51].includes(await turnsOf(100)), 'five seconds');
  t.ok([31, 32].includes(await turnsOf(60_000)));
  t.ok([28, 29].includes(await turnsOf(60_000, { timeoutMs: 1000 })), 'a shorter timeout is not over sooner');
});

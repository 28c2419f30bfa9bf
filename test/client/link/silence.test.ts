// @shares-process
import t, { type Test } from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeResponse, encodeWelcome, frameKind } from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { Client } from '../../../lib/client.ts';
import type { Channel, ChannelEvents } from '../../../lib/client/link/channel.ts';
import { ManualRuntime } from '../../node/support/snapshot-rig.ts';

const STEP_MS = 5;
const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

class StartedClient extends Client {
  constructor(...args: ConstructorParameters<typeof Client>) {
    super(...args);
    this.start();
  }
}

/**
 * Makes `calls` calls that the node never answers, and aborts each. Returns when the client dialled again, or null if it
 * kept its connection.
 */
async function redialMs(
  t: Test,
  plan: { answersPings: boolean; bytes: number; abortMs: number; pauseMs: number; calls: number },
): Promise<number | null> {
  const runtime = new ManualRuntime();
  const dialsMs: number[] = [];
  const open = (address: string): Channel => {
    dialsMs.push(runtime.now());
    let events: ChannelEvents;
    const reply = (write: (out: ByteWriter) => void): void => {
      const out = new ByteWriter();
      write(out);
      runtime.timer(STEP_MS, () => events.onData(out.take()));
    };
    const node = { version: 1, clusterId: 'one', nodeId: 1, leader: { id: 1, address }, levels: null };
    return {
      bufferedBytes: 0,
      open(given) {
        events = given;
        reply((out) =>
          encodeWelcome(out, {
            ...node,
            maxFrameBytes: 1 << 20,
            maxWindow: 100,
            ordered: true,
            release: '0.14.0',
          }),
        );
      },
      write(bytes) {
        if (plan.answersPings && frameKind(bytes, 0) === Kind.ping)
          reply((out) => encodeResponse(out, 0, Status.ok, new Uint8Array(0)));
      },
      flush() {},
      close() {},
    };
  };
  const pass = async (ms: number): Promise<void> => {
    for (let passedMs = 0; passedMs < ms; passedMs += STEP_MS) {
      runtime.advance(STEP_MS);
      await nextTurn();
    }
  };
  const client = new StartedClient({ addresses: ['a:1'], session: false }, open, runtime);
  t.teardown(() => client.close());
  await pass(2 * STEP_MS);
  for (let call = 0; call < plan.calls; call++) {
    const aborter = new AbortController();
    const ended = client
      .stack('a')
      .push(Buffer.alloc(plan.bytes), { signal: aborter.signal })
      .catch(() => null);
    await pass(plan.abortMs);
    aborter.abort();
    await ended;
    await pass(plan.pauseMs);
  }
  return dialsMs[1] ?? null;
}

for (const plan of [
  { bytes: 100_000, abortMs: 1500, pauseMs: 0, calls: 3 },
  { bytes: 100_000, abortMs: 1500, pauseMs: 200, calls: 3 },
  { bytes: 10, abortMs: 100, pauseMs: 0, calls: 20 },
  { bytes: 10, abortMs: 100, pauseMs: 1000, calls: 3 },
  { bytes: 10, abortMs: STEP_MS, pauseMs: 1000, calls: 3 },
])
  t.test(`aborted calls do not hide a dead connection: ${JSON.stringify(plan)}`, async (t) => {
    const ms = await redialMs(t, { ...plan, answersPings: false });
    t.ok(ms !== null && ms > 500 && ms < 2200, `dialled again after ${ms} ms of virtual time`);
    t.equal(await redialMs(t, { ...plan, answersPings: true }), null, 'a live connection is kept');
  });

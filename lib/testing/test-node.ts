import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client } from '../built-in/client.ts';
import { builtInMachine } from '../built-in/machine.ts';
import { MAX_TTL_MS } from '../client/dispatch/session-keeper.ts';
import type { StateMachine } from '../machine/state-machine.ts';
import { RaftNode } from '../built-in/node.ts';
import { openSystemEnvironment } from '../node/start/system-environment.ts';
import { callback, checkOptions, flag, logger, object, type Rules } from '../util/check-options.ts';
import type { Logger } from '../util/logger.ts';
import { MovableClock, type TestClock } from './test-clock.ts';
import { openUnsyncedLog } from './unsynced-log.ts';
import { replayCheck } from './replay-check.ts';

export interface TestNodeOptions {
  /** Default: `builtInMachine()`, with stacks, maps, queues, locks and counters. */
  readonly machine?: StateMachine | undefined;
  /**
   * The test runner's cleanup hook, such as Vitest's `onTestFinished`. It is called with a function that closes the
   * node.
   */
  readonly after?: ((close: () => Promise<void>) => unknown) | undefined;
  /** The initial time of the node's clock, in 2020 or later. Default: the current time. */
  readonly now?: Date | number | undefined;
  /**
   * Replays each workflow run after every step. A run fails if its code reads a clock or a random number outside a
   * step. A run that would normally be held also fails, so that the test does not hang. Default false.
   */
  readonly replayWorkflows?: boolean | undefined;
  /** Default: no logging. */
  readonly logger?: Logger | undefined;
}

export interface TestNode extends AsyncDisposable {
  readonly node: RaftNode;
  readonly client: Client;
  readonly clock: TestClock;
  /** Closes the client and the node, and removes their data. Idempotent. */
  readonly close: () => Promise<void>;
}

const now = {
  form: 'a date or milliseconds since 1970, from 2020 on',
  fits: (value: unknown) =>
    typeof value !== 'string' && Number(value) >= Date.UTC(2020, 0, 1) && Number(value) < 2 ** 43,
};
const RULES: Rules<TestNodeOptions> = {
  machine: object,
  after: callback,
  now,
  logger,
  replayWorkflows: flag,
};

/**
 * Starts a single-node cluster for a test, in a temporary directory and on a free loopback port. The node's clock
 * runs in real time, even if the test uses fake timers. Use `clock.advance` to move it forward. Commits do not wait
 * for the disk.
 *
 * @example
 * const { client } = await startTestNode({ after: onTestFinished });
 * await client.queue('mails').push({ to: 'ann' });
 */
export async function startTestNode(options: TestNodeOptions = {}): Promise<TestNode> {
  checkOptions(options, RULES);
  const { machine = builtInMachine(), after, logger } = options;
  const dataDir = mkdtempSync(path.join(tmpdir(), 'cordwood-test-'));
  const clock = new MovableClock(options.now === undefined ? undefined : Number(options.now));
  let node: RaftNode | undefined;
  let client: Client | undefined;
  const close = async (): Promise<void> => {
    await client?.close();
    await node?.close();
    // On Windows, a virus scanner may still have a file open.
    rmSync(dataDir, { recursive: true, force: true, maxRetries: 5 });
  };
  try {
    const withClock = {
      runtime: clock.runtime,
      services: [clock.service, ...(options.replayWorkflows === true ? [replayCheck] : [])],
    };
    // Clients find the clock by the cluster's id, which would otherwise be the same for all test nodes.
    const identity = { id: 1, cluster: ['127.0.0.1:0'], clusterName: path.basename(dataDir) };
    node = await RaftNode.start({ ...identity, dataDir, machine, logger, ...withClock }, (...given) =>
      openSystemEnvironment(...given, openUnsyncedLog),
    );
    await node.ready();
    // Otherwise each move of ten minutes would end its session.
    client = Client.local(node, { sessionTtlMs: MAX_TTL_MS });
    after?.(close);
    return { node, client, clock, close, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

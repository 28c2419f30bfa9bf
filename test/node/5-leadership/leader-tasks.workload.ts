import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { collection, defineMachine, type StateMachine } from '../../../lib/machine/index.ts';
import type { LeaderTaskContext } from '../../../lib/node/5-leadership/leader-tasks.ts';
import type { RaftNode } from '../../../lib/node/node.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload, WorkloadRun } from '../../sim/pairs/workload.ts';

const WAIT_MS = 6000;
const POLL_MS = 500;
/** A wait has missed its change if this many polls of the same node have seen the change first. */
const MAX_POLLS = 4;
const LOCAL = { level: 'local', timeoutMs: 2 * WAIT_MS } as const;

/** `run` numbers the runs of the task. Terms would not do, because a restore resets them. */
type Assignment = [run: number, attempt: number, job: string | null];

const keyOf = (position: number): string => `${position}/`.padStart(8, '0');

const scheduler = (): StateMachine => {
  const machine = defineMachine({
    name: 'scheduler',
    collections: { waiting: collection<boolean>(), assigned: collection<Assignment>() },
    commands: {
      submit: ({ waiting }, job: string) => void waiting.set(job, true),
      assign({ waiting, assigned }, [run, attempt]: [number, number]) {
        const job = waiting.first()?.[0] ?? null;
        if (job !== null) waiting.delete(job);
        assigned.set(keyOf(assigned.size), [run, attempt, job]);
      },
      clear({ assigned }) {
        for (const key of [...assigned.keys()]) assigned.delete(key);
      },
    },
    queries: {
      count: ({ assigned }) => assigned.size,
      all: ({ waiting, assigned }) =>
        waiting.size > 0 ? null : [...assigned].map(([, assignment]) => assignment),
      hasWork: ({ waiting }) => waiting.size > 0,
      byKey: ({ assigned }, _position: number) => assigned.size,
      byPrefix: ({ assigned }, _position: number) => assigned.size,
      byCollection: ({ assigned }, _position: number) => assigned.size,
    },
    waits: {
      hasWork: ({ waiting }) => (waiting.size > 0 ? 0 : WAIT_MS),
      byKey: ({ assigned }, position) => (assigned.has(keyOf(position)) ? 0 : WAIT_MS),
      byPrefix: ({ assigned }, position) => (assigned.has(keyOf(position)) ? 0 : WAIT_MS),
      byCollection: ({ assigned }, position) => (assigned.size > position ? 0 : WAIT_MS),
    },
    waitKeys: {
      hasWork: () => ({ collection: 'waiting' }),
      byKey: (position) => ({ collection: 'assigned', key: keyOf(position) }),
      byPrefix: (position) => ({ collection: 'assigned', prefix: keyOf(position).slice(0, -1) }),
      byCollection: () => ({ collection: 'assigned' }),
    },
  });
  return builtInMachine({ parts: [machine] });
};

/** A node meets every fault of an event, so its calls may fail in any way. Resolves to undefined after a pause then. */
async function tolerate<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
    await sleep(POLL_MS);
    return undefined;
  }
}

/** Programs submit jobs, the leader's task assigns them with fenced commands, and every node watches the assignments. */
class SchedulerRun implements WorkloadRun {
  readonly #jobs = new Ledger();
  /** The attempts to assign that were reported as not applied. */
  readonly #refused = new Set<number>();
  #runs = 0;
  #attempts = 0;
  /** The number of waits that were answered with their change. */
  #wakings = 0;
  #isOver = false;

  async main(program: Program): Promise<void> {
    const client = await program.connect();
    await program.repeat(async () => {
      const before = this.#wakings;
      await this.#jobs.send(program, (job) => client.send(['submit', job]));
      await program.pause();
      if (this.#wakings > before) program.progress();
    });
  }

  besideNode(node: RaftNode): void {
    node.whileLeader((context) => this.#lead(node, context));
    const client = Client.local(node);
    for (const query of ['byKey', 'byPrefix', 'byCollection']) void this.#watch(client, query);
  }

  async verify(program: Program): Promise<void> {
    const client = await program.connect();
    let all: Assignment[] | null = null;
    for (; all === null; await sleep(POLL_MS)) all = await client.ask<Assignment[] | null>(['all']);
    this.#isOver = true;
    await sleep(2 * WAIT_MS);
    let latestRun = 0;
    for (const [run, attempt, job] of await client.ask<Assignment[]>(['all'])) {
      assert(
        run >= latestRun,
        `a command of the task's run ${run} was applied after one of run ${latestRun}`,
      );
      assert(!this.#refused.has(attempt), `command ${attempt} was refused, and yet applied`);
      latestRun = run;
      if (job !== null) this.#jobs.receive(program, job);
    }
    this.#jobs.check();
    await client.send(['clear']);
  }

  async #lead(node: RaftNode, { term, signal }: LeaderTaskContext): Promise<void> {
    const run = ++this.#runs;
    const client = Client.local(node, { ifTerm: term });
    const assign = async (): Promise<void> => {
      const attempt = ++this.#attempts;
      const sent = client.send(['assign', [run, attempt]]);
      sent.catch((error: unknown) => {
        if (CordwoodError.is(error) && error.outcome === 'not_applied') this.#refused.add(attempt);
      });
      await tolerate(sent);
    };
    while (!signal.aborted && !this.#isOver)
      if ((await tolerate(client.ask(['hasWork'], { ...LOCAL, signal }))) === true) await assign();
    // The task ignores its signal for a while, so that only the fence stops these commands.
    for (let i = 0; i < 3 && !this.#isOver; i++) await assign();
    await client.close();
  }

  /** The wait and the polls use one node in one process, so a fault delays both alike. */
  async #watch(client: Client, query: string): Promise<void> {
    for (let position = 0; !this.#isOver;) {
      const wait = { isOver: false };
      const answer = tolerate(client.ask<number>([query, position], LOCAL)).finally(
        () => (wait.isOver = true),
      );
      for (let polls = 0; !wait.isOver; await Promise.race([answer, sleep(POLL_MS)])) {
        if (((await tolerate(client.ask<number>(['count'], LOCAL))) ?? 0) > position) polls++;
        assert(polls < MAX_POLLS, `the wait ${query} has missed assignment ${position}`);
      }
      const count = (await answer) ?? position;
      if (count > position) this.#wakings++;
      position = count;
    }
  }
}

/** No fenced command is applied after one of a later leader, each job is assigned once, and no wait misses its change. */
const leaderTasks: Workload = {
  name: 'leader tasks and waits by key',
  machine: scheduler,
  excludes: {
    'quota full': "namespaces do not have a program's own machine",
  },
  create: () => new SchedulerRun(),
};

export const workloads: readonly Workload[] = [leaderTasks];

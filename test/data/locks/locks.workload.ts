import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { openApi, type RawApiName, rawApiNames, type Request } from '../../sim/pairs/apis.ts';
import { type Program, unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

/** Who may believe that they hold the lock. */
class Holders {
  #last = { token: 0, untilMs: 0 };

  /** Notes a grant on which its holder relies for `safeMs`. Returns what the holder changes when that does. */
  granted(program: Program, token: number, safeMs: number): { untilMs: number } {
    const last = this.#last;
    const own = { token, untilMs: program.nowMs + safeMs };
    // The answer came too late to be of use.
    if (safeMs <= 0) return own;
    assert(token > last.token, `the fencing token ${token} comes after ${last.token}`);
    assert(last.untilMs <= program.nowMs, `the tokens ${last.token} and ${token} hold the lock at once`);
    program.progress();
    return (this.#last = own);
  }
}

/** The claims of programs that were killed end automatically. */
async function verify(program: Program): Promise<void> {
  const client = await program.connect();
  while ((await client.locks().next()).done !== true) await program.pause();
}

/** Programs take turns at one lock, and each holds another all the time. */
const library: Workload = {
  name: 'locks: waiting and holding, client',
  create() {
    const holders = new Holders();
    return {
      async main(program) {
        const client = await program.connect();
        const own = await program.retry(() => client.lock(program.name).acquire());
        const takeTurn = async (): Promise<void> => {
          const result = await program.attempt(() => client.lock('l').acquire());
          if (result.outcome !== 'applied') return;
          const held = result.value;
          const belief = holders.granted(program, held.token, held.remainingMs);
          await sleep(program.rng.between(0, 50));
          belief.untilMs = 0;
          await program.attempt(() => held.release());
        };
        await program.repeat(takeTurn, takeTurn);
        if (program.costs.endsLeases !== true) own.signal.throwIfAborted();
        assert((await own.release()) || program.costs.endsLeases, 'a lock that was renewed had ended');
      },
      verify,
    };
  },
};

const TTL_MS = 30_000;

const acquire = (owner: string): Request<number> => ({
  http: ['POST', '/v1/locks/l', { owner }],
  resp: ['locks', 'acquire', 'l', owner],
  waitMs: 2000,
  read: ({ token }) => Number(token),
});

const release = (owner: string): Request<true> => ({
  http: ['DELETE', `/v1/locks/l/${owner}`],
  resp: ['locks', 'release', 'l', owner],
  read: () => true,
});

/** Callers wait under the name of an owner, and repeat a request without an answer at any node. */
const raw = (name: RawApiName): Workload => ({
  name: `locks: waiting, ${name}`,
  create() {
    const holders = new Holders();
    return {
      async main(program) {
        const api = await openApi(name, program);
        await program.repeat(async () => {
          const owner = program.unique();
          const askedMs = program.nowMs;
          const token = await program.retry(() => unless('CONFLICT', api.send(acquire(owner))));
          if (token === undefined) return;
          const belief = holders.granted(program, token, askedMs + TTL_MS / 2 - program.nowMs);
          await sleep(program.rng.between(0, 50));
          belief.untilMs = 0;
          await program.retry(() => api.send(release(owner)));
        });
      },
      verify,
    };
  },
});

export const workloads: readonly Workload[] = [library, ...rawApiNames.map(raw)];

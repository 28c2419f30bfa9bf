/** One process of the bare pipeline: a leader, a follower or a load, as its parent decides. */
import { answerCalls, windowEvents } from '../support/answer-calls.ts';
import { runFollower } from './follower.ts';
import { runLeader } from './leader.ts';
import { type BareJob, type BareResult, runBareLoad } from './load.ts';

const calls = {
  /** Resolves to its port, as `lead` does. */
  follow: async (path: string): Promise<number> => (await runFollower(path)).port,
  lead: async (path: string, followers: readonly number[]): Promise<number> =>
    (await runLeader(path, followers)).port,
  load: (job: BareJob): Promise<BareResult> => runBareLoad(job, windowEvents.begin, windowEvents.end),
};
export type Calls = typeof calls;

answerCalls(calls);

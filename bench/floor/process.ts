/** One process of the floor: the leader, a follower or the load, as its parent decides. */
import { answerCalls, windowEvents } from '../support/answer-calls.ts';
import type { PointSpec } from '../support/load/measure.ts';
import { follow } from './follower.ts';
import { Leader, type LeaderPorts } from './leader.ts';
import { type FloorResult, runFloorLoad } from './load.ts';
import { Log } from './log.ts';

let leader: Leader | null = null;

const calls = {
  async lead(file: string): Promise<LeaderPorts> {
    leader = new Leader(await Log.open(file, null));
    return leader.listen();
  },
  discarded: (): number => leader!.stack.discarded,
  follow: (file: string, ports: LeaderPorts): Promise<void> => follow(file, ports),
  load: (port: number, spec: PointSpec): Promise<FloorResult> => runFloorLoad(port, spec, windowEvents),
};
export type Calls = typeof calls;

answerCalls(calls);

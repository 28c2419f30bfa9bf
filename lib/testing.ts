/**
 * A node for tests, and the simulator: whole clusters in one thread over virtual time, with checkers for what their
 * clients observed.
 */
export { startTestNode, type TestNode, type TestNodeOptions } from './testing/test-node.ts';
export { simulate, type SimulateOptions, type SimulateResult } from './testing/simulate.ts';
export type { Replica } from './testing/replica.ts';
export { faultErrors } from './testing/expected-errors.ts';
export {
  simulateUpgrade,
  type SimulateUpgradeOptions,
  type UpgradeActor,
  type UpgradeReplica,
} from './testing/simulate-upgrade.ts';
export { Simulation, type SimClientOptions, type SimulationOptions } from './testing/cluster/simulation.ts';
export type { World, WorldOptions } from './testing/world.ts';
export type { SimNode } from './testing/cluster/sim-node.ts';
export type { DiskFault } from './testing/cluster/sim-storage.ts';
export type { Place, SimNetwork } from './testing/cluster/sim-network.ts';
export type { EventQueue } from './testing/event-queue.ts';
export type { Random } from './core/random.ts';
export type { VersionRange } from '../protocol/constants.ts';
export type { Conditions } from './testing/faults.ts';
export { SafetyViolation } from './testing/checks/core-checker.ts';
export {
  checkLinearizable,
  type Operation,
  type SequentialModel,
  type Verdict,
} from './testing/checks/linearizability.ts';
export {
  stackModel,
  type StackInput,
  type StackOutput,
  type StackState,
} from './testing/checks/stack-model.ts';
export { faultNames, type FaultName } from './testing/cluster/nemesis.ts';
export type { Actor, ClusterScenarioResult } from './testing/cluster/cluster-scenario.ts';
export { ScenarioFailure, type ScenarioOptions } from './testing/scenario.ts';
export type { AdvanceOptions, TestClock } from './testing/test-clock.ts';

import type { ServiceDefinition } from '../node/4-serve-requests/services/node-service.ts';
import { workHealth } from '../work-health/work-monitor.ts';
import { BUILT_IN } from './data-types.ts';

/** The services that every node of `cordwood` runs, whatever its machine. */
export const SERVICES: readonly ServiceDefinition[] = [
  ...BUILT_IN.flatMap(({ service }) => service ?? []),
  // A wrapper that is written by hand hides the parts that would bring it.
  workHealth,
];

import type { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

/** Returns the findings of the leader about the callbacks of its machine, as `code callback`. */
export function callbackFaults({ leader }: SimulatedCluster): string[] {
  const { findings } = leader!.raft!.explain();
  return findings.flatMap(({ code, data }) =>
    data?.['callback'] === undefined ? [] : [`${code} ${String(data['callback'])}`],
  );
}

// @shares-process
import t from '../support/tap.ts';
import { parseAllDocuments } from 'yaml';
import { readDocument } from './support/fences.ts';

interface Workload {
  readonly spec: { readonly template: { readonly spec: { readonly containers: readonly object[] } } };
}

t.test('example pods have the settings that the restricted Pod Security Standard requires', async (t) => {
  for (const manifest of [
    readDocument('examples/replicas/deployment.yaml'),
    readDocument('examples/replicas/statefulset.yaml'),
    readDocument('deploy/dapr/deployment.yaml'),
  ]) {
    const pod = (parseAllDocuments(manifest).at(-1)!.toJS() as Workload).spec.template.spec;
    t.hasStrict(pod, { securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } } });
    for (const container of pod.containers)
      t.hasStrict(container, {
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
      });
  }
});

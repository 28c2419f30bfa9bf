// @shares-process
import t from '../../support/tap.ts';
import { absentWork, describeWork } from '../../../lib/server/metrics/describe-work.ts';
import type { MetricSink } from '../../../lib/operations/metric-sink.ts';
import { workMonitorOf } from '../../../lib/work-health/work-monitor.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

t.test('each gauge of a queue can be looked up, and only a dropped queue reads as 0', async (t) => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  const mail = cluster.defaultClient.queue('mail');
  await cluster.settle(Promise.all([mail.push(1), mail.push(2), mail.pause()]));
  await cluster.settle(mail.schedule('digest', { everyMs: 3_600_000 }, 1));
  await cluster.run(1000);
  const monitor = workMonitorOf(cluster.leader!.raft!)!;
  const survey = monitor.survey();
  const valueOf = absentWork(survey, (namespace) => monitor.isComplete(namespace));
  const names = new Set<string>();
  const gauge: MetricSink['gauge'] = (name, _help, values) => {
    for (const [labels, value] of typeof values === 'number' ? [] : values) {
      if (!('queue' in labels)) continue;
      names.add(name);
      t.equal(valueOf(name, labels), value, name);
      t.equal(valueOf(name, { ...labels, queue: 'dropped' }), 0);
      t.equal(absentWork(survey, () => false)(name, { ...labels, queue: 'not surveyed' }), undefined);
    }
  };
  describeWork({ gauge, counter: () => undefined, histogram: () => undefined }, survey);
  t.ok(names.has('cordwood_queue_jobs') && names.has('cordwood_schedule_failures'));
});

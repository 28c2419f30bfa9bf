// @shares-process
import t from '../../../support/tap.ts';
import { FindingTracker } from '../../../../lib/node/8-api/status/finding-tracker.ts';
import { warning } from '../../../../lib/util/finding.ts';

t.test('an unused directory is announced, but is not in the metric that triggers alerts', async (t) => {
  const tracker = new FindingTracker();
  const findings = [
    warning('members', 'DIRECTORY_UNUSED', 'unused'),
    warning('members', 'REPLICAS', 'too few'),
  ];
  tracker.update(findings, 0);
  t.strictSame(
    tracker.update(findings, 60_000).map(({ finding }) => finding),
    findings,
  );
  t.strictSame(tracker.counts(), { REPLICAS: 1 });
});

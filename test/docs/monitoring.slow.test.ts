import t from '../support/tap.ts';
import { FindingCodes } from '../../lib/util/finding.ts';
import { readDocument } from './support/fences.ts';

t.test('docs/monitoring.md lists exactly the codes that findings have', async (t) => {
  const text = readDocument('docs/monitoring.md');
  const section = text.slice(text.indexOf('## Findings'));
  const listed = [...section.matchAll(/^- `([A-Z_]+)`: \S/gm)].map(([, code]) => code);
  t.strictSame(listed.sort(), [...FindingCodes].sort());
});

// @shares-process
import t from '../support/tap.ts';
import { lint } from './support/lint.ts';
import { testDir } from '../support/test-dir.ts';

const allowed: [file: string, code: string][] = [
  ['lib/core/election.ts', "import { a } from './quorum.ts';"],
  [
    'lib/log/segments/segment.ts',
    "import fs from 'node:fs'; import type { Index } from '../../core/types.ts';",
  ],
  [
    'lib/node/9-turns/driver.ts',
    "import { a } from '../../log/segment.ts'; import { b } from '../../../protocol/errors.ts';",
  ],
  [
    'lib/node/9-turns/driver.ts',
    "import { a } from '../../util/errors.ts'; import { Piscina } from 'piscina';",
  ],
  ['lib/data/crdts/state/slice.ts', "import { a } from '../../../bytes/keyed/keyed-map.ts';"],
  ['lib/bytes/fields.ts', "import { isUtf8 } from 'node:buffer';"],
  ['lib/server/http.ts', "import { Hono } from 'hono'; import { a } from '../client/client.ts';"],
  ['lib/server/resp/reply.ts', "import { a } from '../conversions/json-thread.ts'; import '../limits.ts';"],
  ['lib/server/access/http-access.ts', "import { a } from '../routes/http-reply.ts'; import './caller.ts';"],
  ['lib/server/server.ts', "import { a } from './binary/binary-connection.ts';"],
  ['protocol/codec.ts', "import type { Index } from '../lib/core/types.ts';"],
  ['lib/index.ts', "export * from './server.ts'; export type { A } from './core/types.ts';"],
  ['bin/cordwood.ts', "import { Command } from 'commander'; await import('../lib/server.ts');"],
  ['lib/node/node.ts', "import { a } from './9-turns/driver.ts';"],
  ['lib/node/7-repair/log/log-repair.ts', "import type { A } from '../../3-apply-writes/apply/applier.ts';"],
  ['lib/node/7-repair/layer.ts', "import { a } from '../6-maintenance/layer.ts';"],
  ['lib/built-in/data-types.ts', "import { a } from '../extensions/bullmq/index.ts';"],
  ['lib/extensions/workflows/index.ts', "import { a } from '../../data/maps/index.ts';"],
  ['test/anything.test.ts', "import { a } from '../lib/core/types.ts'; import '../bin/cordwood.ts';"],
];

const forbidden: [file: string, code: string][] = [
  ['lib/core/election.ts', "import fs from 'node:fs';"],
  ['lib/core/election.ts', "import type { A } from '../../lib/protocol.ts';"],
  ['lib/core/election.ts', "import { a } from '../errors.ts';"],
  ['lib/core/election.ts', "type A = import('../node/types.ts').A;"],
  ['lib/bytes/fields.ts', "import fs from 'node:fs';"],
  ['lib/data/crdts/state/slice.ts', "import { a } from '../../../machine/index.ts';"],
  ['lib/data/crdts/state/slice.ts', "import { decode } from '@msgpack/msgpack';"],
  ['lib/log/segments/segment.ts', "import type { A } from '../../transport/transport.ts';"],
  ['lib/log/segments/segment.ts', "export { a } from '../../machine/state-machine.ts';"],
  ['lib/node/9-turns/driver.ts', "await import('../../server/index.ts');"],
  ['lib/node/9-turns/driver.ts', "import { pino } from 'pino';"],
  ['lib/node/9-turns/driver.ts', "import { a } from 'cordwood/client';"],
  ['lib/node/9-turns/driver.ts', "import { a } from '../../index.ts';"],
  ['lib/operations/data-type.ts', "import type { A } from '../server/server.ts';"],
  ['lib/server/http.ts', "import { a } from '../testing/index.ts';"],
  ['lib/index.ts', "import '../bin/cordwood.ts';"],
  ['lib/built-in/client.ts', "import { a } from '../../test/helper.ts';"],
  ['lib/node/3-apply-writes/apply/applier.ts', "import type { A } from '../../9-turns/driver.ts';"],
  ['lib/node/3-apply-writes/apply/applier.ts', "import type { A } from '../../7-repair/log/log-repair.ts';"],
  ['lib/node/3-apply-writes/apply/applier.ts', "import type { A } from '../layer.ts';"],
  ['lib/node/9-turns/turn.ts', "import { a } from '../optional/backup/backup-service.ts';"],
  ['lib/node/unheard/of.ts', "import { a } from '../0-base/loop/replies.ts';"],
  ['lib/node/node.ts', "import type { A } from '../data/queues/operations.ts';"],
  ['lib/client/client.ts', "import { a } from '../built-in/machine.ts';"],
  ['lib/server/http.ts', "import { a } from '../data/maps/routes.ts';"],
  ['lib/server/http.ts', "import type { A } from '../client.ts';"],
  ['lib/server/resp/reply.ts', "import { a } from '../http/http-body.ts';"],
  ['lib/server/access/http-access.ts', "import type { A } from '../http/http-gateway.ts';"],
  ['lib/server/connections/flow.ts', "import { a } from '../binary/large-answers.ts';"],
  ['lib/server/limits.ts', "import { a } from './memory/budget.ts';"],
  ['lib/server/unheard/of.ts', "import { a } from '../limits.ts';"],
  ['lib/engine.ts', "export { a } from './data/stacks/index.ts';"],
  ['lib/engine.ts', "export * from './client.ts';"],
  ['lib/data/queues/index.ts', "import { a } from '../maps/index.ts';"],
  ['lib/data/queues/index.ts', "import { a } from '../../extensions/bullmq/index.ts';"],
  ['lib/restore/undo/undo.ts', "import { a } from '../../extensions/workflows/copy.ts';"],
  ['lib/extensions/adapters/keyv.ts', "import { a } from '../dapr/grpc.ts';"],
  ['lib/extensions/workflows/index.ts', "import { a } from '../../data/stacks/index.ts';"],
  ['lib/extensions/adapters/keyv.ts', "import type { A } from '../../client.ts';"],
  ['lib/unheard/of.ts', "import { a } from '../core/types.ts';"],
  ['protocol/codec.ts', "import { a } from '../lib/core/types.ts';"],
];

/** Returns the number of complaints about each case. Cases of the same file are its lines. */
async function complaints(directory: string, cases: [file: string, code: string][]): Promise<number[]> {
  const files: Record<string, string> = {};
  const lines = cases.map(([file, code], i) => {
    const own = code.replace(/(?<=\{ |type )[aAb]\b|\bfs(?= from)/g, `$&${i}`);
    files[file] = `${files[file] ?? ''}${own}\n`;
    return files[file].split('\n').length - 1;
  });
  const found = await lint(directory, files, 'layers');
  return cases.map(
    ([name], i) => found.filter(({ file, line }) => file === name && line === lines[i]).length,
  );
}

t.test('imports that go down are fine', async (t) => {
  const counts = await complaints(testDir(t), allowed);
  allowed.forEach(([file, code], i) => t.equal(counts[i], 0, `${file}: ${code}`));
});

t.test('imports that go up are errors', async (t) => {
  const counts = await complaints(testDir(t), forbidden);
  forbidden.forEach(([file, code], i) => t.equal(counts[i], 1, `${file}: ${code}`));
});

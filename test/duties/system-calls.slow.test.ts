import { realpathSync } from 'node:fs';
import { honoursOpenFlags } from '../../lib/log/disk/file-system.ts';
import { distDirectory } from '../support/built.ts';
import { modulePath } from '../support/module-path.ts';
import t from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { ClusterTrace } from './support/cluster-trace.ts';
import { lacksStrace, type SystemCall, traceProgram } from './support/strace.ts';

/** The least that the story causes. A trace that is empty, or is no longer understood, must not pass. */
const MIN_COUNTS = {
  voteRequest: 3,
  voteResponse: 3,
  appendAck: 3,
  'appendAck from the log thread': 10,
  'new segment': 4,
  'installed snapshot': 1,
};

t.test(
  'no response, ack or vote leaves a real node before its writes are durable',
  { skip: lacksStrace() },
  async (t) => {
    const directory = realpathSync(testDir(t));
    const story = [
      modulePath('test/duties/support/cluster-story.ts'),
      `${distDirectory()}/bin/cordwood.js`,
      directory,
    ];
    const calls = await traceProgram(story, `${directory}/trace`);
    const check = (calls: readonly SystemCall[]): ClusterTrace => {
      const trace = new ClusterTrace(directory);
      for (const call of calls) trace.follow(call);
      return trace;
    };

    const { answered, counts, directories } = check(calls);
    t.equal(answered.size, 50, 'every response is checked');
    for (const [what, least] of Object.entries(MIN_COUNTS))
      t.ok((counts.get(what) ?? 0) >= least, `${what}: ${counts.get(what)} checked`);

    const withoutSyncs = (path: RegExp): SystemCall[] =>
      calls.filter(({ name, args }) => !(name.endsWith('sync') && path.test(args)));
    for (const path of [/\/vote>/, /\/log>/, /\/host-\d>/])
      t.throws(
        () => check(withoutSyncs(path)),
        /is not durable/,
        `the check fails without the syncs of ${path}`,
      );

    // On other file systems, the log takes its fallback path. CI must test the usual one.
    if (!honoursOpenFlags(directory) && process.env['NEEDS_STRACE'] !== '1') return;
    t.ok(
      directories.every(({ directWrites }) => directWrites > 10),
      'the log uses direct writes',
    );
    const withoutFlag = calls.map((call) => ({ ...call, args: call.args.replace('O_DSYNC', '') }));
    t.throws(() => check(withoutFlag), /is not durable/, 'the check fails without O_DSYNC');
  },
);

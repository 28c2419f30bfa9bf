// The scheduler of examples/ as its users run it: three processes whose clocks are an hour apart. One is frozen for longer
// than its lease, and the leader is killed.
import t from '../../support/tap.ts';
import { DocumentedPorts } from '../../docs/support/documented-ports.ts';
import { readDocument } from '../../docs/support/fences.ts';
import { Workplace } from '../../docs/support/workplace.ts';
import type { Running } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';

/** Two workers do forty in the time of a lease, and some must be left after it. */
const JOBS = 200;
const CLOCKS_MS = [0, 3_600_000, -3_600_000];

/** What each process does with a job, in place of printing it, and how many are left. */
const WORK = `
const say = (what, { id, value }) =>
  typeof value === 'number' && console.log([what, value, node.status().leader].join(' '));
let freezes = process.argv[3] === 'first';
if (freezes) await jobs.pushMany([...Array(${JOBS}).keys()]);
setInterval(async () => {
  const counts = await jobs.status().catch(() => null);
  if (counts !== null) console.log('left ' + (counts.waiting + counts.delayed + counts.taken));
}, 200);
await jobs.work(
  async (job) => {
    say('begins', job);
    if (freezes && typeof job.value === 'number') {
      freezes = false;
      process.kill(process.pid, 'SIGSTOP');
    }
    await new Promise((resolve) => setTimeout(resolve, 100));
    await job.ack();
    say('done', job);
  },
  { leaseMs: 2000, onError: (error, job) => say('late', job) },
);
`;

interface Said {
  readonly what: string;
  readonly job: number;
  readonly leader: number;
}

function saidBy(process: Running): Said[] {
  return [...process.stdout().matchAll(/^(begins|done|late) (\d+) (\d*)$/gm)].map(
    ([, what, job, leader]) => ({
      what: what!,
      job: Number(job),
      leader: Number(leader),
    }),
  );
}

t.test('no job is lost, and none is finished by two', async (t) => {
  const example = await DocumentedPorts.ofItsOwn().replaceIn(readDocument('examples/job-scheduler.js'));
  const [before, work] = example.split(/(?=^await jobs\.work\()/m);
  t.ok(work, 'the example ends with its work');
  const program = `${before}${WORK}`;
  const places = await Promise.all(
    CLOCKS_MS.map((ms) =>
      Workplace.open(t, {
        NODE_OPTIONS: `--import=data:text/javascript,const{now}=Date;Date.now=()=>now.call(Date)-(${-ms})`,
      }),
    ),
  );
  const all: Running[] = [];
  const start = (id: number, ...args: string[]): Running => {
    const process = places[id - 1]!.startModule(program, [String(id), ...args]);
    all.push(process);
    return process;
  };
  t.teardown(async () => {
    for (const { child } of all) child.kill('SIGKILL');
    await Promise.all(all.map(({ finished }) => finished));
  });
  const nodes = [start(1, 'first'), start(2), start(3)];
  const said = (): Said[] => all.flatMap(saidBy);

  // Frozen in the middle of a job, which another worker gets when the lease is over. It stops itself:
  // a signal from here might come after its acknowledgement.
  const frozen = nodes[0]!;
  const { job } = await until('a worker at work', () => saidBy(frozen)[0]);
  const times = (what: string): number =>
    said().filter((each) => each.what === what && each.job === job).length;
  await until('another one to take its job', () => times('begins') > 1);
  frozen.child.kill('SIGCONT');
  const seen = said().length;
  await until('work to continue', () => said().length > seen + 6);

  // The leader dies, perhaps in the middle of a job.
  const { leader } = said().findLast((each) => each.leader > 0)!;
  const killed = nodes[leader - 1]!;
  killed.child.kill('SIGKILL');
  await killed.finished;
  start(leader);
  const mark = all.map((process) => process.stdout().length);
  await until('all jobs to be over', () =>
    all.some((process, i) => process !== killed && process.stdout().slice(mark[i]).includes('left 0\n')),
  );
  const last = saidBy(killed).at(-1)!;
  for (let each = 0; each < JOBS; each++) {
    const count = said().filter(({ what, job }) => what === 'done' && job === each).length;
    // The last job of the process that was killed may have been done before it could say so.
    const isOpen = last.what === 'begins' && last.job === each;
    t.ok(count === 1 || (isOpen && count === 0), `job ${each} was finished ${count} times`);
  }
});

/** One benchmark: a program that takes `--help`. */
export interface Benchmark {
  /** Relative to this folder, without its extension. */
  readonly program: string;
  readonly measures: string;
  /** Arguments with which it ends within seconds. The tests run it so, and its figures then mean nothing. */
  readonly short: string;
  readonly nodeFlags?: readonly string[];
}

const MOMENT = '--secs=0.1 --warm=0 --rounds=1';

/** By the words that follow `npm run bench --`. */
export const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  throughput: {
    program: 'throughput',
    measures: 'stacks, maps, locks, jobs and CRDTs; also over TLS',
    short: `${MOMENT} --conc=8 --heat=0 --nodes=1 --log-ahead=0`,
  },
  compare: {
    program: 'compare',
    measures: 'this checkout against another revision, in turn',
    short: `${MOMENT} --conc=8 --heat=0 --log-ahead=0`,
  },
  calls: {
    program: 'calls',
    measures: 'JavaScript calls and functions for one write and one read, which do not depend on the host',
    short: '--count=10',
  },
  published: {
    program: 'published',
    measures: 'the comparisons of docs/performance.md',
    short: '--only=footprint',
  },
  peers: {
    program: 'peers',
    measures: 'pushes, beside etcd, Redis, ZooKeeper, and the least that Node can do',
    short: `${MOMENT} --peers=floor --loads=8x1 --heat=0 --log-ahead=0`,
  },
  'first-seconds': {
    program: 'first-seconds',
    measures:
      'pushes and pops of a new cluster and of a new leader, beside warm nodes and a replicated Redis',
    short: '--secs=0.1 --rounds=1 --heat=0',
  },
  objects: {
    program: 'objects',
    measures: 'pushes and pops of objects, beside Redis with JSON',
    short: '--conc=8 --secs=0.1 --rounds=1 --heat=0',
  },
  workers: {
    program: 'workers',
    measures: '`stack.work`, beside Redis with `LMOVE` and `LREM`',
    short: '--conc=8 --secs=0.1 --rounds=1 --heat=0',
  },
  embedded: {
    program: 'embedded',
    measures: 'calls inside the leader, beside Raft in C and in Go',
    short: `${MOMENT} --conc=8 --nodes=1 --heat=0 --log-ahead=0 --beside=none`,
  },
  web: {
    program: 'web',
    measures: 'requests and Socket.IO broadcasts of a web app with embedded nodes, beside Redis',
    short: '--wirings=recommended --secs=0.1 --rounds=1 --heat=0 --warm=0.1',
  },
  thread: {
    program: 'apps/thread/main',
    measures: 'event loop delay and jobs of an embedded node, with and without `thread: true`',
    short: '--loads=rest,8 --secs=0.05 --rounds=1 --nodes=1 --heat=0',
  },
  jobs: {
    program: 'apps/jobs',
    measures: 'jobs with a worker, beside RabbitMQ or BullMQ',
    short: `${MOMENT} --conc=8 --rates= --heat=0 --log-ahead=0 --beside=none`,
  },
  latency: {
    program: 'apps/latency',
    measures: 'puts at a fixed rate or at random, beside Redis',
    short: '--systems=cordwood --rate=100 --keys=100 --heat=0 --secs=0.2 --rounds=1',
  },
  zones: {
    program: 'zones/main',
    measures: 'jobs, puts and gets of an app in three zones or regions, beside RabbitMQ and etcd',
    short: '--beside=none --secs=0.2 --heat=0 --rounds=1',
  },
  everyday: {
    program: 'apps/everyday/main',
    measures: 'CPU at moderate rates, cold nodes, a rolling restart',
    short: '--parts=cold --rounds=1 --scale=0.02',
  },
  export: {
    program: 'export',
    measures: 'rate and memory of cordwood export and cordwood import',
    short: '--types=map --sizes-mb=0.1 --nodes=1',
  },
  backup: {
    program: 'backup',
    measures: 'a continuous backup: what it loses and costs, and a restore',
    short: '--parts=loss,idle --nodes=1 --conc=4 --secs=0.1 --rounds=1',
  },
  crowd: {
    program: 'apps/crowd',
    measures: 'a job beside idle queues, workers and connections; fan-out to subscribers, beside Redis',
    short: '--kinds=workers --counts=10 --jobs=5 --rounds=1',
  },
  'idle-waits': {
    program: 'apps/idle-waits',
    measures: 'a command of a custom machine beside idle waiting queries, with and without `waitKeys`',
    short: '--idle=10 --secs=0.02 --warm=0 --rounds=1',
  },
  bullmq: {
    program: 'bullmq',
    measures: 'BullMQ on Redis, PostgreSQL and Cordwood',
    short: '--stores=embedded --calls=4 --bulk=10 --secs=0.05 --rounds=1 --heat=0',
  },
  transactions: {
    program: 'transactions',
    measures: 'transactions, beside PostgreSQL',
    short: '--callers=4 --secs=0.1 --rounds=1 --heat=0 --log-ahead=0',
  },
  workflows: {
    program: 'workflows',
    measures: 'workflows, beside DBOS; long runs, and runs that wait',
    short: '--parts=speed,waiting --runs=4 --secs=0.05 --rounds=1 --heat=0 --waiting=10 --log-ahead=0',
  },
  namespaces: {
    program: 'apps/namespaces',
    measures: 'what namespaces cost',
    short: '--secs=0.05 --rounds=1 --empty=3 --log-ahead=0',
  },
  stacks: {
    program: 'stacks',
    measures: 'bounded pushes, and reading a large stack',
    short: '--bounds=10 --sizes=100,1000 --secs=0.05 --rounds=1 --heat=0 --nodes=1',
  },
  interfaces: {
    program: 'interfaces',
    measures: 'one stack through the library, `nc`, RESP and HTTP',
    short: '--secs=0.05 --rounds=1 --heat=0 --nodes=1',
  },
  resp: {
    program: 'resp',
    measures: '`redis-benchmark`, beside the binary protocol and Redis',
    short: '--loads=1x8 --secs=0.1 --rounds=1 --heat=0 --nodes=1 --log-ahead=0',
  },
  dapr: {
    program: 'dapr',
    measures: 'a state store of Dapr, beside Redis',
    short: '--calls=4 --keys=10 --secs=0.1 --rounds=1 --heat=0 --log-ahead=0',
  },
  http: {
    program: 'http',
    measures: "a node's CPU for an HTTP request, with and without a token",
    short: '--requests=50 --rounds=1',
  },
  failover: {
    program: 'failover',
    measures: 'the leader killed, frozen or stopped under load',
    short: '--faults=kill --rounds=1 --every=20',
  },
  'failover outages': {
    program: 'outages/main',
    measures: 'one host with a bad link or a slow disk, beside etcd',
    short: '--faults=partition --rounds=1 --warm=1 --secs=4 --beside=',
  },
  recovery: {
    program: 'recovery',
    measures: 'all nodes killed with a million values',
    short: '--items=1000 --rounds=1 --nodes=1',
  },
  'catch-up': {
    program: 'catch-up/main',
    measures: 'a returning follower: by the log, by a snapshot, and by its own choice',
    short: '--kinds=commands --commands=4 --rounds=1',
  },
  restart: {
    program: 'restart',
    measures: 'one node killed, beside a program that only reads its files',
    short: '--items=1000 --entries=10 --rounds=1',
  },
  'restart aged': {
    program: 'apps/aging/startup',
    measures: 'startup CPU time after millions of jobs, against a new node',
    short: '--jobs=100 --kills=1',
  },
  scale: {
    program: 'scale',
    measures: '1 to 7 nodes, longer logs, more stacks and sessions',
    short: `${MOMENT} --of=nodes --nodes=1 --conc=8`,
  },
  endurance: {
    program: 'endurance',
    measures: 'memory, files and disk during twenty million calls',
    short: '--calls=2000 --conc=8 --stacks=4 --nodes=1',
  },
  'endurance app': {
    program: 'apps/aging/endurance',
    measures: 'heap, disk and startup time of three embedded replicas during a million jobs',
    short: '--jobs=30 --runs=3 --workers=3 --rows=1',
  },
  keys: {
    program: 'idempotency-keys',
    measures: 'five minutes of idempotency keys on small nodes, through a restart and a snapshot transfer',
    short: '--secs=0.5 --rate=200 --cgroup=off',
  },
  'large-state': {
    program: 'large-state/main',
    measures: 'twenty times as much data as memory',
    short:
      '--mb=1 --kinds=collection,small-jobs --steps=fill,random,drain --secs=0.1 --cgroup=off --against=',
  },
  'pauses requests': {
    program: 'pauses/requests',
    measures: 'how long the largest request of each kind blocks a node',
    short: '--nodes=1 --rounds=1 --stacks=10 --only=list --limit=60000',
  },
  'pauses operations': {
    program: 'pauses/operations',
    measures: "each operation's longest pause, with its most expensive input on each interface",
    short: '--only=queues.progress --limit=60000',
  },
  'pauses collections': {
    program: 'pauses/collections',
    measures: 'how long commands, a snapshot and a restart block a large machine of your own',
    short: '--mb=1 --conc=1 --secs=1 --limit=60000',
  },
  'pauses burst': {
    program: 'pauses/burst',
    measures: 'how long a burst of slow commands blocks the event loop',
    short: '--commands=20',
  },
  'pauses snapshots': {
    program: 'pauses/snapshots',
    measures: 'calls during snapshots of a million values',
    short: '--items=1000 --conc=1 --warm=0 --secs=1 --nodes=1',
  },
  'pauses rewrite': {
    program: 'pauses/rewrite',
    measures: "the main thread's CPU time for a snapshot that rewrites 200 MB",
    short: '--keys=100 --rounds=1',
  },
  'pauses overload': {
    program: 'pauses/overload',
    measures: 'a thousand connections that push without a bound',
    short: '--secs=1 --after=1 --conns=1 --nodes=1',
  },
  footprint: {
    program: 'footprint',
    measures: 'the import, the start of an embedded node, and the writes of an idle app',
    short: '--rounds=1 --idle=1',
  },
  idle: {
    program: 'idle',
    measures: 'what an idle cluster uses, also while dashboards watch it',
    short: '--nodes=1 --secs=1 --settle=0',
  },
  'log-append': {
    program: 'log-append',
    measures: 'the log thread, beside a bare write and sync',
    short: '--secs=0.02 --rounds=1',
  },
  'machine-apply': {
    program: 'machine-apply',
    measures: 'the CPU and memory for applying a push, a lock or a job',
    short: '--scale=0.02',
    nodeFlags: ['--expose-gc'],
  },
  'bullmq-apply': {
    program: 'bullmq-apply',
    measures: "the CPU for applying a job of BullMQ, beside one of the package's own",
    short: '--rounds=2',
  },
};

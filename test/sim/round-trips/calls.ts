import type { Client } from '../../../lib/built-in/client.ts';

/** Round trips with three voters, for a client in the leader's process, in a follower's, and on another host. */
export type Trips = readonly [leader: number, follower: number, remote: number];

export interface Scene {
  readonly client: Client;
  /** A name that nothing else has. */
  readonly name: string;
  /** Aborts after the measurement. */
  readonly signal: AbortSignal;
  /** Lets everything arrive that is on its way. */
  readonly settle: () => Promise<void>;
}

type Measured = () => Promise<unknown>;
/** Prepares a call, and returns what is measured. */
export type Prepare = (scene: Scene) => Measured | Promise<Measured>;
type Case = readonly [Trips, Prepare];

const WRITE: Trips = [1, 2, 2];
const READ: Trips = [1, 1, 2];
const LOCAL: Trips = [0, 0, 1];
const RATE = { limit: 9, perMs: 600_000 };
const TTL = { ttlMs: 600_000 };

/** Returns handles that each have something in them. */
const HANDLES = {
  stack: ({ client, name }: Scene) => filled(client.stack(name), (stack) => stack.push(1)),
  map: ({ client, name }: Scene) => filled(client.map(name), (map) => map.put('a', 1)),
  counter: ({ client, name }: Scene) => client.counter(name),
  cache: ({ client, name }: Scene) => filled(client.cache(name, TTL), (cache) => cache.set('a', 1)),
  limiter: ({ client, name }: Scene) =>
    filled(client.rateLimiter(name, RATE), (limiter) => limiter.take('a')),
  topic: ({ client, name }: Scene) => client.topic(name),
  lock: ({ client, name }: Scene) => client.lock(name),
  election: ({ client, name }: Scene) => client.election(name),
  queue: ({ client, name }: Scene) => filled(client.queue(name), (queue) => queue.push(1, { key: 'a' })),
  workflow: ({ client, name }: Scene) => filled(client.workflow(name), (flow) => flow.start(1, { id: 'a' })),
};

/** Each method of these must have a count. */
export const COUNTED_HANDLES: Record<string, (scene: Scene) => unknown> = HANDLES;

async function filled<Handle>(handle: Handle, fill: (handle: Handle) => Promise<unknown>): Promise<Handle> {
  await fill(handle);
  return handle;
}

function methods<Handle>(
  prefix: string,
  make: (scene: Scene) => Handle | Promise<Handle>,
  calls: Record<string, readonly [Trips, (handle: Handle, scene: Scene) => Promise<unknown>]>,
): Record<string, Case> {
  const cases = Object.entries(calls).map(([method, [trips, call]]): [string, Case] => {
    const prepare: Prepare = async (scene) => {
      const handle = await make(scene);
      return () => call(handle, scene);
    };
    return [`${prefix}.${method}`, [trips, prepare]];
  });
  return Object.fromEntries(cases);
}

/** Measures from a push to the handler of a worker that has had `earlierJobs`. */
function toHandler(
  how: 'work' | 'workInBatches' | 'stack',
  concurrency: number,
  earlierJobs: number,
): Prepare {
  return async ({ client, name, signal, settle }) => {
    const source = how === 'stack' ? client.stack(name) : client.queue(name);
    let onJob = (): void => undefined;
    const options = { concurrency, signal };
    if (how === 'stack') void client.stack(name).work(() => onJob(), options);
    else void client.queue(name)[how](() => onJob(), options);
    const push = (): Promise<void> =>
      new Promise((resolve) => {
        onJob = resolve;
        void source.push(1);
      });
    for (let i = 0; i < earlierJobs; i++) await settle().then(push);
    return push;
  };
}

/** By `handle.method`, with the circumstances after a comma. */
export const CALLS: Record<string, Case> = {
  ...methods('client', ({ client }) => client, {
    status: [LOCAL, (client) => client.status()],
    stacks: [READ, (client) => client.stacks().next()],
    maps: [READ, (client) => client.maps().next()],
    locks: [READ, (client) => client.locks().next()],
    counters: [READ, (client) => client.counters().next()],
    queues: [READ, (client) => client.queues().next()],
    queueStats: [READ, (client) => client.queueStats().next()],
    merged: [LOCAL, (client, { name }) => client.merged.counter(name).add(1)],
    'transaction, only writes': [
      WRITE,
      (client, { name }) => client.transaction((tx) => tx.map(name).put('a', 1)),
    ],
    'transaction, three reads in a row': [
      [1, 3, 5],
      (client, { name }) =>
        client.transaction(async (tx) => {
          for (const key of 'abc') await tx.map(name).get(key);
          tx.map(name).put('d', 1);
        }),
    ],
  }),
  ...methods('stack', HANDLES.stack, {
    create: [WRITE, (stack) => stack.create()],
    push: [WRITE, (stack) => stack.push(1)],
    pushMany: [WRITE, (stack) => stack.pushMany([1, 2])],
    pop: [WRITE, (stack) => stack.pop()],
    'pop, ready to wait': [[1, 3, 3], (stack) => stack.pop({ waitMs: 1000 })],
    popMany: [WRITE, (stack) => stack.popMany(2)],
    range: [READ, (stack) => stack.range()],
    values: [READ, (stack) => stack.values().next()],
    trim: [WRITE, (stack) => stack.trim(1)],
    clear: [WRITE, (stack) => stack.clear()],
    move: [WRITE, (stack, { name }) => stack.move(`${name}-moved`)],
    top: [READ, (stack) => stack.top()],
    size: [READ, (stack) => stack.size()],
    exists: [READ, (stack) => stack.exists()],
    drop: [WRITE, (stack) => stack.drop()],
  }),
  ...methods('map', HANDLES.map, {
    get: [READ, (map) => map.get('a')],
    'get, local': [LOCAL, (map) => map.get('a', { level: 'local' })],
    entry: [READ, (map) => map.entry('a')],
    put: [WRITE, (map) => map.put('a', 2)],
    keep: [WRITE, (map) => map.keep('b', 2, TTL)],
    delete: [WRITE, (map) => map.delete('a')],
    transact: [WRITE, (map) => map.transact({ changes: [{ key: 'a', value: 2 }] })],
    list: [READ, (map) => map.list().next()],
    pages: [READ, (map) => map.pages().next()],
    count: [READ, (map) => map.count()],
    clear: [WRITE, (map) => map.clear('a')],
  }),
  ...methods('counter', HANDLES.counter, {
    add: [WRITE, (counter) => counter.add()],
    addExpiring: [WRITE, (counter) => counter.addExpiring(1, TTL.ttlMs)],
    get: [READ, (counter) => counter.get()],
    delete: [WRITE, (counter) => counter.delete()],
  }),
  ...methods('cache', HANDLES.cache, {
    get: [READ, (cache) => cache.get('a')],
    set: [WRITE, (cache) => cache.set('a', 2)],
    delete: [WRITE, (cache) => cache.delete('a')],
    'fetch, a hit': [READ, (cache) => cache.fetch('a', () => 1)],
    'fetch, a miss': [[3, 5, 6], (cache) => cache.fetch('b', () => 1)],
  }),
  'cache.fetch, a hit that may be stale': [
    LOCAL,
    async ({ client, name, settle }) => {
      const cache = client.cache(name, { ...TTL, maxStalenessMs: 400 });
      const fetch = (): Promise<unknown> => cache.fetch('a', () => 1);
      await cache.set('a', 1);
      await cache.get('a', { level: 'linearizable' });
      // The measured call is the first for which that read is too old.
      for (let i = 0; i < 3; i++) await settle().then(() => void fetch());
      return fetch;
    },
  ],
  ...methods('limiter', HANDLES.limiter, {
    take: [WRITE, (limiter) => limiter.take('a')],
    reset: [WRITE, (limiter) => limiter.reset('a')],
  }),
  'limiter.take, the first with a name': [
    [2, 4, 4],
    ({ client, name }) =>
      () =>
        client.rateLimiter(name, RATE).take('a'),
  ],
  ...methods('topic', HANDLES.topic, {
    publish: [WRITE, (topic) => topic.publish(1)],
    subscribe: [READ, (topic, { signal }) => topic.subscribe(() => undefined, { signal })],
  }),
  ...methods('lock', HANDLES.lock, {
    acquire: [WRITE, (lock) => lock.acquire(TTL)],
    tryAcquire: [WRITE, (lock) => lock.tryAcquire(TTL)],
    run: [[2, 4, 4], (lock) => lock.run(() => undefined)],
    state: [READ, (lock) => lock.state()],
    waiting: [READ, (lock) => lock.waiting()],
  }),
  ...methods('election', HANDLES.election, {
    campaign: [WRITE, (election) => election.campaign(1, TTL)],
    leader: [READ, (election) => election.leader()],
  }),
  ...methods('queue', HANDLES.queue, {
    push: [WRITE, (queue) => queue.push(1)],
    pushMany: [WRITE, (queue) => queue.pushMany([1, 2])],
    job: [READ, (queue) => queue.job(1)],
    inspect: [READ, (queue) => queue.inspect(1)],
    find: [READ, (queue) => queue.find({ key: 'a' }).next()],
    cancel: [WRITE, (queue) => queue.cancel('a')],
    take: [WRITE, (queue) => queue.take({ leaseMs: TTL.ttlMs })],
    takeMany: [WRITE, (queue) => queue.takeMany(2, { leaseMs: TTL.ttlMs })],
    consume: [WRITE, async (queue, { signal }) => void (await queue.consume({ signal }).next()).value!.ack()],
    pause: [WRITE, (queue) => queue.pause()],
    resume: [WRITE, (queue) => queue.resume()],
    pauseGroup: [WRITE, (queue) => queue.pauseGroup('g')],
    resumeGroup: [WRITE, (queue) => queue.resumeGroup('g')],
    stats: [READ, (queue) => queue.stats()],
    status: [READ, (queue) => queue.status()],
    set: [WRITE, (queue) => queue.set({ maxTaken: 1 })],
    setGroup: [WRITE, (queue) => queue.setGroup('g', { maxTaken: 1 })],
    groups: [READ, (queue) => queue.groups().next()],
    list: [READ, (queue) => queue.list('waiting').next()],
    failed: [READ, (queue) => queue.failed().next()],
    reasons: [READ, (queue) => queue.reasons()],
    retry: [WRITE, (queue) => queue.retry()],
    discard: [WRITE, (queue) => queue.discard()],
    promote: [WRITE, (queue) => queue.promote()],
    schedule: [WRITE, (queue) => queue.schedule('s', { everyMs: 3_600_000 }, 1)],
    unschedule: [WRITE, (queue) => queue.unschedule('s')],
    schedules: [READ, (queue) => queue.schedules()],
    drop: [WRITE, (queue) => queue.drop()],
  }),
  ...methods('job', async (scene) => (await (await HANDLES.queue(scene)).take({ leaseMs: TTL.ttlMs }))!, {
    ack: [WRITE, (job) => job.ack()],
    finish: [WRITE, (job) => job.finish(1)],
    extend: [WRITE, (job) => job.extend()],
    fail: [WRITE, (job) => job.fail('no')],
  }),
  'stack.work, from push to the handler of an idle worker': [[2, 4, 4], toHandler('stack', 1, 2)],
  'queue.work, from push to handler': [WRITE, toHandler('work', 1, 2)],
  'queue.work, with ten slots': [WRITE, toHandler('work', 10, 2)],
  'queue.work, the first job after a pause': [[1, 3, 3], toHandler('work', 1, 0)],
  'queue.workInBatches': [WRITE, toHandler('workInBatches', 1, 1)],
  'queue.run': [
    [2, 4, 4],
    async ({ client, name, signal }) => {
      const queue = client.queue(name);
      void queue.work(() => 1, { signal });
      await queue.run(1);
      return () => queue.run(1);
    },
  ],
  ...methods('workflow', HANDLES.workflow, {
    start: [WRITE, (flow) => flow.start(1)],
    tryStart: [WRITE, (flow) => flow.tryStart(1)],
    held: [READ, (flow) => flow.held().next()],
    'resume, of a run that is not held': [[1, 1, 3], (flow) => flow.resume('a')],
    'fail, of a run that is not held': [[1, 1, 3], (flow) => flow.fail('a')],
    'resumeAll, of none': [READ, (flow) => flow.resumeAll()],
    'failAll, of none': [READ, (flow) => flow.failAll()],
    check: [[2, 2, 4], (_, { client, name }) => client.workflow(name, () => 0).check()],
    send: [[2, 3, 4], (flow) => flow.send('a', 'event')],
    cancel: [[3, 5, 7], (flow) => flow.cancel('a')],
    'retry, of a run that has not failed': [[4, 6, 9], (flow) => flow.retry('a')],
    'delete, of no run': [[4, 4, 9], (flow) => flow.delete('b')],
    get: [READ, (flow) => flow.get('a')],
    inspect: [READ, (flow) => flow.inspect('a')],
    list: [READ, (flow) => flow.list().next()],
    schedule: [WRITE, (flow) => flow.schedule('s', { everyMs: 3_600_000 }, 1)],
    unschedule: [WRITE, (flow) => flow.unschedule('s')],
  }),
  'workflow.work, three steps from start to result': [
    [5, 10, 11],
    async ({ client, name, signal }) => {
      const flow = client.workflow(name, async (run) => {
        for (const step of 'abc') await run.step(step, () => 1);
      });
      void flow.work({ signal });
      const run = async (): Promise<unknown> => flow.result(await flow.start(1));
      await run();
      return run;
    },
  ],
};

/** Begins a wait of `scene.client`, and returns it with the call by which `other`, in the leader's process, ends it. */
export type BeginWait = (scene: Scene, other: Client) => Promise<readonly [Promise<unknown>, Measured]>;

/** One commit, and then the news travels one way. */
const NEWS: Trips = [1, 1.5, 1.5];

export const WAITS: Record<string, readonly [Trips, BeginWait]> = {
  'map.watch': [
    NEWS,
    async ({ client, name, signal }, other) => [
      client.map(name).watch('', { signal }).next(),
      () => other.map(name).put('a', 1),
    ],
  ],
  'topic.subscribe, a message': [
    NEWS,
    async ({ client, name, signal }, other) => [
      new Promise((resolve) => void client.topic(name).subscribe(resolve, { signal })),
      () => other.topic(name).publish(1),
    ],
  ],
  'lock.acquire, from a release': [
    NEWS,
    async ({ client, name }, other) => {
      const held = await other.lock(name).acquire(TTL);
      return [client.lock(name).acquire(TTL), () => held.release()];
    },
  ],
  'election.observe': [
    NEWS,
    async ({ client, name, signal }, other) => {
      const leaders = client.election(name).observe({ signal });
      await leaders.next();
      return [leaders.next(), () => other.election(name).campaign(1, TTL)];
    },
  ],
  'queue.result': [
    NEWS,
    async ({ client, name }, other) => {
      const id = await other.queue(name).push(1, { keepResultMs: TTL.ttlMs });
      const job = await other.queue(name).take();
      return [client.queue(name).result(id), () => job!.finish(1)];
    },
  ],
  'stack.pop, from a push': [
    [2, 3.5, 3.5],
    async ({ client, name }, other) => [
      client.stack(name).pop({ waitMs: 60_000 }),
      () => other.stack(name).push(1),
    ],
  ],
  'workflow.result, from an event': [
    [5, 5.5, 5.5],
    async ({ client, name, signal }, other) => {
      const flow = other.workflow(name, (run) => run.waitFor('event'));
      void flow.work({ signal });
      const id = await flow.start(1);
      return [client.workflow(name).result(id), () => flow.send(id, 'event')];
    },
  ],
};

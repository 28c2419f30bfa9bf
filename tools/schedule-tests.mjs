// Decides when each test process starts. The goal is to keep every core busy without starving a test that uses real time.
import { cpus } from 'node:os';

const MAX_IDLE_CORES = 0.25;
const SAMPLE_MS = 400;

/** Long tests elsewhere that only compute, and are scheduled like simulations. Each has its own process. */
const COMPUTATIONS = [
  'core/explore/planted-bugs.slow',
  'core/explore/small-scopes.slow',
  'data/removal.slow',
  'data/transactions/simulated.slow',
  'log/recovery/crash-steps.slow',
  'package-types.slow',
];

/** Tests that need a whole core for one node within a timeout that they cannot raise. They run last, one at a time. */
const SOLITARY = ['operations/redis-crowds.soak', 'operations/slow-consumers.soak'];

/** Simulations use virtual time, so their results do not depend on how much CPU they get. */
export const isSimulation = (file) => file.startsWith('sim/') || COMPUTATIONS.includes(file);

/** Time in which cores did no work. `times.idle` leaves out the time in which they waited for the disk. */
const idleMs = () =>
  cpus().reduce(
    (sum, { times }) => sum + performance.now() - times.user - times.nice - times.sys - times.irq,
    0,
  );

/** Calls `onIdle` after each interval in which CPU time was left over, until the returned function is called. */
function watchIdleTime(onIdle) {
  let last = { atMs: performance.now(), idleMs: idleMs() };
  const timer = setInterval(() => {
    const before = last;
    last = { atMs: performance.now(), idleMs: idleMs() };
    if ((last.idleMs - before.idleMs) / (last.atMs - before.atMs) > MAX_IDLE_CORES) onIdle();
  }, SAMPLE_MS);
  return () => clearInterval(timer);
}

/**
 * Calls `run` once for each group of files, in their order, and resolves when all calls have resolved.
 *
 * Each core gets one real-time test and one simulation. A real-time test alternates between waiting, for example for an
 * election, and starting several processes at once. The simulation, which `run` must give a low priority, uses the core
 * during the waits and yields it during the bursts. Only when no simulation is left does idle time start further
 * real-time tests, up to two per core.
 */
export async function scheduleTests(groups, cores, run, watchIdle = watchIdleTime) {
  const simulations = groups.filter(([file]) => isSimulation(file));
  const solitary = groups.filter(([file]) => SOLITARY.includes(file));
  const realTime = groups.filter(([file]) => !isSimulation(file) && !SOLITARY.includes(file));
  const drain = async (queue) => {
    while (queue.length > 0) await run(queue.shift());
  };
  const extra = new Set();
  const stopWatching = watchIdle(() => {
    // Time that the host takes from a virtual machine also looks idle, so idleness alone is no reason to add load.
    if (simulations.length > 0 || realTime.length === 0 || extra.size >= cores) return;
    const running = run(realTime.shift()).then(() => extra.delete(running));
    extra.add(running);
  });
  await Promise.all(Array.from({ length: cores }, () => [drain(realTime), drain(simulations)]).flat());
  stopWatching();
  await Promise.all(extra);
  await drain(solitary);
}

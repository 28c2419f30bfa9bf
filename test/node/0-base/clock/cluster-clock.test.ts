// @shares-process
import t from '../../../support/tap.ts';
import { ClusterClock } from '../../../../lib/node/0-base/clock/cluster-clock.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import fc from '../../../support/fast-check.ts';

const HOUR_MS = 3_600_000;

/** Clocks that are set by hand. */
class Clocks {
  monoMs = 5000;
  wallMs = 1_800_000_000_000;
  sleptMs = 0;
  readonly runtime = {
    ...systemRuntime,
    now: () => this.monoMs,
    wallNow: () => this.wallMs,
    uptimeMs: () => this.monoMs + this.sleptMs,
  };

  sleep(ms: number): void {
    this.sleptMs += ms;
    this.wallMs += ms;
  }

  pass(ms: number): void {
    this.monoMs += ms;
    this.wallMs += ms;
  }
}

t.test('the cluster clock equals the wall clock while nobody sets that', async (t) => {
  const clocks = new Clocks();
  const clock = new ClusterClock(clocks.runtime, 0);
  for (const ms of [0, 0.4, 0.4, 0.4, 17, 3 * HOUR_MS]) {
    clocks.pass(ms);
    t.equal(clock.stamp(), Math.floor(clocks.wallMs));
  }
});

t.test('a wall clock that is set moves the cluster clock by a thousandth of the time at most', async (t) => {
  for (const sign of [1, -1]) {
    const clocks = new Clocks();
    const clock = new ClusterClock(clocks.runtime, 0);
    const before = clock.stamp();
    clocks.wallMs += sign * 10_000;
    clock.steer(clocks.wallMs);
    t.equal(clock.stamp(), before);
    // In small steps: what a stamp rounds off must not be lost.
    for (let i = 0; i < 36_000; i++) {
      clocks.pass(0.25);
      clock.stamp();
    }
    t.ok(Math.abs(clock.stamp() - (before + 9000 + sign * 9)) <= 1);
    clocks.pass(3 * HOUR_MS);
    t.ok(Math.abs(clock.stamp() - clocks.wallMs) <= 1, 'until it is right');
  }
});

t.test('the time in which the machine slept counts', async (t) => {
  const clocks = new Clocks();
  const clock = new ClusterClock(clocks.runtime, 0);
  const before = clock.stamp();
  clocks.sleep(8 * HOUR_MS);
  t.equal(clock.stamp(), before + 8 * HOUR_MS);
  clocks.sleep(HOUR_MS);
  clocks.wallMs += 24 * HOUR_MS;
  t.equal(clock.stamp(), before + 9 * HOUR_MS, 'but not a step of the wall clock on top of it');
});

t.test('a wall clock that was set back a little hides no later sleep', async (t) => {
  for (const sleptMs of [250, 400, HOUR_MS]) {
    const clocks = new Clocks();
    const clock = new ClusterClock(clocks.runtime, 0);
    const before = clock.stamp();
    clocks.wallMs -= 230;
    t.equal(clock.stamp(), before);
    clocks.sleep(sleptMs);
    t.equal(clock.stamp(), before + sleptMs);
  }
});

t.test('a wall clock that is set back and forth a little is not taken for a sleep', async (t) => {
  const clocks = new Clocks();
  const clock = new ClusterClock(clocks.runtime, 0);
  const before = clock.stamp();
  for (const byMs of [-230, 400, -200, -200, 300]) {
    clocks.wallMs += byMs;
    t.equal(clock.stamp(), before);
  }
});

t.test('a stall between the readings of two clocks is not taken for a sleep', async (t) => {
  const clocks = new Clocks();
  let stallMs = 0;
  const wallNow = (): number => {
    clocks.pass(stallMs);
    stallMs = 0;
    return clocks.wallMs;
  };
  const clock = new ClusterClock({ ...clocks.runtime, wallNow }, 0);
  const before = clock.stamp();
  stallMs = 400;
  clock.stamp();
  t.equal(clock.stamp(), before + 400);
  clocks.wallMs += HOUR_MS;
  t.equal(clock.stamp(), before + 400, 'nor at the next step');
});

t.test('the cluster clock is never behind the time of an entry', async (t) => {
  const clocks = new Clocks();
  const ahead = clocks.wallMs + HOUR_MS;
  const clock = new ClusterClock(clocks.runtime, ahead);
  t.equal(clock.stamp(), ahead);
  clocks.pass(1000);
  t.equal(clock.stamp(), ahead + 1000);
  clocks.pass(3 * HOUR_MS);
  clock.observe(clocks.wallMs + HOUR_MS);
  t.equal(clock.stamp(), clocks.wallMs + HOUR_MS, 'the hours as a follower do not count once more');
  clock.observe(1);
  t.equal(clock.stamp(), clocks.wallMs + HOUR_MS);
});

t.test('a follower adopts the time of new entries of its leader', async (t) => {
  const clocks = new Clocks();
  const clock = new ClusterClock(clocks.runtime, 0);
  const leaderMs = clocks.wallMs - 24 * HOUR_MS;
  clock.observe(leaderMs);
  t.equal(clock.stamp(), clocks.wallMs, 'an old entry says little');
  clock.observe(leaderMs, true);
  clocks.pass(1000);
  t.equal(clock.stamp(), leaderMs + 1000);
});

t.test('after the wall clock was never set, its first real time is accepted', async (t) => {
  const clocks = new Clocks();
  const nowMs = clocks.wallMs;
  clocks.wallMs = 60_000;
  const clock = new ClusterClock(clocks.runtime, 0);
  t.equal(clock.stamp(), 60_000);
  clocks.wallMs = nowMs;
  t.equal(clock.stamp(), nowMs);
});

t.test('a node that leads right after its start uses the median of all clocks', async (t) => {
  /** By how many hours the own clock and those of others are off, and the time of the first entry. */
  const cases: [own: number, others: number[], first: number][] = [
    [24, [0], 0],
    [0, [24], 0],
    [24, [0, 0], 0],
    [0, [24, -24], 0],
    [24, [24, 0], 24],
    [0, [-24], -2],
    [0, [-600_000], 0],
  ];
  for (const [own, others, first] of cases) {
    const clocks = new Clocks();
    const nowMs = clocks.wallMs;
    clocks.wallMs += own * HOUR_MS;
    const clock = new ClusterClock(clocks.runtime, nowMs - 2 * HOUR_MS);
    for (const [member, hours] of others.entries()) clock.hear(member, nowMs + hours * HOUR_MS);
    t.equal(clock.stamp(), nowMs + first * HOUR_MS, `${own} h, others ${others.join(', ')} h`);
    clock.hear(9, nowMs - HOUR_MS);
    t.equal(clock.stamp(), nowMs + first * HOUR_MS, 'it does not change its mind');
  }
});

t.test('the cluster clock never goes back, and stays close to real time', async (t) => {
  const steps = fc.array(fc.record({ ms: fc.nat(10_000), step: fc.integer({ min: -1e7, max: 1e7 }) }));
  await fc.assert(
    fc.property(steps, (all) => {
      const clocks = new Clocks();
      const clock = new ClusterClock(clocks.runtime, 0);
      let last = clock.stamp();
      for (const { ms, step } of all) {
        clocks.pass(ms);
        clocks.wallMs += step;
        clock.steer(clocks.wallMs);
        const now = clock.stamp();
        if (Math.abs(now - last - ms) > ms / 1000 + 1) return false;
        last = now;
      }
      return true;
    }),
  );
  t.pass();
});

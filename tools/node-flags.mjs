// The flags with which test.mjs starts Node. They save CPU time, which determines how long the suite takes.

/**
 * For tests that do not measure their process. They create much short-lived garbage, and run many functions too briefly
 * for optimization to pay off. Their nodes also allocate many buffers, for which V8 would run a full collection every second.
 */
export const COMPUTING_FLAGS = [
  '--min-semi-space-size=32',
  '--initial-old-space-size=256',
  '--invocation-count-for-turbofan=30000',
  '--external-memory-accounted-in-global-limit',
  '--no-flush-bytecode',
];

/** Simulations keep their disks in memory. */
export const SIMULATION_FLAGS = [...COMPUTING_FLAGS, '--initial-old-space-size=512'];

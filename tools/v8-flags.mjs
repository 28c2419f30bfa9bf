/** For tests that mostly compute. They make much short-lived garbage, and need a tenth less time with more room for it. */
export const COMPUTING_FLAGS = ['--min-semi-space-size=32', '--initial-old-space-size=256'];

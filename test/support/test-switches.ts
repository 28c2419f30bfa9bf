// The ways in which the library behaves differently in this project's tests. Every thread that runs simulations imports
// this module, so that `npm run soak` repeats a seed exactly as it ran in the suite. A switch is global because
// tests also load changed copies of the library.

// See protocol/spare-buffers.ts.
Reflect.set(globalThis, Symbol.for('cordwood.overwritesReleasedBuffers'), true);

/** A neighbour on the host: computes for half of the time, until its parent is gone. */
const SLICE_MS = 10;

function compute(): void {
  for (const untilMs = performance.now() + SLICE_MS; performance.now() < untilMs;);
  setTimeout(compute, SLICE_MS);
}

process.once('disconnect', () => process.exit());
compute();

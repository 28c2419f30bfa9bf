// A pool of seats, such as licences or GPUs, on a stack. The seat that was returned last is borrowed first, so caches
// stay warm. If a holder dies or freezes, another borrower moves its seat back after the lease.
//
// A frozen holder continues later, so pass `token` to whatever the seat protects, which must reject lower tokens than
// it has seen. `signal` aborts when the seat is lost.
import { startTestNode } from 'cordwood/testing';

const LEASE_MS = 10_000;

/** Waits for a free seat, and resolves to the result of `use(seat, { token, signal })`. */
async function withSeat(client, use) {
  const enough = new AbortController();
  let result;
  await client.stack('seats').work(
    async (seat, context) => {
      enough.abort(); // take no second seat
      result = client.lock(`seat/${seat}`).run((held) => use(seat, held), { ttlMs: LEASE_MS });
      await Promise.allSettled([result]); // an error of this handler would move the seat to `seats/failed`
      // The transaction fails if the seat has been moved back meanwhile, so no seat is returned twice.
      await client.transaction((tx) => {
        tx.ack(context);
        tx.stack('seats').push(seat);
      });
    },
    { signal: enough.signal, leaseMs: LEASE_MS },
  );
  if (result === undefined) throw new Error('The client was closed before a seat became free.');
  return result;
}

const { client, close } = await startTestNode();
await client.stack('seats').push('gpu-0');

const [first, second] = await Promise.all([1, 2].map(() => withSeat(client, (seat, { token }) => token)));
console.log(first !== second); // true
const render = (seat) => Promise.reject(new Error(`${seat} is too hot`));
console.log(await withSeat(client, render).catch((error) => error.message)); // gpu-0 is too hot
console.log(await client.stack('seats').range()); // [ 'gpu-0' ]
await close();

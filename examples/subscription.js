// A subscription as a workflow: a trial, a charge that is tried again, and a month that a cancellation ends early. It
// runs on a test node here, so that its weeks pass at once. With `Client.connect`, the same code runs for real.
import { StepError, UnrecoverableError } from 'cordwood';
import { startTestNode } from 'cordwood/testing';

const DAY_MS = 86_400_000;
const { client, clock, close } = await startTestNode();

/** Stands for a payment service, which charges once for each idempotency key. */
const charges = new Set();
async function charge(card, key, tries) {
  if (card === 'stolen') throw new UnrecoverableError('the card was declined');
  if (tries === 1) throw new Error('the bank does not answer');
  charges.add(key);
}

// A bug or a careless deployment holds a run until the code is right.
const options = { keepMs: 90 * DAY_MS };
const subscription = client.workflow('subscription', options, async (run, { card }) => {
  const mail = (text) => run.transaction(text, (tx) => tx.queue('mail').push({ to: run.id, text }));
  await mail('welcome');
  // A cancellation is kept if it comes before its wait, such as during a charge.
  const isCancelledWithin = async (days) =>
    (await run.waitFor('cancel', { timeoutMs: days * DAY_MS })) !== undefined;
  let months = 0;
  for (let days = 14; !(await isCancelledWithin(days)); days = 30) {
    try {
      await run.step(`charge ${months + 1}`, ({ key, tries }) => charge(card, key, tries), {
        backoffMs: 3_600_000,
      });
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      await mail('payment failed');
      return `ended: ${error.message}`;
    }
    months++;
  }
  await mail('goodbye');
  return `paid for ${months} months`;
});
const working = subscription.work({ onError: () => {} }); // in each replica; log the errors there

// The id makes it harmless if a customer clicks twice.
for (let click = 0; click < 2; click++) await subscription.start({ card: 'valid' }, { id: 'ann' });
await subscription.start({ card: 'stolen' }, { id: 'bob' });

await clock.advance(50 * DAY_MS);
await subscription.send('ann', 'cancel');

console.log(await subscription.result('ann')); // paid for 2 months
console.log(await subscription.result('bob')); // ended: the card was declined
console.log(charges.size, (await client.queue('mail').status()).waiting); // 2 4

await close();
await working;

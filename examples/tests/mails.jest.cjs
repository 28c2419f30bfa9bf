const { startTestNode } = require('cordwood/testing');

let cordwood;
beforeEach(async () => {
  jest.useFakeTimers();
  cordwood = await startTestNode();
});
afterEach(() => cordwood.close());

test('a delayed mail arrives, whatever the timers of the test do', async () => {
  const mails = cordwood.client.queue('mails');
  await mails.push({ to: 'ann', file: Buffer.from('hello') }, { delayMs: 86_400_000 });
  await cordwood.clock.advance(86_400_000);
  const job = await mails.take();
  expect(job.value).toEqual({ to: 'ann', file: Buffer.from('hello') });
});

// Stand-ins for what an application really does. They write to the file done.log.
import { appendFileSync } from 'node:fs';

const note = (line) => appendFileSync('done.log', `${line}\n`);

export function findPrice(item) {
  note(`price ${item}`);
  return { item, cents: 100 * item.length };
}

export function sendMail({ to }) {
  if (Math.random() < 0.02) throw new Error('the mail server is busy');
  note(`mail ${to}`);
}

export function writeReport(job) {
  note(`report ${job.id}`);
}

import { createInterface } from 'node:readline';
import { Load } from '../../support/cluster/load.ts';
import type { Running } from '../../support/run-program.ts';
import { PATIENCE_MS } from '../../support/until.ts';
import type { NamedHosts } from './named-hosts.ts';

/** A program evaluates each line of its input, and prints the result. A call that fails ends it. */
const program = (connect: string): string => `
  import { createInterface } from 'node:readline';
  import { Client } from 'cordwood';
  ${connect.replace('Client.connect({', `Client.connect({ timeoutMs: ${PATIENCE_MS},`)}
  for await (const line of createInterface({ input: process.stdin })) console.log(JSON.stringify(await eval(line)));
  await client.close();`;

/**
 * A client on the operator's host that pushes 0, 1, 2, … onto a stack of its own. This process keeps the count of the
 * acknowledged pushes, and checks it against the size that each push returns.
 */
export class Ledger {
  readonly name: string;
  readonly load: Load;
  readonly #process: Running;
  readonly #answers: AsyncIterator<string>;

  /** @param connect code from the manual that defines `client` */
  constructor(hosts: NamedHosts, name: string, connect: string) {
    this.name = name;
    this.#process = hosts.start('desk', 'exec node --input-type=module -e "$CODE"', {
      CODE: program(connect),
    });
    this.#answers = createInterface({ input: this.#process.child.stdout! })[Symbol.asyncIterator]();
    this.load = new Load(async (number) => {
      const size = await this.ask(`client.stack('${name}').push(${number})`);
      if (size !== number + 1) throw new Error(`${name}: push ${number} returned the size ${String(size)}`);
    });
  }

  /** Evaluates an expression in the client's process. */
  async ask(expression: string): Promise<unknown> {
    this.#process.child.stdin!.write(`${expression}\n`);
    const answer = await this.#answers.next();
    if (answer.done !== true) return JSON.parse(answer.value);
    throw new Error(`${this.name}: ${expression} failed: ${(await this.#process.finished).stderr}`);
  }

  /** Rejects if a call has failed. */
  async close(): Promise<void> {
    await this.load.stop();
    this.#process.child.stdin!.end();
    await this.#process.finished;
  }

  /** Ends the client while its push may be in flight. */
  async kill(): Promise<void> {
    this.#process.child.kill('SIGKILL');
    await this.load.stop().catch(() => undefined);
  }
}

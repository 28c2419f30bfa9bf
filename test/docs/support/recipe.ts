import { createInterface } from 'node:readline';
import type { Test } from 'tap';
import type { TestCluster } from '../../support/cluster/test-cluster.ts';
import type { Running } from '../../support/run-program.ts';
import { PATIENCE_MS } from '../../support/until.ts';
import { readDocument } from './fences.ts';
import type { Workplace } from './workplace.ts';

/** Returns the constants and functions of an example, without its import and its demonstration. */
export function recipeOf(file: string): string {
  return /^import .*\n([^]+)^const .* startTestNode\(\);$/m.exec(readDocument(`examples/${file}`))![1]!;
}

/** A process with a `client` of the cluster. Its code talks to the test with `tell(message)` and `await hear()`. */
export class RecipeUser<Message> {
  readonly process: Running;

  constructor(
    t: Test,
    place: Workplace,
    cluster: TestCluster,
    code: string,
    take: (message: Message) => void,
  ) {
    this.process = place.startModule(`
      import { createInterface } from 'node:readline';
      import { Client } from 'cordwood/client';
      const client = await Client.connect(${JSON.stringify({ addresses: cluster.addresses, timeoutMs: PATIENCE_MS })});
      const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
      const hear = async () => JSON.parse((await lines.next()).value);
      const tell = (message) => console.log(JSON.stringify(message));
      ${code}`);
    const { child, finished } = this.process;
    // The process may have been killed.
    child.stdin!.on('error', () => undefined);
    createInterface({ input: child.stdout! }).on('line', (line) => take(JSON.parse(line) as Message));
    void finished.then(({ code, stderr }) => code !== null && t.fail(`a process has ended: ${stderr}`));
    t.teardown(() => this.kill());
  }

  tell(message: unknown): void {
    this.process.child.stdin!.write(`${JSON.stringify(message)}\n`);
  }

  async kill(): Promise<void> {
    this.process.child.kill('SIGKILL');
    await this.process.finished;
  }
}

/** Kills the leader, and starts it again once another node leads. */
export async function killLeader(cluster: TestCluster): Promise<void> {
  const leader = await cluster.settled();
  await leader.kill();
  await cluster.settled(leader);
  leader.start();
}

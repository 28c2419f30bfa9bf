import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client } from '../../../../lib/client.ts';
import { loadGrpc } from '../../../../lib/extensions/dapr/grpc.ts';
import { type DaprServer, serveDapr } from '../../../../lib/extensions/dapr/serve-dapr.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import type { Ending } from '../../../support/ending.ts';
import { Sidecar } from './sidecar.ts';

/** A component beside a node in this process, for sidecars of a test. */
export class TestComponent {
  readonly client: Client;
  readonly socket: string;
  readonly lines: string[] = [];
  #server: DaprServer | null = null;
  readonly #sidecars = new Set<Sidecar>();

  private constructor(client: Client, socket: string) {
    this.client = client;
    this.socket = socket;
  }

  static async start(t: Ending): Promise<TestComponent> {
    return TestComponent.startWith(t, Client.local(await startOneNode(t), { timeoutMs: 60_000 }));
  }

  /** Starts a component that uses this client, and closes it. */
  static async startWith(t: Ending, client: Client): Promise<TestComponent> {
    const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-dapr-'));
    const component = new TestComponent(client, path.join(directory, 'cw.sock'));
    t.teardown(async () => {
      await component.stop();
      await component.client.close();
      rmSync(directory, { recursive: true });
    });
    await component.serve();
    return component;
  }

  async serve(): Promise<void> {
    this.#server = await serveDapr({
      grpc: await loadGrpc(),
      client: Promise.resolve(this.client),
      socket: this.socket,
      mode: 0o600,
      log: (line) => this.lines.push(line),
    });
  }

  async stop(): Promise<void> {
    for (const sidecar of this.#sidecars) sidecar.close();
    this.#sidecars.clear();
    await this.#server?.close();
    this.#server = null;
  }

  /** A sidecar that uses the component under this name. */
  sidecar(name: string): Sidecar {
    const sidecar = new Sidecar(this.socket, name);
    this.#sidecars.add(sidecar);
    return sidecar;
  }
}

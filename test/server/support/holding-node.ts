import type { Test } from 'tap';
import { readU32 } from '../../../protocol/byte-writer.ts';
import { frameKind } from '../../../protocol/client/client-codec.ts';
import { Kind } from '../../../protocol/constants.ts';
import type { Requests } from '../../../lib/node/8-api/requests/requests.ts';
import type { Sink } from '../../../lib/node/0-base/loop/replies.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';
import { until } from '../../support/until.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';

/** A cluster of one node, at whose server commands can be held up while they are on their way. */
export class HoldingNode {
  readonly real: Awaited<ReturnType<typeof startOneNode>>;
  /** What servers and clients use. */
  readonly node: Requests;
  #held: { readonly commands: number; readonly submit: () => void }[] = [];
  #isHolding = false;

  static async start(t: Test, runtime?: Runtime): Promise<HoldingNode> {
    return new HoldingNode(await startOneNode(t, runtime));
  }

  private constructor(real: Awaited<ReturnType<typeof startOneNode>>) {
    this.real = real;
    this.node = new Proxy(real, {
      get: (target, name) => {
        if (name === 'submit') return this.#submit;
        const value: unknown = Reflect.get(target, name, target);
        return typeof value === 'function' ? (value.bind(target) as unknown) : value;
      },
    });
  }

  /** From now on, no command arrives. Sessions are still opened. */
  hold(): void {
    this.#isHolding = true;
  }

  release(): void {
    this.#isHolding = false;
    for (const { submit } of this.#held.splice(0)) submit();
  }

  /** Resolves when so many commands are on their way. */
  async untilHeld(count: number): Promise<void> {
    const held = (): number => this.#held.reduce((sum, { commands }) => sum + commands, 0);
    await until(
      () => `${count} commands to be on their way, not ${held()}`,
      () => held() === count,
    );
  }

  readonly #submit = (bytes: Uint8Array, start: number, end: number, sink: Sink): void => {
    const frames = Buffer.from(bytes.subarray(start, end));
    const submit = (): void => this.real.submit(frames, 0, frames.length, sink);
    const commands = this.#isHolding ? commandsIn(frames) : 0;
    if (commands > 0) this.#held.push({ commands, submit });
    else submit();
  };
}

function commandsIn(frames: Uint8Array): number {
  let commands = 0;
  for (let at = 0; at < frames.length; at += readU32(frames, at) + 4) {
    const kind = frameKind(frames, at);
    if (kind === Kind.command || kind === Kind.keyedCommand) commands++;
  }
  return commands;
}

import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeNotice } from '../../../protocol/client/client-codec.ts';
import { UploadReporter } from '../../../protocol/client/upload-reporter.ts';
import type { Channel, ChannelEvents } from '../../client/link/channel.ts';
import { LocalChannel } from '../../client/link/local-channel.ts';
import { OVERWRITTEN, peerOf, type Place, type SimNetwork, SimPipe } from './sim-network.ts';
import type { NodeId } from '../../core/types.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';

/** A node that clients can connect to. */
interface SimServer {
  readonly id: NodeId;
  /** Null while the node is down or recovering. */
  readonly raft: Requests | null;
  /** Runs `action` as the node's process would. */
  run(action: () => void): void;
}

/** A client's connection to a node over the simulated network. It carries the real frames in both directions. */
export class SimChannel implements Channel {
  readonly #network: SimNetwork;
  readonly #place: Place;
  readonly #node: SimServer | undefined;
  readonly #uploads = new UploadReporter(() => this.#network.events.nowMs);
  #events: ChannelEvents | null = null;
  #there: SimPipe | null = null;
  #back: SimPipe | null = null;
  #server: LocalChannel | null = null;
  #out: Uint8Array[] = [];

  /** `place` is the client's place in the network; `find` returns the node with an id. */
  constructor(
    network: SimNetwork,
    place: Place,
    address: string,
    find: (id: number) => SimServer | undefined,
  ) {
    this.#network = network;
    this.#place = place;
    this.#node = find(peerOf(address));
  }

  open(events: ChannelEvents): void {
    const network = this.#network;
    const node = this.#node;
    this.#events = events;
    network.events.after(network.delayMs() * 2, () => {
      if (this.#events === null) return;
      const raft = node?.raft;
      if (!node || !raft || !network.connects(this.#place, node.id)) {
        this.#end(new Error('the connection is refused'));
        return;
      }
      const lost = (): void => this.#end(new Error('the connection is lost'));
      this.#there = new SimPipe(network, this.#place, node.id, lost);
      this.#back = new SimPipe(network, node.id, this.#place, lost);
      events.onOpen();
      node.run(() => {
        if (this.#events !== null) this.#accept(node, new LocalChannel(raft));
      });
    });
  }

  write(bytes: Uint8Array): void {
    if (this.#events !== null) this.#out.push(Uint8Array.from(bytes));
  }

  flush(): void {
    const chunks = this.#out;
    if (chunks.length === 0 || this.#there === null) return;
    this.#out = [];
    const bytes = Buffer.concat(chunks);
    this.#there.send(bytes.length, (start, end) => {
      this.#node!.run(() => {
        if (this.#server === null || this.#there?.ended !== false) return;
        const parts = end - start === bytes.length ? chunks : [bytes.subarray(start, end)];
        for (const part of parts) this.#server.write(part);
        this.#server.flush();
        this.#report(end - start);
      });
    });
  }

  /** Always 0, because everything is copied at once. */
  get bufferedBytes(): number {
    return 0;
  }

  close(): void {
    this.#events = null;
    this.#tearDown();
  }

  #accept(node: SimServer, server: LocalChannel): void {
    this.#server = server;
    server.open({
      onOpen: () => undefined,
      onData: (chunk) => this.#sendBack(Uint8Array.from(chunk)),
      onDrain: () => undefined,
      onClose: (error) => {
        this.#network.events.after(this.#network.delayMs(), () => {
          this.#end(error ?? new Error(`node ${node.id} closed the connection`));
        });
      },
    });
  }

  /** Does what `BinaryConnection` does after each read. */
  #report(bytes: number): void {
    const notice = this.#uploads.count(bytes, this.#server?.isWithinFrame === true);
    if (notice === null) return;
    const out = new ByteWriter(64);
    encodeNotice(out, notice);
    this.#sendBack(out.take());
  }

  #sendBack(bytes: Uint8Array): void {
    this.#back?.send(bytes.length, (start, end) => {
      this.#events?.onData(bytes.subarray(start, end));
      bytes.fill(OVERWRITTEN, start, end);
    });
  }

  #end(error: Error): void {
    const events = this.#events;
    this.#events = null;
    this.#tearDown();
    events?.onClose(error);
  }

  #tearDown(): void {
    this.#there?.end(true);
    this.#back?.end(true);
    const server = this.#server;
    this.#server = null;
    if (server === null) return;
    this.#network.events.after(this.#network.delayMs(), () => {
      this.#node?.run(() => server.close());
    });
  }
}

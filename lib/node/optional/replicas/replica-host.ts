import type { AddressInfo } from 'node:net';
import type { Address } from '../../../../protocol/address.ts';
import { listenPatiently } from '../../../transport/listen-patiently.ts';
import { type Host, systemHost } from '../auto-id/host.ts';
import { SystemVolumeFiles, type VolumeFiles } from './volume-files.ts';

/** Keeps an address from other processes until the node listens there. */
export interface Reservation {
  readonly port: number;
  /** Idempotent. */
  release(): Promise<void>;
}

/** Everything that the start of a replica needs from the system. */
export interface ReplicaHost extends Host {
  /** The index that a process manager has given this process; undefined if none has. */
  instance(): number | undefined;
  openVolume(dataDir: string): VolumeFiles;
  /**
   * With port 0, reserves any free one.
   *
   * @throws CordwoodError `ADDRESS_IN_USE`, `ABORTED`
   */
  reserve(address: Address, signal: AbortSignal): Promise<Reservation>;
}

export const systemReplicaHost: ReplicaHost = {
  ...systemHost,
  instance: instanceOfPm2,
  openVolume: (dataDir) => new SystemVolumeFiles(dataDir),
  async reserve(address, signal) {
    const server = await listenPatiently('peer', address, { forAddress: true, signal });
    server.on('connection', (socket) => socket.destroy());
    let released: Promise<void> | undefined;
    return {
      port: (server.address() as AddressInfo).port,
      release: () => (released ??= new Promise((resolve) => void server.close(() => resolve()))),
    };
  },
};

/** Only under PM2: the package `config` uses the same variable, and may give all replicas the same value. */
function instanceOfPm2(): number | undefined {
  const { pm_id: id, instance_var: name = 'NODE_APP_INSTANCE' } = process.env;
  const instance = process.env[name] ?? '';
  return id !== undefined && /^\d+$/.test(instance) ? Number(instance) : undefined;
}

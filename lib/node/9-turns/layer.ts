import type { Index, NodeId } from '../../core/types.ts';
import { PeerSender } from './append-outbox.ts';
import { RoleWatcher } from './role-watcher.ts';
import { SpaceWatcher } from './space-watcher.ts';
import { ApiLayer } from '../8-api/layer.ts';

/** Reacts to the core and the log. */
export abstract class TurnsLayer extends ApiLayer {
  readonly spaceWatcher: SpaceWatcher = new SpaceWatcher(this);
  readonly peerSender: PeerSender = new PeerSender(this);
  readonly roleWatcher: RoleWatcher = new RoleWatcher(this);

  onAppendSent(peer: NodeId, last: Index): void {
    this.dataRepair.noteAppend(peer, last);
  }
}

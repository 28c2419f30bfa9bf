import type { Index, NodeId } from '../../core/types.ts';
import { PeerSender } from './append-outbox.ts';
import { Paging } from './paging.ts';
import { RecordRelease } from './record-release.ts';
import { RoleWatcher } from './role-watcher.ts';
import { SpaceWatcher } from './space-watcher.ts';
import { Sweeper } from './sweeper.ts';
import { ApiLayer } from '../8-api/layer.ts';

/** Reacts to the core and the log. */
export abstract class TurnsLayer extends ApiLayer {
  readonly spaceWatcher: SpaceWatcher = new SpaceWatcher(this);
  readonly peerSender: PeerSender = new PeerSender(this);
  readonly roleWatcher: RoleWatcher = new RoleWatcher(this);
  readonly paging: Paging = new Paging(this);
  readonly recordRelease: RecordRelease = new RecordRelease(this);
  readonly sweeper: Sweeper = new Sweeper(this);

  onAppendSent(peer: NodeId, last: Index): void {
    this.dataRepair.noteAppend(peer, last);
  }
}
